// The page in Chinese.

import { pairs } from "../messages.js";
import * as others from "./worlds-zh.js";

/** @import { Message } from "../engine.js" */
/** @import { Tell, TellEvent, Words } from "./words.js" */

/** @param {number[]} nodes */
const who = (nodes) => (nodes.length > 2 ? "其他节点" : ` ${nodes.map((node) => `${node} 号`).join("和 ")}节点`);

/** @type {Record<string, Tell>} */
const messages = {
  PreVote: (n, to) => [`节点 ${n} 收不到领导者的心跳。为了不打扰别人，它先问${who(to)}自己能否当选（预投票）。`, `${n}：我能当选吗？`],
  PreVoteReply: (n, to, m) => [`节点 ${n} 告诉${who(to)}：${m.granted ? "能，我也收不到领导者的心跳" : "不能"}。`, m.granted ? `${n}：能` : `${n}：不能`],
  Vote: (n, to, m) => [`节点 ${n} 在任期 ${m.term} 请${who(to)}投票。`, `${n} 拉票，任期 ${m.term}`],
  VoteReply: (n, to, m) => [m.granted ? `节点 ${n} 投票给${who(to)}。` : `节点 ${n} 拒绝投票给${who(to)}。`, m.granted ? `${n} 投票给 ${to}` : `${n} 拒绝`],
  Append: (n, to, m) => [m.count ? `领导者 ${n} 向${who(to)}发送 ${m.count} 个条目。` : `领导者 ${n} 告诉${who(to)}哪些条目已提交。`, m.count ? `${n} 发送条目` : ""],
  Accepted: (n, to) => [`节点 ${n} 告诉${who(to)}：已写入我的磁盘。`, `${n}：已写入磁盘`],
  Rejected: (n, to) => [`节点 ${n} 告诉${who(to)}：我们的日志不同。`, `${n}：日志不同`],
  Stale: (n, to) => [`节点 ${n} 拒绝${who(to)}：它见过更大的编号。`, `${n} 拒绝：编号过时`],
  Forward: (n, to) => [`节点 ${n} 不是领导者，把请求转给${who(to)}。`, `${n} 转发请求`],
  ReadIndex: (n, to) => [`节点 ${n} 问${who(to)}：读取时数据要新到什么程度？`, `${n}：可以读吗？`],
  Prepare: (n, to, m) => [`提议者 ${n} 请${who(to)}承诺投票轮次 ${m.ballot}：阶段 1。`, `${n} 准备轮次 ${m.ballot}`],
  Promise: (n, to) => [`接受者 ${n} 向${who(to)}承诺忽略更低的轮次，并报告自己接受过什么。`, `${n} 作出承诺`],
  Accept: (n, to, m) => [m.count === 0 ? `领导者 ${n} 告诉${who(to)}哪些条目已提交。` : `领导者 ${n} 请${who(to)}接受一个条目：阶段 2。`, m.count === 0 ? "" : `${n}：请接受`],
  Notification: (n, to) => [`节点 ${n} 告诉${who(to)}它想选谁。`, `${n}：我的人选`],
  CEPOCH: (n, to) => [`节点 ${n} 跟随${who(to)}，并报告自己接受过的最后一个纪元。`, `${n} 跟随 ${to}`],
  NEWEPOCH: (n, to) => [`节点 ${n} 向${who(to)}提议新的纪元。`, `${n}：新纪元`],
  "ACK-E": (n) => [`节点 ${n} 接受新纪元，并报告自己的历史有多长。`, `${n} 接受纪元`],
  Sync: (n, to) => [`领导者 ${n} 更新${who(to)}的历史。`, `${n} 发送历史`],
  NEWLEADER: (n, to) => [`领导者 ${n} 请${who(to)}存下它的全部历史。`, `${n}：请存下历史`],
  "ACK-LD": (n) => [`节点 ${n} 已把领导者的历史写入磁盘。`, `${n}：历史已存`],
  UPTODATE: (n) => [`过半数的节点有了这段历史。领导者 ${n} 开始工作。`, `${n}：开始`],
  Propose: (n, to) => [`领导者 ${n} 向${who(to)}提议一个条目。`, `${n} 提议`],
  Ack: (n) => [`节点 ${n} 已写入磁盘。`, `${n}：已写入磁盘`],
  Commit: (n, to) => [`领导者 ${n} 告诉${who(to)}条目已提交。`, `${n}：已提交`],
};

/** @type {Record<string, TellEvent>} */
const events = {
  role: ({ node, role }) => {
    if (role === "leader") return [`节点 ${node} 得到过半数支持，成为领导者。`, `★ ${node} 当选`];
    return role === "candidate" ? [`节点 ${node} 参加选举。`, `${node} 是候选者`] : null;
  },
  commit: ({ node, last }) => [`节点 ${node} 得知条目 ${last} 已在过半数的磁盘上：已提交。`, `✓ ${node}：第 ${last} 条已提交`],
  crash: ({ node }) => [`节点 ${node} 崩溃了。只有磁盘上的内容还在。`, `✖ ${node} 崩溃`],
  start: ({ node, life }) => (life ? [`节点 ${node} 恢复了，正从磁盘读取日志。`, `○ ${node} 恢复`] : null),
  pause: ({ node }) => [`节点 ${node} 暂停一会儿。`, `${node} 暂停`],
  cut: ({ links }) => [`${list(links)} 之间的网络断了。`, `✖ 断开 ${list(links)}`],
  mend: ({ links }) => [`${list(links)} 之间的网络恢复了。`, `恢复 ${list(links)}`],
  "links-repaired": () => ["整个网络恢复了。", "网络恢复"],
  request: ({ node, request }) => [`客户端请求节点 ${node}：${question(request)}。`, `客户端：${question(request)}`],
  reply: ({ reply }) => [`客户端得到答复：${answer(reply)}。`, `客户端收到：${answer(reply)}`],
  violation: ({ property = "" }) => [`保证被打破：${properties[property] ?? property}`, "✖ 保证被打破"],
};

/** @param {Message | undefined} request */
function question(request) {
  const other = others.questions[request?.name ?? ""];
  if (request && other) return other(request);
  if (request?.name === "Put") return `写入 ${request.key} = ${request.value}`;
  return request?.name === "Get" ? `读取 ${request.key}` : request?.text;
}

/** @param {Message | undefined} reply */
function answer(reply) {
  const other = others.answers[reply?.name ?? ""];
  if (reply && other) return other(reply);
  return reply?.name === "Found" ? String(reply.found) : replies[reply?.name ?? ""] ?? reply?.text;
}

/** @type {Record<string, string>} */
const replies = { Done: "完成", Found: "找到", Refused: "没有答复", Lost: "没有答复", Error: "错误" };

/** @param {[number, number][] | undefined} links */
function list(links) {
  const found = pairs(links);
  return found.length > 3 ? `${found.length} 对节点` : found.join("、");
}

/** @type {Record<string, string>} */
const properties = {
  ...others.properties,
  PromiseKept: "节点遵守自己的投票，重启后也一样。",
  ElectionSafety: "同一时期最多只有一个领导者。",
  LeaderCompleteness: "新的领导者拥有之前提交过的一切。",
  ChosenFirst: "只有过半数磁盘存下的条目才算已提交。",
  ChosenStays: "过半数节点接受过的内容永远不会被替换。",
  CommittedStable: "所有节点在相同位置提交相同的条目。",
  LogMatching: "如果两份日志有一个相同的条目，那么到此为止的内容都相同。",
  OneValuePerBallot: "在同一个领导者之下，日志的每个位置在所有节点上都是同一个条目。",
  StateHash: "应用了相同条目的节点拥有相同的数据。",
  Acknowledged: "已确认的写入永远不会丢失。",
  Linearizability: "每次读取都能看到最新确认的写入。",
  CoreInvariant: "协议自身的规则始终成立。",
};

/** @type {Words} */
export const words = {
  language: "中文",
  code: "zh",
  title: "Quorate 实验室",
  home: "实验室",
  ...others.worlds,
  properties, question, answer,
  messages: { consensus: messages, ...others.messages },
  events: { consensus: events, sites: { ...events, ...others.events.sites }, ring: { ...events, ...others.events.ring } },
  protocols: "协议",
  galleryTitle: "经典错误及其代价",
  galleryText: "这里的每个错误都曾出现在教科书或真实系统中。选一个：实验室会把它放进真实的代码，并一步步展示哪个保证被打破。",
  close: "关闭",
  sound: "没有这个错误时",
  back: "上一步", next: "下一步", again: "重播", free: "自己试试",
  broken: (guarantee) => `✖ 被打破的保证：${guarantee}`,
  step: (at, of) => `${at} / ${of}`,
  steps: "步骤", skip: "跳过讲解，自由实验",
  resting: "暂无新事件，时间已暂停，操作后继续。",
  entries: { writing: "正在写入", stored: "已落盘", committed: "已提交" },
  config: "配置", noop: "空操作",
  specialEntries: "配置：成员列表。空操作（no-op）：新领导者写入的空条目。",
  counters: ["消息数", "心跳数", "无主时长", "写入耗时"],
  differences: {
    raft: "只有日志足够新的节点才能当选，上任之后再补齐其他节点的日志。",
    paxos: "任何节点都能当选。它从承诺中得知自己缺少的值，再重新提议。",
    zab: "历史最新的节点胜出，但要等多数派同步了这段历史，才能上任。",
  },
  spaceTime: "时空图",
  spaceTimeHint: "时间向下，箭头是消息",
  spaceTimeLabel: "时空图：每个节点一列，时间向下，箭头是消息",
  timeLabel: "时间：向后拖动可以重看",
  play: "播放", pause: "暂停", earlier: "上一个事件（←）", later: "下一个事件（→）", playTitle: "播放或暂停（空格）",
  speed: "速度", real: "实时",
  key: "键", value: "值", write: "写入", read: "读取",
  crashLeader: "让领导者崩溃", isolateLeader: "隔离领导者", repair: "全部修复",
  group: "网络分区：隔离一组节点", cutGroup: "隔离",
  nodes: "节点数", seed: "种子", another: "换一个种子", copy: "复制链接", copied: "已复制",
  judge: "检查正确性", judgeTitle: "让系统从这一刻起恢复，并检查客户端看到的一切",
  kept: "如果故障到此为止，系统会恢复，各项保证均成立。",
  trace: "打开轨迹文件", traceTitle: "quorate-lab sim --trace 写出的文件",
  noTrace: "这不是可以打开的轨迹文件：",
  otherRelease: "这个文件由另一个版本写出。您看到的是当前版本的行为。",
  weather: "天气", weathers: { calm: "平静", lossy: "丢失 10 %", storm: "风暴", busy: "繁忙的客户端" },
  theme: "浅色或深色", themes: { auto: "◐ 自动", light: "○ 浅色", dark: "● 深色" },
  hint: "点击机器让它崩溃或重新启动，点击连线让它断开或恢复。把时间拖回去并在那里操作：未来就会改变。这里运行的是服务器的代码，编译成了 WebAssembly。",
  same: "同样的故障，三种协议。区别出现在更换领导者的时候。",
  course: "课程目录", noFile: "实验室没有附带这个文件，请到代码仓库中查看。",
  loading: "正在加载…", downloading: "正在加载模拟器…",
  failed: "实验室无法启动：",
  roles: {
    leader: "领导者", candidate: "候选者", follower: "跟随者", down: "停机", doubt: "等待决定",
    coordinator: "协调者", participant: "参与者",
  },
  rounds: { term: "任期", ballot: "轮次", epoch: "纪元" },
  crashNode: (id) => `让节点 ${id} 崩溃`,
  startNode: (id) => `重新启动节点 ${id}`,
  cutLink: (a, b) => `断开 ${a} 和 ${b} 之间的连接`,
  mendLink: (a, b) => `恢复 ${a} 和 ${b} 之间的连接`,
  entry: (index, text, state) => `条目 ${index}：${text}，${state}`,
};
