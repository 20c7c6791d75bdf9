// The tour of two-phase commit: why it blocks.

import { hears, sends } from "./tour.js";

/** @import { Plot, Step } from "./tour.js" */

/** @type {(...acts: string[]) => Plot} */
const transfer = (...acts) => ({ settings: { protocol: "two-phase", nodes: 3, seed: 1 }, acts: ["500 transfer 1 2 30", ...acts] });

const CALM = transfer();
const DECIDED = transfer("598 crash 1", "1600 transfer 3 2 10", "2400 start 1");
const UNDECIDED = transfer("560 crash 1", "2400 start 1");
/** @type {Plot} */
const REPLICATED = { settings: { ...CALM.settings, groups: "raft" }, acts: ["1500 transfer 1 2 30", "1780 crash 1"] };

/** @type {Step[]} */
export const STEPS = [
  {
    plot: CALM, plays: [480, 520],
    happens: [{ kind: "request", node: 1 }, sends(1, "Prepare", { to: 2 })],
    ends: "doubt $100 | $100 | $100",
    en: ["All or nothing", "Each machine is a bank with its own account. A *transaction* moves $30 from bank 1 to bank 2. Both accounts must change, or neither: *atomic commit*. The two banks are its *participants*, and bank 1 is also the *coordinator*. It begins *two-phase commit* (2PC) with *Prepare*: “Can you do your part?”"],
    zh: ["要么全做，要么全不做", "每台机器是一家银行，各管一个账户。一个*事务*要从银行 1 转 30 元到银行 2，两个账户必须都变或都不变，这叫*原子提交*。两家银行都是*参与者*（participant），银行 1 还兼任*协调者*（coordinator）。它发出 *Prepare*，开始*两阶段提交*（2PC）：“你那部分能完成吗？”"],
  },
  {
    plot: CALM, plays: [490, 575],
    happens: [sends(2, "Vote", { detail: "yes" })],
    ends: "doubt $100 | doubt $100 | $100",
    en: ["Phase 1: vote", "Bank 2 *locks* its account, writes its vote to disk, and answers yes. No money has moved. But with that yes it has given up the right to decide alone: it must be able to commit or to abort, whichever it is told. Until then it is *in doubt*, or *prepared*."],
    zh: ["阶段 1：投票", "银行 2 给账户*加锁*，把投票写入磁盘，然后回答“能”。钱还没有动，但投出赞成票就等于放弃了自行决定的权利：之后无论被要求提交还是中止，它都得照办。在此之前，它处于*不确定状态*（in doubt）。"],
  },
  {
    plot: CALM, plays: [490, 730],
    happens: [sends(1, "Decision"), hears("Committed"), sends(2, "Ack")],
    ends: "$70 | $130 | $100",
    en: ["Phase 2: decide", "All have voted yes, so the coordinator writes “commit” to its disk. That write is the *commit point*. Then it tells bank 2; both move the money and release their locks. A majority would not do here: each bank has different data, so a single no means *abort* for all."],
    zh: ["阶段 2：决定", "全体赞成，协调者把“提交”写入磁盘，这一刻就是*提交点*。随后它通知银行 2，双方完成转账并释放锁。这里光有多数派可不行：各家银行的数据不同，只要有一票反对，整个事务就必须*中止*（abort）。"],
  },
  {
    plot: DECIDED, plays: [490, 700],
    happens: [sends(2, "Vote", { detail: "yes" }), { kind: "crash", node: 1 }, hears("Lost")],
    never: [sends(1, "Decision")],
    ends: "down $100 | doubt $100 | $100",
    en: ["The coordinator crashes", "The same transfer once more. Bank 2 votes yes, and this time the coordinator crashes before it has told anybody the outcome. If there is a decision, it is on one disk only, and nobody can read that disk: a *single point of failure*."],
    zh: ["协调者崩溃了", "同一笔转账再来一次。银行 2 投了赞成票，而这一回，协调者还没把结果告诉任何人就崩溃了。即使已有决定，也只存在于一块谁都读不到的磁盘上：这是*单点故障*。"],
  },
  {
    plot: DECIDED, plays: [480, 1550],
    happens: [sends(2, "Enquiry"), sends(2, "Enquiry")],
    ends: "down $100 | doubt $100 | $100",
    en: ["Bank 2 is blocked", "Bank 2 is healthy, but can only ask again and again what was decided. This is *blocking*. If there were more participants it could ask them (*cooperative termination*), but those that are in doubt, too, know no more than it does."],
    zh: ["银行 2 被阻塞", "银行 2 自己一切正常，却只能一遍遍追问结果，这就是*阻塞*（blocking）。如果还有别的参与者，它可以去问它们（*协作终止协议*），但同样处于不确定状态的参与者，知道的并不比它多。"],
  },
  {
    plot: DECIDED, plays: [1570, 1820],
    happens: [sends(3, "Prepare"), sends(2, "Vote", { detail: "no: Conflict" }), hears("Aborted")],
    ends: "down $100 | doubt $100 | $100",
    en: ["The blocking spreads", "Bank 3 wants to send $10 to bank 2. Both are running, and neither needs bank 1 for this. But the account is still *locked* for the first transfer, so bank 2 votes no, and the second one *aborts*. Why does bank 2 not simply give up on the first after a *timeout*?"],
    zh: ["阻塞会蔓延", "银行 3 想给银行 2 转 10 元。两家都在运行，这笔转账也与银行 1 无关。可是账户仍被第一笔转账*锁*着，银行 2 只好投反对票，第二笔转账*中止*。那么，银行 2 为什么不在*超时*后干脆放弃第一笔呢？"],
  },
  {
    plot: DECIDED, plays: [2370, 2620],
    happens: [{ kind: "start", node: 1 }, sends(1, "Decision")],
    ends: "$70 | $130 | $100",
    en: ["It could not have aborted", "The coordinator restarts and reads its log (*recovery*). It had written “commit” just before the crash, and now carries that out. Had bank 2 aborted on its own, $30 would have left bank 1 and arrived nowhere. So should bank 2 have committed on its own?"],
    zh: ["它不能擅自中止", "协调者重启并读取日志（*故障恢复*）。原来它在崩溃前一刻已经写下“提交”，现在照此执行。假如银行 2 当初擅自中止，这 30 元就会从银行 1 扣走，却没有到账。那么，银行 2 当初应该擅自提交吗？"],
  },
  {
    plot: UNDECIDED, plays: [480, 1550],
    happens: [sends(2, "Vote", { detail: "yes" }), { kind: "crash", node: 1 }, sends(2, "Enquiry"), sends(2, "Enquiry")],
    ends: "down $100 | doubt $100 | $100",
    en: ["Another run, the same silence", "Once more from the start. Now the coordinator crashes a moment earlier, before the vote arrives, so it has decided nothing. Compare this with step 5. Bank 2 sees exactly the same: a Prepare, its own yes, then silence. To bank 2 the two runs are *indistinguishable*."],
    zh: ["另一次运行，同样的沉默", "从头再来。这次协调者崩溃得稍早一点，赞成票还没送到，所以它什么也没决定。对比第 5 步：银行 2 看到的完全一样，都是收到 Prepare、投赞成票、然后再无音讯。对它来说，这两次运行*无法区分*。"],
  },
  {
    plot: UNDECIDED, plays: [2370, 2720],
    happens: [{ kind: "start", node: 1 }, sends(1, "Decision", { detail: "Abort" })],
    ends: "$100 | $100 | $100",
    en: ["Why 2PC blocks", "This time the coordinator finds no decision in its log, and aborts (*presumed abort*). So the same silence meant commit in one run and abort in the other. *Whatever bank 2 guesses, it is wrong in one of them.* No timeout can mend that. A participant that has voted yes must wait for somebody who knows."],
    zh: ["两阶段提交为什么会阻塞", "这一次协调者在日志里找不到决定，于是中止（*假定中止*，presumed abort）。同样的沉默，一次意味着提交，一次意味着中止。*无论银行 2 怎么猜，总有一次是错的。*超时设多长都无济于事：投了赞成票的参与者，只能等待知道结果的人。"],
  },
  {
    plot: REPLICATED, plays: [1450, 2550],
    happens: [{ kind: "crash", node: 1 }, { kind: "log", text: "site 0: node 3 becomes the driver" }, sends(1, "Decision")],
    ends: "down $100 | $70 | $70 | $130 | $130 | $130 | $100 | $100 | $100",
    en: ["The cure: replicate the coordinator", "Now each bank is three machines that share a log by Raft. Machine 1 coordinates, and crashes before it has told bank 2. But its decision is on a majority of its group: machine 3 is elected, finds it, and finishes the transfer. This is *2PC over consensus*, as in Spanner and in Quorate. An older attempt at a cure is 3PC."],
    zh: ["解法：给协调者加上副本", "现在每家银行由三台机器组成，用 Raft 共享一份日志。机器 1 担任协调者，还没通知银行 2 就崩溃了。但它的决定已在本组的多数派上：机器 3 当选后找到决定，完成转账。这就是*基于共识的两阶段提交*，Spanner 和 Quorate 都是这样做的。更早的一种尝试是三阶段提交。"],
  },
];
