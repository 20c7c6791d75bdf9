// The tour of three-phase commit: what it solves, and the partition that it does not.

import { between, hears, sends } from "./tour.js";

/** @import { Plot, Step } from "./tour.js" */

/** @type {(settings: Partial<Plot["settings"]>, ...acts: string[]) => Plot} */
const transfer = (settings, ...acts) => ({
  settings: { protocol: "three-phase", nodes: 3, seed: 1, ...settings }, acts: ["500 transfer 1 2 30", ...acts],
});

// The textbook's timeouts are unsafe, so the simulator has them as a planted bug.
const TEXTBOOK = { plant: "classical-termination" };
const PARTITION = [...between("610 cut", [2], [1, 3]), ...between("2000 mend", [2], [1, 3])];

const CALM = transfer(TEXTBOOK);
const EARLY = transfer(TEXTBOOK, "560 crash 1");
const LATE = transfer(TEXTBOOK, "660 crash 1", "2000 start 1");
const SPLIT = transfer(TEXTBOOK, ...PARTITION);
const QUORUM = transfer({}, ...PARTITION);

/** @type {Step[]} */
export const STEPS = [
  {
    plot: CALM, plays: [485, 575],
    happens: [sends(1, "Prepare"), sends(2, "Vote", { detail: "yes" })],
    ends: "doubt $100 | doubt $100 | $100",
    en: ["Phase 1: can you commit?", "Bank 1, the *coordinator*, moves $30 to bank 2, a *participant*. It asks for a vote (*CanCommit*), and bank 2 says yes. In two-phase commit, a crash of the coordinator would now *block* bank 2, because the coordinator might already have committed. *Three-phase commit* (3PC) sets out to remove that doubt."],
    zh: ["阶段 1：能提交吗？", "*协调者*银行 1 要给*参与者*银行 2 转 30 元。它先征求投票（*CanCommit*），银行 2 表示赞成。在两阶段提交中，协调者此时崩溃就会*阻塞*银行 2，因为协调者可能已经提交了。*三阶段提交*（3PC）想消除的正是这种不确定。"],
  },
  {
    plot: CALM, plays: [485, 690],
    happens: [sends(1, "PreCommit"), sends(2, "PreAck")],
    never: [hears("Committed")],
    ends: "doubt $100 | doubt $100 | $100",
    en: ["Phase 2: pre-commit", "This is the new phase. The coordinator does not commit yet. It first announces that all have voted yes (*PreCommit*), and waits for the acknowledgement. No money has moved. The idea: nobody commits while a running participant is still *uncertain* how the vote went."],
    zh: ["阶段 2：预提交", "这是新增的阶段。协调者先不提交，而是宣布“全体赞成”（*预提交*，PreCommit），并等待确认。钱还没有动。它的思路是：只要还有正在运行的参与者*不确定*投票结果，就谁也不提交。"],
  },
  {
    plot: CALM, plays: [485, 850],
    happens: [sends(2, "PreAck"), sends(1, "Decision"), hears("Committed"), sends(2, "Ack")],
    ends: "$70 | $130 | $100",
    en: ["Phase 3: commit", "Now the coordinator commits (*DoCommit*), and the money moves. That took six messages instead of four, and the client waited for two round trips instead of one. In return, the survivors get a rule for a *timeout*: if any of them has pre-committed, they commit; if not, abort."],
    zh: ["阶段 3：提交", "现在协调者正式提交（*DoCommit*），转账完成。消息从四条增加到六条，客户端的等待从一个往返变成两个。换来的是一条*超时*规则：存活者中有人已预提交就都提交，否则就中止。"],
  },
  {
    plot: EARLY, plays: [460, 1750],
    happens: [sends(2, "Vote"), { kind: "crash", node: 1 }, { kind: "resolved", node: 2, answer: "aborted" }],
    never: [sends(1, "PreCommit")],
    ends: "down $100 | $100 | $100",
    en: ["A crash before the pre-commit", "The coordinator crashes after bank 2 has voted. This is where 2PC blocks. Bank 2 waits for its timeout, and reasons: “I got no PreCommit, so nobody can have committed.” It aborts on its own, and unlocks its account. This is the *termination protocol*."],
    zh: ["在预提交之前崩溃", "银行 2 投票之后，协调者崩溃了，两阶段提交正是在这里阻塞的。银行 2 等到超时，然后推断：“我没收到预提交，所以不可能有人已经提交。”于是它自行中止，释放账户上的锁。这就是*终止协议*（termination protocol）。"],
  },
  {
    plot: LATE, plays: [460, 1850],
    happens: [sends(2, "PreAck"), { kind: "crash", node: 1 }, { kind: "resolved", node: 2, answer: "committed" }],
    ends: "down $100 | $130 | $100",
    en: ["A crash after the pre-commit", "Now the coordinator crashes later. Bank 2 has pre-committed, so it knows that all voted yes. After its timeout it commits on its own. In neither case did it wait for the coordinator: 3PC is *non-blocking*. The sum is $330 for now, because bank 1 has yet to do its half."],
    zh: ["在预提交之后崩溃", "这次协调者崩溃得晚一些。银行 2 已经预提交，知道全体都赞成，于是超时后自行提交。两种情况下它都不必等协调者恢复，所以说三阶段提交是*非阻塞*的。合计暂时是 330 元，因为银行 1 还没执行自己那一半。"],
  },
  {
    plot: LATE, plays: [1970, 2260],
    happens: [{ kind: "start", node: 1 }, sends(2, "Decision", { to: 1 })],
    ends: "$70 | $130 | $100",
    en: ["It works, on one assumption", "Bank 1 restarts, learns the outcome from bank 2, and does its half. The sum is $300 again. But all this rests on an assumption: that *silence means a crash*. That holds only in a *synchronous network*, where every message arrives within a known time."],
    zh: ["行得通，但有一个前提", "银行 1 重启，从银行 2 得知结果，执行了自己那一半，合计又是 300 元。但这一切都依赖一个前提：*没有音讯就是崩溃了*。这只在*同步网络*中成立，也就是每条消息都必定在已知时限内送达。"],
  },
  {
    plot: SPLIT, plays: [470, 1300],
    happens: [sends(1, "PreCommit"), { kind: "cut" }, hears("Committed")],
    never: [{ kind: "crash" }, sends(2, "PreAck")],
    ends: "$70 | doubt $100 | $100",
    en: ["Nobody crashes, the network splits", "A *network partition* cuts bank 2 off, and the PreCommit is lost. The coordinator hears no acknowledgement, and takes bank 2 for crashed. It has pre-committed itself, so it follows the rule: it commits, takes $30 from its account, and tells the client “done”."],
    zh: ["没人崩溃，网络却断了", "*网络分区*把银行 2 隔开，预提交消息丢失了。协调者等不到确认，以为银行 2 已经崩溃。它自己已经预提交，于是照规则办事：提交，从账户扣掉 30 元，并答复客户端“完成”。"],
  },
  {
    plot: SPLIT, plays: [1150, 1750],
    happens: [{ kind: "resolved", node: 2, answer: "aborted" }, { kind: "violation", property: "AC1" }],
    ends: "$70 | $100 | $100",
    en: ["What 3PC does not solve", "Bank 2 sees what it saw in step 4: no PreCommit, then silence. It follows the rule, too, and aborts. One side has committed, the other has aborted, and $30 are gone: *split brain*. *A timeout cannot tell a crash from a partition.* Here 2PC would have waited; 3PC gives a wrong result."],
    zh: ["三阶段提交解决不了什么", "银行 2 看到的和第 4 步一样：没有预提交，再无音讯。它也照规则办事，中止了事务。一边提交，一边中止，30 元凭空消失：这就是*脑裂*。*超时分不清崩溃和网络分区。*换作两阶段提交只会等待，三阶段提交却给出了错误的结果。"],
  },
  {
    plot: QUORUM, plays: [460, 1980],
    happens: [{ kind: "cut" }, sends(1, "Query"), sends(2, "Query")],
    never: [{ kind: "resolved" }],
    ends: "doubt $100 | doubt $100 | $100",
    en: ["Safe again, and blocked again", "The same partition, with the rule that Quorate's 3PC uses: after a timeout, only a majority of the participants may decide (*quorum-based termination*). Bank 3 is not one, so it takes both. Each asks in vain, and stays in doubt. No money is lost, but a side without a majority *blocks* again."],
    zh: ["恢复了安全，也恢复了阻塞", "同样的分区，改用 Quorate 的三阶段提交所用的规则：超时之后，只有参与者中的多数派才能作决定（*基于法定人数的终止协议*）。银行 3 未参与，多数派就是双方。各自询问，无人应答，只好继续等待。钱不会丢了，但凑不齐多数派的一侧又会*阻塞*。"],
  },
  {
    plot: QUORUM, plays: [1960, 2780],
    happens: [{ kind: "mend" }, sends(1, "State"), hears("Committed")],
    ends: "$70 | $130 | $100",
    en: ["No protocol has both", "The network heals. The banks compare their states, and both commit. No commit protocol can be *atomic* and also let every side of a partition finish: somebody has to wait. So most systems skip the third phase, and run 2PC between groups that are replicated by *consensus*."],
    zh: ["两者不可兼得", "网络恢复，两家银行核对各自的状态，一起提交。没有哪种提交协议能既保证*原子性*，又让分区的每一侧都不必等待。所以多数系统干脆省掉第三个阶段，先用*共识*把每一方做成多副本，再在它们之间运行两阶段提交。"],
  },
];
