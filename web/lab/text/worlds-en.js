// Atomic commit and Chord in English: what only their worlds have. A machine of atomic commit is a bank with an account.

/** @import { Message } from "../engine.js" */
/** @import { Tell, TellEvent } from "./words.js" */

/** @param {number[]} nodes */
const banks = (nodes) => (nodes.length > 1 ? `banks ${nodes.slice(0, -1).join(", ")} and ${nodes.at(-1)}` : `bank ${nodes[0]}`);
/** @param {unknown} key */
const short = (key) => String(key).slice(0, 4);
/** @param {number | string} amount */
const money = (amount) => `$${amount}`;

/** @type {Record<"sites" | "ring", Record<string, Tell>>} */
export const messages = {
  sites: {
    Prepare: (n, to) => [`Bank ${n} asks ${banks(to)}: can you do your part?`, `${n}: can you?`],
    Vote: (n, to, m) => (String(m.detail).startsWith("yes")
      ? [`Bank ${n} promises ${banks(to)}: yes, I can. Now it must wait for the decision.`, `${n}: yes`]
      : [`Bank ${n} tells ${banks(to)}: no, that account is in use.`, `${n}: no`]),
    Decision: (n, to, m) => (String(m.detail).startsWith("Commit")
      ? [`Bank ${n} tells ${banks(to)}: it is decided, do it.`, `${n}: do it`]
      : [`Bank ${n} tells ${banks(to)}: it is off.`, `${n}: it is off`]),
    Ack: (n, to) => [`Bank ${n} tells ${banks(to)}: done.`, `${n}: done`],
    Enquiry: (n, to) => [`Bank ${n} is in doubt, and asks ${banks(to)} what was decided.`, `${n}: what was decided?`],
    Wait: (n, to) => [`Bank ${n} tells ${banks(to)}: not decided yet.`, `${n}: wait`],
    PreCommit: (n, to) => [`Bank ${n} tells ${banks(to)}: all have said yes. Get ready.`, `${n}: get ready`],
    PreAck: (n, to) => [`Bank ${n} tells ${banks(to)}: I am ready.`, `${n}: ready`],
    Query: (n, to) => [`Bank ${n} has waited long enough, and asks ${banks(to)}: how far are you?`, `${n}: how far are you?`],
    State: (n, to) => [`Bank ${n} tells ${banks(to)} how far it is.`, `${n}: so far`],
  },
  ring: {
    Step: (n, to) => [`Node ${n} asks node ${to}: who keeps this key?`, `${n} asks ${to}`],
    Owner: (n, to) => [`Node ${n} tells node ${to}: the node after me.`, `${n}: the node after me`],
    Closer: (n, to) => [`Node ${n} tells node ${to}: ask one that is nearer to it.`, `${n}: ask one nearer`],
    Keys: (n, to, m) => [`Node ${n} hands ${[m.keys].flat().length} keys over to node ${to}.`, `${n} hands keys to ${to}`],
    Leaving: (n, to) => [`Node ${n} tells its neighbour ${to} that it leaves.`, `${n} leaves`],
  },
};

/** @type {Record<"sites" | "ring", Record<string, TellEvent>>} */
export const events = {
  sites: {
    crash: ({ node }) => [`Bank ${node} fails. What it has written down is on its disk.`, `✖ ${node} fails`],
    start: ({ node, life }) => (life ? [`Bank ${node} is back, and reads what it has written down.`, `○ ${node} is back`] : null),
  },
  ring: {
    crash: ({ node }) => [`Node ${node} fails, and its keys are lost.`, `✖ ${node} fails`],
    start: ({ t, node }) => (t > 50_000 ? [`Node ${node} wants to join the ring.`, `○ ${node} joins`] : null),
  },
};

/** What a client asks for, in these worlds. @type {Record<string, (request: Message) => string>} */
export const questions = {
  Transfer: ({ amount, to }) => `move ${money(String(amount))} to bank ${to}`,
  Begin: ({ sites }) => `a transaction at ${banks([sites].flat().map((site) => Number(site) + 1))}`,
  LookUp: ({ key }) => `who keeps key ${short(key)}`,
};

/** What it hears. @type {Record<string, (reply: Message) => string>} */
export const answers = {
  Committed: () => "done",
  Aborted: () => "nothing was moved",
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
  names: { "two-phase": "Two-phase commit", "three-phase": "Three-phase commit" },
  about: {
    raft: "The nodes elect a leader. It sends every write to the others, and counts who has stored it.",
    paxos: "A node that wants to lead asks the others for a promise. What a majority accepts is chosen.",
    zab: "The protocol of ZooKeeper. A new leader first brings a majority up to date, then it proposes.",
    "two-phase": "Each machine is a bank. A transfer changes two of them, or none. First all are asked, then one decides.",
    "three-phase": "One more step: nobody acts before all know that all agree. So the others can finish when one fails.",
    chord: "Nobody knows all nodes. Each keeps the keys on its piece of the ring, and knows the next nodes and some shortcuts.",
  },
  tables: { consensus: "What each machine has stored", sites: "Accounts and transfers", ring: "What each node knows" },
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
  answers: { asked: "asked", yes: "yes, waits", committed: "done", aborted: "off" },
  /** @type {(count: number) => string} */
  keys: (count) => (count === 1 ? "1 key" : `${count} keys`),
  phases: { member: "", joining: "joins", outside: "outside", left: "leaves", down: "down" },
  pointers: ["node", "before it", "after it", "shortcuts to", "keys"],
  twoPhase: "2-phase commit", threePhase: "3-phase commit", amount: "Amount",
  moveMoney: "Move", from: "from", to: "to", lookUp: "Look up", word: "Word", by: "at node", leave: "Let it leave",
};
