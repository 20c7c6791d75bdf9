// The page in English.

import { pairs } from "../messages.js";
import * as others from "./worlds-en.js";

/** @import { Message } from "../engine.js" */
/** @import { Tell, TellEvent } from "./words.js" */

/** @param {number[]} nodes */
const who = (nodes) => (nodes.length > 2 ? "the others" : `node${nodes.length > 1 ? "s" : ""} ${nodes.join(" and ")}`);
/** @param {unknown} count */
const entries = (count) => (count === 1 ? "an entry" : `${count} entries`);

/** @type {Record<string, Tell>} */
const messages = {
  PreVote: (n, to) => [`Node ${n} hears no heartbeat. Before it disturbs anyone, it asks ${who(to)} whether it could win (pre-vote).`, `${n}: could I win?`],
  PreVoteReply: (n, to, m) => [`Node ${n} tells ${who(to)}: ${m.granted ? "yes, I miss the leader, too" : "no"}.`, m.granted ? `${n}: yes, you could` : `${n}: no`],
  Vote: (n, to, m) => [`Node ${n} asks ${who(to)} for a vote in term ${m.term}.`, `${n} asks for votes, term ${m.term}`],
  VoteReply: (n, to, m) => [m.granted ? `Node ${n} votes for ${who(to)}.` : `Node ${n} refuses ${who(to)} its vote.`, m.granted ? `${n} votes for ${to}` : `${n} refuses`],
  Append: (n, to, m) => [m.count ? `Leader ${n} sends ${entries(m.count)} to ${who(to)}.` : `Leader ${n} tells ${who(to)} what is committed.`, m.count ? `${n} sends ${entries(m.count)}` : ""],
  Accepted: (n, to) => [`Node ${n} tells ${who(to)}: it is on my disk.`, `${n}: on my disk`],
  Rejected: (n, to) => [`Node ${n} tells ${who(to)} that their logs differ.`, `${n}: our logs differ`],
  Stale: (n, to) => [`Node ${n} refuses ${who(to)}: it knows of a newer leadership.`, `${n} refuses: outdated`],
  Forward: (n, to) => [`Node ${n} is not the leader, and passes the request on to ${who(to)}.`, `${n} passes it on`],
  ReadIndex: (n, to) => [`Node ${n} asks ${who(to)} how current its data must be for a read.`, `${n}: may I read?`],
  Prepare: (n, to, m) => [`Proposer ${n} asks ${who(to)} to promise ballot ${m.ballot}: phase 1.`, `${n} prepares ballot ${m.ballot}`],
  Promise: (n, to) => [`Acceptor ${n} promises ${who(to)} to ignore lower ballots, and reports what it has accepted.`, `${n} promises`],
  Accept: (n, to, m) => [m.count === 0 ? `Leader ${n} tells ${who(to)} what is committed.` : `Leader ${n} asks ${who(to)} to accept an entry: phase 2.`, m.count === 0 ? "" : `${n}: accept this`],
  Notification: (n, to) => [`Node ${n} tells ${who(to)} whom it would elect.`, `${n}: my candidate`],
  CEPOCH: (n, to) => [`Node ${n} follows ${who(to)}, and tells it the last epoch that it has accepted.`, `${n} follows ${to}`],
  NEWEPOCH: (n, to) => [`Node ${n} proposes a new epoch to ${who(to)}.`, `${n}: a new epoch`],
  "ACK-E": (n) => [`Node ${n} accepts the epoch, and reports how far its history goes.`, `${n} accepts the epoch`],
  Sync: (n, to) => [`Leader ${n} brings the history of ${who(to)} up to date.`, `${n} sends its history`],
  NEWLEADER: (n, to) => [`Leader ${n} asks ${who(to)} to store its whole history.`, `${n}: store my history`],
  "ACK-LD": (n) => [`Node ${n} has the leader's history on its disk.`, `${n}: history stored`],
  UPTODATE: (n) => [`A majority has the history. Leader ${n} begins.`, `${n}: we begin`],
  Propose: (n, to) => [`Leader ${n} proposes an entry to ${who(to)}.`, `${n} proposes`],
  Ack: (n) => [`Node ${n} has it on its disk.`, `${n}: on my disk`],
  Commit: (n, to) => [`Leader ${n} tells ${who(to)} that it is committed.`, `${n}: committed`],
};

/** @type {Record<string, TellEvent>} */
const events = {
  role: ({ node, role }) => {
    if (role === "leader") return [`Node ${node} has a majority, and leads.`, `★ ${node} leads`];
    return role === "candidate" ? [`Node ${node} stands for election.`, `${node} is a candidate`] : null;
  },
  commit: ({ node, last }) => [`Node ${node} knows that entry ${last} is on a majority of the disks: committed.`, `✓ ${node}: entry #${last} committed`],
  crash: ({ node }) => [`Node ${node} crashes. It keeps only what is on its disk.`, `✖ ${node} crashes`],
  start: ({ node, life }) => (life ? [`Node ${node} is back, and reads its log from the disk.`, `○ ${node} is back`] : null),
  pause: ({ node }) => [`Node ${node} stands still for a while.`, `${node} pauses`],
  cut: ({ links }) => [`The network fails between ${list(links)}.`, `✖ link ${list(links)}`],
  mend: ({ links }) => [`The network works again between ${list(links)}.`, `link ${list(links)} works`],
  "links-repaired": () => ["The whole network works again.", "network repaired"],
  request: ({ node, request }) => [`A client asks node ${node}: ${question(request)}.`, `client: ${question(request)}`],
  reply: ({ reply }) => [`The client hears: ${answer(reply)}.`, `client hears: ${answer(reply)}`],
  violation: ({ property = "" }) => [`A guarantee is broken: ${properties[property] ?? property}`, "✖ guarantee broken"],
};

/** @param {Message | undefined} request */
function question(request) {
  const other = others.questions[request?.name ?? ""];
  if (request && other) return other(request);
  if (request?.name === "Put") return `write ${request.key} = ${request.value}`;
  return request?.name === "Get" ? `read ${request.key}` : request?.text;
}

/** @param {Message | undefined} reply */
function answer(reply) {
  const other = others.answers[reply?.name ?? ""];
  if (reply && other) return other(reply);
  return reply?.name === "Found" ? String(reply.found) : replies[reply?.name ?? ""] ?? reply?.text;
}

/** @type {Record<string, string>} */
const replies = { Done: "done", Found: "found", Refused: "no answer", Lost: "no answer", Error: "error" };

/** @param {[number, number][] | undefined} links */
function list(links) {
  const found = pairs(links);
  return found.length > 3 ? `${found.length} pairs` : found.join(", ");
}

/** @type {Record<string, string>} */
const properties = {
  ...others.properties,
  PromiseKept: "A node stands by its vote, also after a restart.",
  ElectionSafety: "There is at most one leader at a time.",
  LeaderCompleteness: "A new leader has everything that was committed before.",
  ChosenFirst: "Only what a majority has on disk counts as committed.",
  ChosenStays: "What a majority has accepted is never replaced.",
  CommittedStable: "All nodes commit the same entries in the same places.",
  LogMatching: "If two logs have an equal entry, they are equal up to there.",
  OneValuePerBallot: "Under one leader, each place of the log has the same entry on all nodes.",
  StateHash: "All nodes that have applied the same entries have the same data.",
  Acknowledged: "A confirmed write is never lost.",
  Linearizability: "Every read sees the latest confirmed write.",
  CoreInvariant: "The protocol's own rules hold.",
};

export const words = {
  language: "English",
  code: /** @type {"en" | "zh"} */ ("en"),
  title: "Quorate lab",
  home: "lab",
  ...others.worlds,
  properties, question, answer,
  messages: { consensus: messages, ...others.messages },
  events: { consensus: events, sites: { ...events, ...others.events.sites }, ring: { ...events, ...others.events.ring } },
  protocols: "Protocol",
  galleryTitle: "Famous mistakes, and what they cost",
  galleryText: "Each of these was made in a textbook or in a real system. Pick one: the lab plants it into the real code, and shows step by step which guarantee breaks.",
  close: "Close",
  sound: "The same without the mistake",
  back: "Back", next: "Next", again: "Play again", free: "Try it yourself",
  /** @type {(guarantee: string) => string} */
  broken: (guarantee) => `✖ Broken guarantee: ${guarantee}`,
  /** @type {(at: number, of: number) => string} */
  step: (at, of) => `${at} of ${of}`,
  steps: "Steps", skip: "Skip to free play",
  resting: "Nothing more happens, so time stops until you act.",
  entries: { writing: "being written", stored: "on disk", committed: "committed" },
  config: "config", noop: "no-op",
  specialEntries: "config: the list of members. no-op: a new leader's empty entry.",
  counters: ["messages", "heartbeats", "no leader", "last write"],
  differences: {
    raft: "Only a node with an up-to-date log can win. It repairs the others while it leads.",
    paxos: "Any node can win. It learns what it lacks from the promises, and proposes it again.",
    zab: "The best history wins. A majority must store it before the winner may lead.",
  },
  spaceTime: "Space and time",
  spaceTimeHint: "time runs down, arrows are messages",
  spaceTimeLabel: "Space-time diagram: a column for each node, time goes down, arrows are messages",
  timeLabel: "Time: drag back to see it again",
  play: "Play", pause: "Pause", earlier: "The event before (←)", later: "The next event (→)", playTitle: "Play or pause (space)",
  speed: "Speed", real: "real time",
  key: "Key", value: "Value", write: "Write", read: "Read",
  crashLeader: "Crash leader", isolateLeader: "Cut leader off", repair: "Repair all",
  group: "Partition: cut a group off", cutGroup: "Cut off",
  nodes: "Nodes", seed: "Seed", another: "Another seed", copy: "Copy link", copied: "Copied",
  judge: "Check guarantees", judgeTitle: "Let the world recover from here, and check everything that clients have seen",
  kept: "If all faults ended here, the world would recover, and every guarantee would hold.",
  trace: "Open a trace", traceTitle: "A file that quorate-lab sim --trace has written",
  noTrace: "This cannot be opened as a trace:",
  otherRelease: "Another release has written this trace. What you see is how this release behaves.",
  weather: "Weather", weathers: { calm: "calm", lossy: "loses 10 %", storm: "storm", busy: "busy clients" },
  theme: "Light or dark", themes: { auto: "◐ Auto", light: "○ Light", dark: "● Dark" },
  hint: "Click a machine to crash or start it, a line to cut or restore it. Drag the time back and act there: the future changes. What runs here is the code of the server, compiled to WebAssembly.",
  same: "The same faults under three protocols. They differ when the leader changes.",
  course: "All chapters", noFile: "This file is not part of the lab. Look for it in the repository.",
  loading: "Loading…", downloading: "Loading the simulator…",
  failed: "The lab cannot start:",
  roles: {
    leader: "leader", candidate: "candidate", follower: "follower", down: "down", doubt: "in doubt",
    coordinator: "coordinator", participant: "participant",
  },
  rounds: { term: "term", ballot: "ballot", epoch: "epoch" },
  /** @type {(id: number) => string} */
  crashNode: (id) => `Crash node ${id}`,
  /** @type {(id: number) => string} */
  startNode: (id) => `Start node ${id} again`,
  /** @type {(a: number, b: number) => string} */
  cutLink: (a, b) => `Cut the link between ${a} and ${b}`,
  /** @type {(a: number, b: number) => string} */
  mendLink: (a, b) => `Mend the link between ${a} and ${b}`,
  /** @type {(index: number, text: string, state: string) => string} */
  entry: (index, text, state) => `Entry ${index}: ${text}, ${state}`,
};
