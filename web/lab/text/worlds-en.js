// Atomic commit and Chord in English: what only their worlds have. A machine of atomic commit is a bank with an account.

import { listed, shortHash } from "../messages.js";

/** @import { Message } from "../engine.js" */
/** @import { Tell, TellEvent } from "./words.js" */

/** @param {number[]} nodes */
const banks = (nodes) => (nodes.length > 1 ? `banks ${nodes.slice(0, -1).join(", ")} and ${nodes.at(-1)}` : `bank ${nodes[0]}`);
/** @param {number | string} amount */
const money = (amount) => `$${amount}`;
/** @param {number} count */
const keys = (count) => (count === 1 ? "1 key" : `${count} keys`);

/** @type {Record<"sites" | "ring", Record<string, Tell>>} */
export const messages = {
  sites: {
    Prepare: (n, to) => [`Bank ${n}, the coordinator, asks ${banks(to)}: can you do your part?`, `${n}: can you? (prepare)`],
    Vote: (n, to, m) => (String(m.detail).startsWith("yes")
      ? [`Bank ${n} tells ${banks(to)} its vote: yes. It is in doubt until it hears the decision.`, `${n}: yes`]
      : [`Bank ${n} tells ${banks(to)}: no, that account is in use.`, `${n}: no`]),
    Decision: (n, to, m) => (String(m.detail).startsWith("Commit")
      ? [`Bank ${n} tells ${banks(to)}: it is decided, do it.`, `${n}: do it (commit)`]
      : [`Bank ${n} tells ${banks(to)}: it is off.`, `${n}: it is off (abort)`]),
    Ack: (n, to) => [`Bank ${n} tells ${banks(to)}: done.`, `${n}: done`],
    Enquiry: (n, to) => [`Bank ${n} is in doubt, and asks ${banks(to)} what was decided.`, `${n}: what was decided?`],
    Wait: (n, to) => [`Bank ${n} tells ${banks(to)}: not decided yet.`, `${n}: wait`],
    PreCommit: (n, to) => [`Bank ${n} tells ${banks(to)}: all have said yes. Get ready.`, `${n}: get ready (pre-commit)`],
    PreAck: (n, to) => [`Bank ${n} tells ${banks(to)}: I am ready.`, `${n}: ready`],
    Query: (n, to) => [`Bank ${n} has waited long enough, and asks ${banks(to)}: how far are you?`, `${n}: how far are you?`],
    State: (n, to) => [`Bank ${n} tells ${banks(to)} how far it is.`, `${n}: so far`],
  },
  ring: {
    Step: (n, to) => [`Node ${n} asks node ${to}: who keeps this key?`, `${n} asks ${to}`],
    Owner: (n, to) => [`Node ${n} tells node ${to}: my successor, the node after me.`, `${n}: my successor`],
    Closer: (n, to) => [`Node ${n} tells node ${to}: ask one that is nearer to it.`, `${n}: ask one nearer`],
    Keys: (n, to, m) => [`Node ${n} hands ${keys(listed(m.keys).length)} over to node ${to}.`, `${n} hands keys to ${to}`],
    Leaving: (n, to) => [`Node ${n} tells its neighbour ${to} that it leaves.`, `${n} leaves`],
  },
};

/** @type {Record<"sites" | "ring", Record<string, TellEvent>>} */
export const events = {
  sites: {
    resolved: ({ node, answer }) => [`Bank ${node} has ${answer} its part.`, `bank ${node} has ${answer}`],
    crash: ({ node }) => [`Bank ${node} fails. What it has written down is on its disk.`, `✖ ${node} fails`],
    start: ({ node, life }) => (life ? [`Bank ${node} is back, and reads what it has written down.`, `○ ${node} is back`] : null),
  },
  ring: {
    crash: ({ node }) => [`Node ${node} fails, and its keys are lost.`, `✖ ${node} fails`],
    start: ({ t, node }) => (t > 50_000 ? [`Node ${node} wants to join the ring.`, `○ ${node} joins`] : null),
    predecessor: ({ node, predecessor: other }) => (other ? [`The predecessor of node ${node} is now node ${other}.`, `${node}: predecessor is ${other}`] : null),
    successors: ({ node, successors: list }) => (list?.length ? [`The successor list of node ${node} is now ${list.join(", ")}.`, `${node}: successors ${list.join(", ")}`] : null),
  },
};

/** What a client asks for, in these worlds. @type {Record<string, (request: Message) => string>} */
export const questions = {
  Transfer: ({ amount, to }) => `move ${money(String(amount))} to bank ${to}`,
  Begin: ({ sites }) => `a transaction at ${banks(listed(sites).map((site) => Number(site) + 1))}`,
  LookUp: ({ key }) => `who keeps key ${shortHash(key)}`,
};

/** What it hears. @type {Record<string, (reply: Message) => string>} */
export const answers = {
  Committed: () => "done",
  Aborted: () => "aborted",
  Unknown: () => "no answer",
  Owner: ({ owner }) => `node ${owner}`,
};

/** @type {Record<string, string>} */
export const properties = {
  AC1: "All banks decide alike.",
  AC2: "A decision is final.",
  AC3: "Money moves only if all banks have agreed.",
  AC4: "If all agree and nothing fails, the money moves.",
  ToldIsDurable: "What a client is told stays true.",
  Bank: "No money appears or vanishes.",
  ChordRing: "Every node of the ring knows a living one that comes after it.",
  KeysFollow: "Each key is where everybody looks for it.",
  LookupCorrect: "A lookup of a key finds the node that keeps it.",
};

export const worlds = {
  names: { all: "Side by side", "two-phase": "Two-phase commit", "three-phase": "Three-phase commit" },
  about: {
    raft: "The nodes elect a leader. It sends every write to the others, and counts who has stored it.",
    paxos: "A node that wants to lead (a proposer) asks the others (the acceptors) for a promise. What a majority accepts is chosen.",
    zab: "The protocol of ZooKeeper. A new leader first brings a majority up to date, then it proposes.",
    "two-phase": "Each machine is a bank. A transfer changes two of them, or none. The participants vote, then the coordinator decides.",
    "three-phase": "One more step: nobody acts before all know that all agree. So a majority can finish when the coordinator fails.",
    chord: "Nobody knows all nodes. Each keeps the keys on its piece of the ring (consistent hashing), and knows the next nodes (successors) and some shortcuts (its finger table).",
  },
  tables: { consensus: "Logs: what each machine has stored", sites: "Accounts and transfers", ring: "What each node knows" },
  legends: {
    consensus: {
      entries: "log entries", question: "request", answer: "reply", beat: "heartbeat", rim: "election timeout", cut: "cut link",
      hues: "a colour for each leadership",
    },
    sites: { question: "request", answer: "vote or reply", entries: "decision or pre-commit", cut: "cut link", heavy: "in doubt (in the diagram)" },
    ring: {
      arc: "a node's keys", next: "successor", finger: "finger", key: "key looked up", asked: "asked", question: "request",
      answer: "reply", entries: "keys moving", beat: "stabilization",
    },
  },
  quiet: {
    consensus: "Nobody leads yet. Each machine waits as long as its ring shows, then it asks for votes.",
    sites: "Move money from one bank to another, and let one fail meanwhile.",
    ring: "Look up a word, or let a node join, leave or fail.",
  },
  money,
  balance: "has",
  sum: "together",
  /** @type {(amount: number) => string} */
  missing: (amount) => (amount > 0 ? `✖ ${money(amount)} have vanished` : `✖ ${money(-amount)} have appeared`),
  /** @type {(id: number) => string} */
  site: (id) => `Bank ${id}`,
  /** @type {(from: number, to: number, amount: string) => string} */
  transfer: (from, to, amount) => `${money(amount)}: ${from} → ${to}`,
  /** @type {(sites: number[]) => string} */
  transaction: (sites) => `at ${sites.join(", ")}`,
  answers: { asked: "asked", yes: "voted yes", ready: "pre-commit", committed: "committed", aborted: "aborted" },
  keys,
  phases: { member: "", joining: "joins", outside: "outside", left: "leaves", down: "down" },
  pointers: ["node", "hash", "predecessor", "successors", "finger table", "keys"],
  amount: "Amount",
  moveMoney: "Move", from: "from", to: "to", lookUp: "Look up", word: "Word", by: "at node", leave: "Let it leave",
};
