// The tour of Multi-Paxos: why a chosen value survives a leader that has never seen it.

import { hears, sends } from "./tour.js";

/** @import { Plot, Step } from "./tour.js" */

/** @type {Plot} */
const RUN = {
  settings: { protocol: "paxos", nodes: 3, seed: 1 },
  acts: ["1200 put 3 x 1", "1499 cut 2 3", "1500 put 3 y 2", "1620 cut 1 3", "1800 put 3 y 9", "2800 mend 1 3", "2800 mend 2 3"],
};

/** @type {Step[]} */
export const STEPS = [
  {
    plot: RUN, plays: [300, 500],
    happens: [sends(3, "Prepare")],
    ends: "follower | follower | candidate",
    en: ["Phase 1a: prepare", "Paxos makes nodes agree on one value. Multi-Paxos does so for each place, or *slot*, of a log. A node that wants to lead is a *proposer*; the nodes that answer it are *acceptors*. Here each node can be both. Node 3 picks a *ballot* (or *proposal number*) higher than any it has seen, and sends *Prepare*."],
    zh: ["阶段 1a：准备", "Paxos 让多个节点就一个值达成一致，Multi-Paxos 则对日志的每个*槽位*（slot）都这样做。想当领导者的节点叫*提议者*（proposer），回应它的叫*接受者*（acceptor），这里每个节点都可身兼两职。节点 3 选一个比自己见过的都大的*提案编号*（ballot，图中的“轮次”），发出 *Prepare*。"],
  },
  {
    plot: RUN, plays: [460, 600],
    happens: [sends(1, "Promise", { count: 0 }), { kind: "role", role: "leader", node: 3 }],
    ends: "follower | follower | leader",
    en: ["Phase 1b: promise", "Each acceptor answers with a *promise*: “I will accept nothing with a lower ballot.” It also reports what it has accepted so far, which is nothing yet. With the promises of a *majority*, its own included, node 3 is the leader, which Lamport calls the *distinguished proposer*."],
    zh: ["阶段 1b：承诺", "接受者回以*承诺*（promise）：“编号更小的提案，我不再接受。”同时报告自己已经接受过的值，目前还没有。算上自己，节点 3 得到了*多数派*的承诺，成为领导者，也就是 Lamport 所说的*主提议者*。"],
  },
  {
    plot: RUN, plays: [1170, 1275],
    happens: [sends(3, "Accept", { count: 1 }), sends(1, "Accepted")],
    never: [sends(3, "Prepare")],
    ends: "follower x=1? | follower x=1? | leader x=1?",
    en: ["Phase 2: accept", "A client writes x = 1. The leader proposes it for slot 3 with *Accept*. The acceptors have promised no higher ballot, so they store it and answer *Accepted*. There was no new Prepare: one phase 1 covers all later slots. That is the “Multi”, and it makes a write cost one round trip instead of two."],
    zh: ["阶段 2：接受", "客户端写入 x = 1。领导者用 *Accept* 提议把它放入槽位 3。接受者没有承诺过更大的编号，于是存盘并回复 *Accepted*。注意这次没有 Prepare：一次阶段 1 对之后所有槽位都有效。这就是“Multi”的含义，每次写入因此从两个往返减为一个。"],
  },
  {
    plot: RUN, plays: [1235, 1440],
    happens: [hears("Done"), { kind: "commit", node: 1 }, { kind: "commit", node: 2 }],
    ends: "follower x=1 | follower x=1 | leader x=1",
    en: ["Chosen, then learned", "A value is *chosen* the moment that a majority has accepted it under one ballot, even if nobody knows it yet. The leader finds out by counting answers. It tells the client “done”, and then the other nodes, which now play the third role of Paxos: *learners*. Their entries turn solid."],
    zh: ["先选定，再获知", "一个值只要在同一编号下被多数派接受，就已被*选定*（chosen），哪怕此刻还没人知道。领导者清点回复后得知结果，答复客户端“完成”，再通知其他节点。这时它们扮演 Paxos 的第三种角色：*学习者*（learner）。条目随之变成实色。"],
  },
  {
    plot: RUN, plays: [1470, 1615],
    happens: [{ kind: "cut" }, sends(1, "Accepted"), hears("Done")],
    ends: "follower x=1 y=2? | follower x=1 | leader x=1 y=2",
    en: ["Node 2 misses a value", "The link between nodes 2 and 3 fails. The next write, y = 2, is accepted by nodes 1 and 3 only. Two of three are a *quorum*, so it is chosen, and the client hears “done”. From now on slot 4 must hold y = 2 for ever, although node 2 has never seen it."],
    zh: ["节点 2 错过了一个值", "节点 2 和 3 之间的链路断了。下一次写入 y = 2 只被节点 1 和 3 接受。三个中的两个已达到*法定人数*（quorum），所以它被选定，客户端得到“完成”。从此槽位 4 必须永远是 y = 2，尽管节点 2 从未见过它。"],
  },
  {
    plot: RUN, plays: [1600, 2100],
    happens: [{ kind: "cut" }, { kind: "request", node: 3 }],
    never: [{ kind: "commit", node: 1 }],
    ends: "follower x=1 y=2? | follower x=1 | leader x=1 y=2 y=9?",
    en: ["The leader is cut off", "Now a *network partition* isolates node 3, before node 1 has learned that y = 2 is chosen. Node 3 still believes that it leads, and proposes y = 9. Only its own acceptor accepts. One of three chooses nothing, so that client waits."],
    zh: ["领导者被隔离", "节点 1 还没得知 y = 2 已被选定，*网络分区*就把节点 3 完全隔开了。节点 3 仍自认为是领导者，又提议了 y = 9，但只有它自己接受。三个中的一个什么也选定不了，这位客户端只能等待。"],
  },
  {
    plot: RUN, plays: [2220, 2416],
    happens: [sends(2, "Prepare"), sends(1, "Prepare"), sends(2, "Stale", { to: 1 })],
    ends: "candidate x=1 y=2? | candidate x=1 | follower x=1 y=2 y=9?",
    en: ["Two proposers at once", "Nodes 1 and 2 miss the leader's *heartbeats*, and both send Prepare. A ballot is a round together with the number of its node, so there is never a tie: that of node 2 is higher, and node 1 is refused. Proposers that kept outbidding each other (*duelling proposers*) would get nowhere, so the loser gives way."],
    zh: ["两个提议者同时出现", "节点 1 和 2 都收不到领导者的*心跳*，先后发出 Prepare。提案编号由轮次和节点号组成，所以不会打平：节点 2 的更大，节点 1 被拒绝。如果双方不断抬高编号，就会陷入*活锁*（livelock），因此落败的一方会让步。"],
  },
  {
    plot: RUN, plays: [2400, 2500],
    happens: [sends(1, "Promise", { to: 2, count: 1 }), { kind: "role", role: "leader", node: 2 }],
    ends: "follower x=1 y=2? | leader x=1 y=2? | follower x=1 y=2 y=9?",
    en: ["The promise carries the past", "Node 2 wins although it lacks y = 2. Raft would forbid that. But the promise of node 1 reports: “I have accepted y = 2 in slot 4.” This is no luck. A majority accepted the value, a majority must promise, and *any two majorities share a node* (*quorum intersection*)."],
    zh: ["承诺里带着历史", "节点 2 缺少 y = 2，却当选了，这在 Raft 中是不允许的。不过节点 1 在承诺中报告：“我在槽位 4 接受过 y = 2。”这并非侥幸：接受这个值的是多数派，作出承诺的也必须是多数派，而*任意两个多数派必有交集*。"],
  },
  {
    plot: RUN, plays: [2465, 2700],
    happens: [sends(2, "Accept", { count: 2 }), { kind: "commit", node: 2, last: 5 }],
    ends: "follower x=1 y=2 | leader x=1 y=2 | follower x=1 y=2 y=9?",
    en: ["The rule that makes Paxos safe", "Node 2 cannot tell whether y = 2 was chosen, so it must assume so. In each slot, a proposer has to propose *the reported value with the highest ballot*. Slot 4 gets the colour of the new ballot, and keeps its value. For slot 5 nothing was reported, so node 2 is free, and puts an empty *no-op* there."],
    zh: ["保证安全的那条规则", "节点 2 无法判断 y = 2 是否已被选定，只能当作已选定。对每个槽位，提议者都必须提议*报告中编号最大的那个值*。槽位 4 换上了新轮次的颜色，值却没有变。槽位 5 没有人报告，节点 2 可以自由决定，于是填入一个*空操作*（no-op）。"],
  },
  {
    plot: RUN, plays: [2760, 3200],
    happens: [{ kind: "mend" }, sends(2, "Accept", { to: 3 })],
    never: [hears("Done")],
    ends: "follower x=1 y=2 | leader x=1 y=2 | follower x=1 y=2",
    en: ["Accepted is not chosen", "The network heals, and node 3 meets the higher ballot. Its y = 9 in slot 5 is replaced: it was accepted, but never chosen, and no client heard “done”. The chosen y = 2 is on all nodes. Leaders and ballots change, but each slot has at most one chosen value. That is *agreement*."],
    zh: ["被接受不等于被选定", "网络恢复，节点 3 遇到了更大的编号。它在槽位 5 的 y = 9 被替换：这个值只是被接受过，从未被选定，也没有客户端收到过“完成”。已选定的 y = 2 则在所有节点上。领导者和编号可以变，每个槽位却至多选定一个值，这就是*共识*。"],
  },
];
