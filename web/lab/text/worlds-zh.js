// Atomic commit and Chord in Chinese: what only their worlds have. A machine of atomic commit is a bank with an account.

import { listed, shortHash } from "../messages.js";

/** @import { Message } from "../engine.js" */
/** @import { Tell, TellEvent, Words } from "./words.js" */

/** @param {number[]} nodes */
const banks = (nodes) => `银行 ${nodes.join("、")}`;
/** @param {number | string} amount */
const money = (amount) => `${amount} 元`;

/** @type {Record<"sites" | "ring", Record<string, Tell>>} */
export const messages = {
  sites: {
    Prepare: (n, to) => [`协调者银行 ${n} 问${banks(to)}：你那部分能完成吗？`, `${n}：能完成吗？`],
    Vote: (n, to, m) => (String(m.detail).startsWith("yes")
      ? [`银行 ${n} 向${banks(to)}投赞成票。现在它必须等待决定。`, `${n}：能`]
      : [`银行 ${n} 告诉${banks(to)}：不能，那个账户正被占用。`, `${n}：不能`]),
    Decision: (n, to, m) => (String(m.detail).startsWith("Commit")
      ? [`银行 ${n} 告诉${banks(to)}：已决定，提交。`, `${n}：提交`]
      : [`银行 ${n} 告诉${banks(to)}：中止。`, `${n}：中止`]),
    Ack: (n, to) => [`银行 ${n} 告诉${banks(to)}：已完成。`, `${n}：已完成`],
    Enquiry: (n, to) => [`银行 ${n} 不知道结果，问${banks(to)}：决定了什么？`, `${n}：决定了什么？`],
    Wait: (n, to) => [`银行 ${n} 告诉${banks(to)}：还没有决定。`, `${n}：请等待`],
    PreCommit: (n, to) => [`银行 ${n} 告诉${banks(to)}：大家都同意了，请预提交。`, `${n}：请预提交`],
    PreAck: (n, to) => [`银行 ${n} 告诉${banks(to)}：已预提交。`, `${n}：已预提交`],
    Query: (n, to) => [`银行 ${n} 等得够久了，问${banks(to)}：你进行到哪一步了？`, `${n}：到哪一步了？`],
    State: (n, to) => [`银行 ${n} 告诉${banks(to)}自己进行到哪一步。`, `${n}：到这一步`],
  },
  ring: {
    Step: (n, to) => [`节点 ${n} 问节点 ${to}：谁保存这个键？`, `${n} 问 ${to}`],
    Owner: (n, to) => [`节点 ${n} 告诉节点 ${to}：我的后继。`, `${n}：我的后继`],
    Closer: (n, to) => [`节点 ${n} 告诉节点 ${to}：去问离它更近的节点。`, `${n}：问更近的`],
    Keys: (n, to, m) => [`节点 ${n} 把 ${listed(m.keys).length} 个键交给节点 ${to}。`, `${n} 把键交给 ${to}`],
    Leaving: (n, to) => [`节点 ${n} 告诉邻居 ${to}：我要离开。`, `${n} 离开`],
  },
};

/** @type {Record<"sites" | "ring", Record<string, TellEvent>>} */
export const events = {
  sites: {
    resolved: ({ node, answer }) => {
      const text = `银行 ${node} 已${answer === "committed" ? "提交" : "中止"}`;
      return [`${text}。`, text];
    },
    crash: ({ node }) => [`银行 ${node} 出了故障。它记下的内容还在磁盘上。`, `✖ ${node} 故障`],
    start: ({ node, life }) => (life ? [`银行 ${node} 恢复了，正在读取记下的内容。`, `○ ${node} 恢复`] : null),
  },
  ring: {
    crash: ({ node }) => [`节点 ${node} 出了故障，它的键丢失了。`, `✖ ${node} 故障`],
    start: ({ t, node }) => (t > 50_000 ? [`节点 ${node} 想加入环。`, `○ ${node} 加入`] : null),
    predecessor: ({ node, predecessor: other }) => (other ? [`节点 ${node} 的前驱变为节点 ${other}。`, `${node}：前驱是 ${other}`] : null),
    successors: ({ node, successors: list }) => (list?.length ? [`节点 ${node} 的后继列表变为 ${list.join("、")}。`, `${node}：后继是 ${list.join("、")}`] : null),
  },
};

/** What a client asks for, in these worlds. @type {Record<string, (request: Message) => string>} */
export const questions = {
  Transfer: ({ amount, to }) => `转 ${money(String(amount))}给银行 ${to}`,
  Begin: ({ sites }) => `涉及${banks(listed(sites).map((site) => Number(site) + 1))}的事务`,
  LookUp: ({ key }) => `谁保存键 ${shortHash(key)}`,
};

/** What it hears. @type {Record<string, (reply: Message) => string>} */
export const answers = {
  Committed: () => "完成",
  Aborted: () => "没有转账",
  Unknown: () => "没有答复",
  Owner: ({ owner }) => `节点 ${owner}`,
};

/** @type {Record<string, string>} */
export const properties = {
  AC1: "所有银行的决定相同。",
  AC2: "决定不可更改。",
  AC3: "所有银行都同意，才会转账。",
  AC4: "如果大家都同意，也没有故障，就会转账。",
  ToldIsDurable: "告诉客户端的结果始终有效。",
  Bank: "钱不会凭空出现或消失。",
  ChordRing: "环上的每个节点都知道一个在它后面、正在运行的节点。",
  KeysFollow: "每个键都在大家去找它的地方。",
  LookupCorrect: "无论谁查找一个键，都能找到保存它的节点。",
};

/** @type {typeof import("./worlds-en.js").worlds} */
export const worlds = {
  names: { all: "并排比较", "two-phase": "两阶段提交", "three-phase": "三阶段提交" },
  about: {
    raft: "节点选出一个领导者。它把每次写入发给其他节点，并统计谁已存下。",
    paxos: "想当领导者的节点（提议者）请其他节点（接受者）作出承诺。过半数接受的内容就被选定。",
    zab: "ZooKeeper 的协议。新的领导者先让过半数的节点跟上，然后才提议。",
    "two-phase": "每台机器是一家银行。一次转账要么改变两家，要么都不变。参与者先投票，再由协调者决定。",
    "three-phase": "多一个步骤：大家都知道大家同意之前，谁也不执行。所以协调者出故障时，多数派仍能完成。",
    chord: "没有节点认识所有其他节点。每个节点保存环上自己那一段的键（一致性哈希），并记住后面几个节点（后继）和一些捷径（指针表）。",
  },
  tables: { consensus: "日志：每台机器存了什么", sites: "账户和转账", ring: "每个节点知道什么" },
  legends: {
    consensus: {
      entries: "日志条目", question: "请求", answer: "应答", beat: "心跳", rim: "选举超时", cut: "断开的链路", hues: "每任领导者一种颜色",
    },
    sites: { question: "请求", answer: "投票或应答", entries: "决定或预提交", cut: "断开的链路", heavy: "等待决定（时空图）" },
    ring: {
      arc: "节点负责的区间", next: "后继", finger: "指针", key: "要查找的键", asked: "已询问", question: "请求",
      answer: "应答", entries: "迁移中的键", beat: "稳定化消息",
    },
  },
  quiet: {
    consensus: "现在还没有领导者。每台机器按圆环所示的时间等待，然后请求投票。",
    sites: "从一家银行转账到另一家，并让其中一家在此期间出故障。",
    ring: "查找一个词，或者让节点加入、离开、出故障。",
  },
  money,
  balance: "余额",
  sum: "合计",
  missing: (amount) => (amount > 0 ? `✖ ${money(amount)}消失了` : `✖ 多出了 ${money(-amount)}`),
  site: (id) => `银行 ${id}`,
  transfer: (from, to, amount) => `${money(amount)}：${from} → ${to}`,
  transaction: (sites) => `涉及 ${sites.join("、")}`,
  answers: { asked: "已询问", yes: "已赞成", ready: "预提交", committed: "已提交", aborted: "已中止" },
  keys: (count) => `${count} 个键`,
  phases: { member: "", joining: "加入中", outside: "未加入", left: "离开中", down: "停机" },
  pointers: ["节点", "哈希值", "前驱", "后继列表", "指针表", "键"],
  amount: "金额",
  moveMoney: "转账", from: "从", to: "到", lookUp: "查找", word: "词", by: "节点", leave: "让它离开",
};
