// The tour of Raft, with which a first visit begins: why a majority.

import { between, hears, sends } from "./tour.js";

/** @import { Plot, Step } from "./tour.js" */

/** @type {(nodes: number, seed: number, acts: string[]) => Plot} */
const raft = (nodes, seed, acts) => ({ settings: { protocol: "raft", nodes, seed }, acts });

const ALONE = raft(1, 1, ["700 put 1 x 1", "1100 crash 1", "1400 put 1 y 2"]);
const THREE = raft(3, 1, ["1500 put 3 x 1", "1750 crash 3", "3000 put 1 y 2", "3300 start 3"]);
const SPLIT = raft(5, 242, [
  "1500 put 1 x 1", ...between("1800 cut", [1, 2], [3, 4, 5]), "1900 put 1 x 2", "2900 put 3 x 3",
  ...between("3200 mend", [1, 2], [3, 4, 5]), "3700 crash 3", "3700 crash 4", "3700 crash 5",
]);

/** @type {Step[]} */
export const STEPS = [
  {
    plot: ALONE, plays: [500, 1600],
    happens: [hears("Done"), { kind: "crash" }, hears("Refused")],
    ends: "down x=1",
    en: ["One machine is not enough", "This is a database on one machine, or *node*. A client writes x = 1, and the node stores it. Then it crashes, and the next write gets no answer: it is a *single point of failure*. The cure is copies on several nodes, *replication*. Making the copies agree is called *consensus*, and Raft is one way to do it."],
    zh: ["一台机器不够", "这个数据库只有一台机器，也就是一个*节点*。客户端写入 x = 1，节点把它存下。随后节点崩溃，下一次写入无人应答：这就是*单点故障*。解决办法是在多个节点上保存副本，即*复制*（replication）。让各副本达成一致的问题叫*共识*（consensus），Raft 是其中一种解法。"],
  },
  {
    plot: THREE, plays: [250, 600],
    happens: [sends(3, "PreVote"), sends(3, "Vote", { term: 1 }), sends(1, "VoteReply", { granted: true })],
    ends: "follower | follower | leader",
    en: ["Three nodes elect a leader", "The rim of each node is a timer, its *election timeout*. That of node 3 runs out first. It checks that it could win (*pre-vote*), becomes a *candidate*, and asks for votes. Elections are numbered by *terms*, and a node has one vote in each. Two votes of three are a *majority*: node 3 is the *leader*, the others are *followers*."],
    zh: ["三个节点选出领导者", "节点的外圈是计时器，表示*选举超时*。节点 3 最先超时。它先试探自己能否当选（*预投票*），再成为*候选者*，向大家拉票。选举按*任期*（term）编号，每个节点在一个任期内只能投一票。三票得两票就是*多数派*：节点 3 成为*领导者*（leader），其余是*跟随者*（follower）。"],
  },
  {
    plot: THREE, plays: [850, 1450],
    happens: [sends(3, "Heartbeat"), sends(1, "HeartbeatReply"), sends(3, "Heartbeat")],
    never: [{ kind: "role" }],
    ends: "follower | follower | leader",
    en: ["“I am still here”", "The small dots are *heartbeats*. The leader sends them all the time, and each one winds a follower's timer up again, so nobody starts an election. This is all the *failure detection* there is. A follower cannot see that its leader has crashed. It only notices silence."],
    zh: ["“我还在”", "那些小圆点是*心跳*（heartbeat）。领导者不停地发送心跳，跟随者每收到一次就重置计时器，所以没有人发起选举。*故障检测*仅此而已：跟随者看不到领导者崩溃，只能察觉它没了音讯。"],
  },
  {
    plot: THREE, plays: [1460, 1740],
    happens: [sends(3, "Append", { count: 1 }), sends(1, "Accepted"), { kind: "commit", node: 3 }, hears("Done")],
    ends: "follower x=1 | follower x=1 | leader x=1",
    en: ["A write needs two of three", "The leader adds x = 1 to its *log*, a numbered list of writes, and sends the entry to the others (*AppendEntries*). Once two of the three have it on disk, it is *committed*, and the client hears “done”. Nobody waits for the slowest. All nodes carry out the same log in the same order: a *replicated state machine*."],
    zh: ["写入只需三个中的两个", "领导者把 x = 1 追加到*日志*（按序编号的写入记录），再发给其他节点（*AppendEntries*）。三个节点中有两个落盘，条目就*已提交*（committed），客户端得到“完成”，不必等最慢的那个。所有节点按相同顺序执行同一份日志，这就是*复制状态机*。"],
  },
  {
    plot: THREE, plays: [1700, 2820],
    happens: [{ kind: "crash", node: 3 }, sends(1, "Vote", { term: 2 }), sends(2, "VoteReply", { granted: true })],
    ends: "leader x=1 | follower x=1 | down x=1",
    en: ["The leader crashes", "The heartbeats stop, a timer runs out, and node 1 wins term 2: a *failover*. A node votes only for a candidate whose log is at least as up to date as its own (the *election restriction*), so the winner has x = 1. It begins with an empty entry, a *no-op*. Committing that also commits whatever lies before it."],
    zh: ["领导者崩溃了", "心跳中断，计时器走完，节点 1 赢得任期 2，完成*故障转移*。节点只投票给日志至少和自己一样新的候选者（*选举限制*），所以当选者一定有 x = 1。它上任后先写一个*空操作*（no-op）条目；这一条提交了，之前的条目也就随之提交。"],
  },
  {
    plot: THREE, plays: [2950, 3450],
    happens: [hears("Done"), { kind: "start", node: 3 }, sends(1, "Append", { to: 3, count: 2 })],
    ends: "leader x=1 y=2 | follower x=1 y=2 | follower x=1 y=2",
    en: ["Work goes on, and node 3 catches up", "Two nodes are enough to commit y = 2. Then node 3 restarts. It sees a higher term, follows node 1, and is sent the two entries that it missed. Entries always flow from the leader to the followers: *log replication*."],
    zh: ["服务照常，节点 3 追上进度", "两个节点就足以提交 y = 2。随后节点 3 重启，看到更高的任期，便跟随节点 1，并收到自己错过的两个条目。条目总是从领导者流向跟随者，这就是*日志复制*。"],
  },
  {
    plot: SPLIT, plays: [1760, 2250],
    happens: [{ kind: "cut" }, sends(2, "Accepted")],
    never: [hears("Done")],
    ends: "leader x=1 x=2? | follower x=1 x=2? | follower x=1 | follower x=1 | follower x=1",
    en: ["The network splits", "Now there are five nodes, and a *network partition* cuts nodes 1 and 2 off. Leader 1 is asked to write x = 2, but gets it onto only two disks of five. The entry stays pale, and the client waits. Why not go on with two? Because node 1 cannot tell whether the other three are dead, or alive and taking writes of their own."],
    zh: ["网络断成两半", "现在有五个节点，*网络分区*（partition）把节点 1、2 隔在一边。客户端请领导者 1 写入 x = 2，但五块磁盘只写上了两块。条目一直是浅色，客户端只能等待。为什么不能两个节点就算数？因为节点 1 无法判断另外三个是宕机了，还是仍在运行、也在接受写入。"],
  },
  {
    plot: SPLIT, plays: [2250, 2620],
    happens: [{ kind: "role", role: "leader", node: 3, round: 2 }],
    never: [hears("Done")],
    ends: "leader x=1 x=2? | follower x=1 x=2? | leader x=1 | follower x=1 | follower x=1",
    en: ["Why a majority", "The three on the other side of the partition elect node 3. Two nodes now believe that they lead! If both could commit, there would be two truths: *split brain*. But a decision needs more than half of all nodes, a *quorum*, and *any two majorities share a node*. So at most one side can decide, and every election has a voter that holds each committed write."],
    zh: ["为什么要多数派", "网络分区另一边的三个节点选出了节点 3。此刻有两个节点都自认为是领导者！如果两边都能提交，数据就会分叉，即*脑裂*（split brain）。但任何决定都需要过半节点同意（*法定人数*，quorum），而*任意两个多数派必有交集*。所以最多只有一边能作决定，而且每条已提交的写入，都至少在一个投票者手里。"],
  },
  {
    plot: SPLIT, plays: [2620, 3150],
    happens: [{ kind: "role", role: "follower", node: 1 }, { kind: "request", node: 3 }, hears("Done")],
    ends: "follower x=1 x=2? | follower x=1 x=2? | leader x=1 x=3 | follower x=1 x=3 | follower x=1 x=3",
    en: ["Only the larger side goes on", "Node 1 has not heard from a majority for too long, and steps down. Node 3 commits x = 3 on three disks of five. The small side is running, but cannot serve its clients. In the words of the *CAP theorem*: during a partition, Raft keeps *consistency* and gives up *availability* on that side."],
    zh: ["只有多数一侧能继续", "节点 1 太久没有收到多数派的回应，主动退位。节点 3 把 x = 3 写到五块磁盘中的三块，顺利提交。少数一侧虽然还在运行，却无法提供服务。用 *CAP 定理*的话说：发生分区时，Raft 保住*一致性*，牺牲这一侧的*可用性*。"],
  },
  {
    plot: SPLIT, plays: [3150, 3600],
    happens: [{ kind: "mend" }, sends(3, "Append", { to: 1 })],
    never: [hears("Done")],
    ends: "follower x=1 x=3 | follower x=1 x=3 | leader x=1 x=3 | follower x=1 x=3 | follower x=1 x=3",
    en: ["The network heals", "Nodes 1 and 2 hear of term 2, and follow node 3. Watch entry 4 in their logs: x = 2 is overwritten. That is allowed, because it was never committed, and its client never heard “done”. All five logs are equal again. That no committed write is ever undone is Raft's *safety*."],
    zh: ["网络恢复", "节点 1、2 得知任期 2，转而跟随节点 3。注意它们日志的第 4 条：x = 2 被覆盖了。这没有问题，因为它从未提交，客户端也从未收到“完成”。五份日志重新一致。已提交的写入永不撤销，这就是 Raft 的*安全性*（safety）。"],
  },
  {
    plot: SPLIT, plays: [3620, 5400],
    happens: [{ kind: "crash", node: 5 }, sends(1, "PreVote")],
    never: [{ kind: "role", role: "leader" }],
    ends: "follower x=1 x=3 | follower x=1 x=3 | down x=1 x=3 | down x=1 x=3 | down x=1 x=3",
    en: ["The price of a majority", "Three of five crash. The other two ask in vain, and elect nobody: to them it looks just like the partition. Progress (*liveness*) needs a majority, so surviving f failures takes *2f + 1* nodes. Three nodes survive one, five survive two. Click a crashed node to start it, and see the cluster recover."],
    zh: ["多数派的代价", "五个节点崩溃了三个。剩下两个怎么也选不出领导者：在它们看来，这和刚才的分区毫无区别。系统要继续推进（*活性*，liveness）就离不开多数派，所以容忍 f 个故障需要 *2f + 1* 个节点：三个容忍一个，五个容忍两个。点击一个崩溃的节点让它重启，看看集群如何恢复。"],
  },
];
