// The tour of Zab: the four phases, and the order that they keep.

import { between, hears, sends } from "./tour.js";

/** @import { Plot, Step } from "./tour.js" */

/** @type {Plot} */
const RUN = {
  settings: { protocol: "zab", nodes: 3, seed: 1 },
  acts: [
    "1500 put 3 x 1", "1510 put 3 y 2", ...between("1800 cut", [1, 2], [3]), "1810 put 3 z 3", "1900 crash 3",
    ...between("1900 mend", [1, 2], [3]), "3400 start 3",
  ],
};

/** @type {Step[]} */
export const STEPS = [
  {
    plot: RUN, plays: [330, 492],
    happens: [sends(3, "Notification"), sends(1, "CEPOCH", { to: 3 }), sends(2, "CEPOCH", { to: 3 })],
    ends: "follower | follower | candidate",
    en: ["Phase 0: election", "Zab is the *atomic broadcast* of ZooKeeper: all nodes deliver the same writes in the same order. First they tell each other whom they would elect, and switch if they hear of a node with a better log, or *history* (*fast leader election*). They settle on node 3. It is only a *prospective leader*, and may not take writes yet."],
    zh: ["阶段 0：选举", "Zab 是 ZooKeeper 的*原子广播*协议：所有节点按相同顺序交付相同的写入。节点先互相通告自己想选谁，一旦听说谁的日志（即*历史*）更新，就改投它（*快速领导者选举*）。大家选中了节点 3，但它只是*准领导者*，还不能接受写入。"],
  },
  {
    plot: RUN, plays: [480, 595],
    happens: [sends(3, "NEWEPOCH"), sends(1, "ACK-E"), sends(2, "ACK-E")],
    ends: "follower | follower | candidate",
    en: ["Phase 1: discovery", "Each leadership has a number, its *epoch*, like a term in Raft. Node 3 proposes one that is higher than any its followers have reported (*NEWEPOCH*). They store it, and from now on ignore older leaders. Their answers (*ACK-E*) say how far their histories go, so node 3 can check that none is better than its own."],
    zh: ["阶段 1：发现", "每任领导者都有一个编号，叫*纪元*（epoch），相当于 Raft 的任期。节点 3 提出一个比跟随者报告的都大的纪元（*NEWEPOCH*）。跟随者把它存盘，从此不再理会旧领导者，并在回复（*ACK-E*）中说明自己的历史到了哪里，供节点 3 确认没有谁比它更新。"],
  },
  {
    plot: RUN, plays: [590, 900],
    happens: [sends(3, "Sync"), sends(3, "NEWLEADER"), sends(1, "ACK-LD"), { kind: "role", role: "leader", node: 3 }],
    ends: "follower | follower | leader",
    en: ["Phase 2: synchronization", "Node 3 makes the followers' histories equal to its own, and asks them to confirm it (*NEWLEADER*). Only when a majority, a *quorum*, has that history on disk does it lead. This is the mark of Zab: the past is settled completely before anything new is proposed."],
    zh: ["阶段 2：同步", "节点 3 让跟随者的历史与自己完全一致，并请它们确认（*NEWLEADER*）。直到*多数派*（quorum）都把这段历史落盘，它才正式成为领导者。这正是 Zab 的特点：先把过去彻底理清，再提议新的内容。"],
  },
  {
    plot: RUN, plays: [1470, 1615],
    happens: [sends(3, "Propose"), sends(1, "Ack"), hears("Done")],
    ends: "follower x=1? | follower x=1? | leader x=1 y=2?",
    en: ["Phase 3: broadcast", "Two writes arrive, x = 1 and y = 2. The leader sends the first as a *proposal*. The followers store it and *acknowledge*; with two of three it is *committed*. This looks like two-phase commit, but nobody can vote no, and a majority is enough, so one dead follower stops nothing."],
    zh: ["阶段 3：广播", "先后来了两次写入：x = 1 和 y = 2。领导者把第一个作为*提案*（proposal）发出，跟随者存盘后*确认*（ACK），三个中有两个就可以*提交*。这看起来像两阶段提交，但没有人能投反对票，而且多数派就够了，所以一个跟随者宕机不会造成阻塞。"],
  },
  {
    plot: RUN, plays: [1595, 1795],
    happens: [{ kind: "commit", node: 1, last: 3 }, sends(3, "Commit"), { kind: "commit", node: 1, last: 4 }],
    ends: "follower x=1 y=2 | follower x=1 y=2 | leader x=1 y=2",
    en: ["In order, without gaps", "Each proposal has a *zxid*: its epoch (the colour) and a counter (the column). Every node commits x = 1 before y = 2, and never skips one. This is *primary order*. ZooKeeper needs it because its leader computes each change from the result of the one before."],
    zh: ["严格有序，不留空洞", "每个提案都有一个 *zxid*，由纪元（图中的颜色）和计数器（图中的列）组成。每个节点都先提交 x = 1，再提交 y = 2，绝不跳过。这叫*主序*（primary order）。ZooKeeper 离不开它，因为领导者的每个变更都是在前一个的结果上算出来的。"],
  },
  {
    plot: RUN, plays: [1785, 2000],
    happens: [{ kind: "cut" }, sends(3, "Propose"), { kind: "crash", node: 3 }, hears("Lost")],
    ends: "follower x=1 y=2 | follower x=1 y=2 | down x=1 y=2 z=3?",
    en: ["A proposal that nobody hears", "A short *network partition* swallows the proposal z = 3, and then the leader crashes. The entry is on its disk and nowhere else. The client gets no answer. *Crash recovery* now has two duties: to keep all that was committed, and to give z = 3 the same fate on every node."],
    zh: ["没人收到的提案", "一次短暂的*网络分区*吞掉了提案 z = 3，紧接着领导者崩溃。这个条目只在它自己的磁盘上，客户端没有得到答复。*崩溃恢复*现在要做到两点：已提交的一条也不能丢；z = 3 是留是弃，所有节点必须一致。"],
  },
  {
    plot: RUN, plays: [2300, 2660],
    happens: [sends(1, "Notification"), sends(1, "NEWEPOCH"), { kind: "role", node: 2, round: 2 }],
    ends: "candidate x=1 y=2 | follower x=1 y=2 | down x=1 y=2 z=3?",
    en: ["A new epoch", "The *heartbeats* have stopped, so the phases begin again. Nodes 1 and 2 agree on node 1, and on epoch 2. Every committed write is on a majority, and *any two majorities share a node*. So the best history among these two has everything that was committed."],
    zh: ["新的纪元", "*心跳*停了，各阶段重新开始。节点 1 和 2 选中节点 1，进入纪元 2。每条已提交的写入都在多数派手里，而*任意两个多数派必有交集*，所以这两个节点中最新的那份历史，一定包含全部已提交的内容。"],
  },
  {
    plot: RUN, plays: [2660, 3000],
    happens: [sends(1, "Sync"), sends(2, "ACK-LD"), { kind: "role", role: "leader", node: 1 }, sends(1, "Propose")],
    ends: "leader x=1 y=2 | follower x=1 y=2 | down x=1 y=2 z=3?",
    en: ["The history is settled", "Node 1 synchronizes node 2, and only then leads. Its log is the *initial history* of epoch 2: x = 1 and y = 2 are in it, z = 3 is not. Look at column 5. The new epoch has put its first, empty entry where the crashed node still holds z = 3."],
    zh: ["历史就此确定", "节点 1 先同步节点 2，然后才上任。它的日志就是纪元 2 的*初始历史*：包含 x = 1 和 y = 2，不包含 z = 3。请看第 5 列：新纪元在这里写下了第一个空条目，而崩溃的节点在同一位置还留着 z = 3。"],
  },
  {
    plot: RUN, plays: [3370, 3745],
    happens: [{ kind: "start", node: 3 }, sends(3, "ACK-E"), sends(1, "Sync", { to: 3 })],
    ends: "leader x=1 y=2 | follower x=1 y=2 | follower x=1? y=2?",
    en: ["The old leader must forget", "Node 3 restarts, finds the new leader, and reports its history. Node 1 tells it to cut off what epoch 2 does not have (*TRUNC*), and z = 3 disappears. No client was told “done” for it. A proposal of an old epoch can never turn up after those of a new one."],
    zh: ["旧领导者必须丢弃", "节点 3 重启，找到新领导者，报告自己的历史。节点 1 让它*截断*（TRUNC）纪元 2 中没有的部分，z = 3 就此消失，从没有客户端为它收到过“完成”。旧纪元的提案绝不会在新纪元的提案之后冒出来。"],
  },
  {
    plot: RUN, plays: [3740, 3950],
    happens: [sends(1, "Propose", { to: 3 }), { kind: "commit", node: 3, last: 5 }, sends(1, "UPTODATE", { to: 3 })],
    ends: "leader x=1 y=2 | follower x=1 y=2 | follower x=1 y=2",
    en: ["One history again", "Node 3 gets the entry that it missed (*DIFF*), and learns again what is committed. Had it been far behind, it would get a copy of all data (*SNAP*). The three histories are equal. Raft, Multi-Paxos and Zab all end here, by different roads: “Side by side” counts what each road costs."],
    zh: ["历史重归一致", "节点 3 收到了错过的条目（*差异同步*，DIFF），并重新得知哪些已提交；如果落后太多，则会收到全部数据的*快照*（SNAP）。三份历史完全相同。Raft、Multi-Paxos 和 Zab 殊途同归，各自的代价可以在“并排比较”中看到。"],
  },
];
