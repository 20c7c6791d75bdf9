// Raft, Multi-Paxos and Zab side by side: one failure, three recoveries.

import { FIRST } from "../link.js";
import { hears, sends } from "./tour.js";

/** @import { Plot, Step } from "./tour.js" */

/** The stage runs it under each of the three protocols. @type {Plot} */
const RUN = { settings: { protocol: "raft", nodes: 3, seed: 1 }, acts: FIRST.all.acts };

/** @type {(protocol: string, node: number) => import("../stories/story.js").Moment} */
const leads = (protocol, node) => ({ kind: "role", role: "leader", protocol, node });

/** @type {Step[]} */
export const STEPS = [
  {
    plot: RUN, plays: [1480, 2760],
    happens: [{ kind: "crash", node: 3 }, leads("raft", 1), leads("paxos", 2), leads("zab", 1), { kind: "commit", node: 2, last: 5 }],
    en: ["One crash, three recoveries", "The leader, node 3, crashes when y = 2 has reached node 1 but not node 2. All three protocols keep the write, but each *failover* is different. Raft and Zab elect node 1. Multi-Paxos elects node 2, which lacks the write. In this run Zab sends the most messages, and is longest without a leader. The counters cover one step."],
    zh: ["同一次崩溃，三种恢复", "y = 2 到了节点 1、没到节点 2，领导者节点 3 就崩溃了。三种协议都保住了这次写入，*故障转移*的过程却各不相同：Raft 和 Zab 选出节点 1，Multi-Paxos 选出的却是缺少这次写入的节点 2。本次 Zab 消息最多，无领导者时间最长。计数器只统计当前这一步。"],
  },
  {
    plot: RUN, plays: [2220, 2490],
    happens: [sends(1, "PreVoteReply", { protocol: "raft", granted: false }), sends(1, "Promise", { protocol: "paxos", count: 1 }), sends(2, "CEPOCH", { protocol: "zab", to: 1 })],
    never: [leads("zab", 1)],
    en: ["Who may lead?", "The election again, slowly. Both nodes want to lead. In Raft, node 1 refuses node 2, whose log is behind (the *election restriction*). In Multi-Paxos the higher *ballot* wins, and the *promise* of node 1 brings y = 2 along. In Zab, node 2 gives way to the better *history*, but node 1 does not lead yet."],
    zh: ["谁有资格当领导者？", "把选举放慢再看一遍：两个节点都想当选。Raft 中，节点 2 的日志落后，被节点 1 拒绝（*选举限制*）。Multi-Paxos 中，*提案编号*大的获胜，节点 1 的*承诺*顺便捎上了 y = 2。Zab 中，节点 2 改投*历史*更新的节点 1，但节点 1 此时还不能上任。"],
  },
  {
    plot: RUN, plays: [2440, 2760],
    happens: [sends(2, "Rejected", { protocol: "raft" }), sends(2, "Accept", { protocol: "paxos", count: 2 }), sends(2, "ACK-LD", { protocol: "zab" }), leads("zab", 1)],
    en: ["What becomes of the unfinished write?", "Raft's leader finds that the log of node 2 is too short, goes back, and sends y = 2 with its old *term*. Multi-Paxos proposes it again under the new ballot: only there does entry 4 change its colour. Zab copies it during *synchronization*, before node 1 begins to lead."],
    zh: ["没完成的写入怎么办？", "Raft 的领导者发现节点 2 的日志太短，便回退重发，y = 2 保留原来的*任期*。Multi-Paxos 用新的提案编号重新提议，所以只有它的第 4 条变了颜色。Zab 则在节点 1 上任之前的*同步阶段*就把它复制过去。"],
  },
  {
    plot: RUN, plays: [1180, 1450],
    happens: [{ kind: "request", node: 3 }, hears("Done")],
    ends: "follower x=1 | follower x=1 | leader x=1",
    en: ["Without failures they are alike", "Back to the write before the crash. Each leader sends the entry, and waits for a majority: one *round trip*. Only the names differ: Append, Accept or Propose; *term*, *ballot* or *epoch*. The few milliseconds between them are chance, since each message takes 30 to 60 ms here."],
    zh: ["没有故障时，三者大同小异", "回头看崩溃前的那次写入。三种协议都是领导者发出条目、等待多数派，只需一个*往返*。不同的只是名字：Append、Accept、Propose；*任期*、*轮次*、*纪元*。耗时上的些许差别纯属偶然，因为这里每条消息要走 30 到 60 毫秒。"],
  },
];
