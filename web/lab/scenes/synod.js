// Paxos for one value: a column for each node, and a row for each message.

import { make } from "../dom.js";
import { box, choice, control, place } from "./parts.js";

/** @import { Scene, Texts } from "./parts.js" */

/** @typedef {"tea" | "coffee"} Drink */
/** @typedef {{ ballot: string, value: Drink }} Proposal */
/**
 * @typedef {{ id: number, from: string, to: string, fate: string, name: keyof Texts["synod"]["messages"], ballot: string,
 *   proposal: Proposal | null }} Packet
 * @typedef {object} State
 * @property {number} quorum
 * @property {{ promised: string | null, accepted: Proposal | null, isDown: boolean }[]} acceptors
 * @property {{ ballot: string | null, wanted: Drink }[]} proposers
 * @property {Drink | null} learned
 * @property {Drink[]} chosen
 * @property {Packet[]} past
 * @property {Packet[]} waiting
 */

const COLUMNS = "A123BL";
const hue = (/** @type {string} */ ballot) => (ballot.endsWith("A") ? "hue-1" : "hue-4");

/**
 * @param {State} state
 * @param {Texts["synod"]} words
 */
function nodes(state, words) {
  /** @type {(label: string, ballot?: string | null, value?: Drink | null) => Element} */
  const field = (label, ballot, value) => box("field", make("small", label),
    ballot ? make("b", ballot, hue(ballot)) : "", value ? make("span", words[value], `pill ${value}`) : "", ballot || value ? "" : "–");
  const proposers = state.proposers.map(({ ballot, wanted }, at) => {
    const name = "AB".charAt(at);
    return box(`member ${hue(name)}`, make("h3", `${words.proposer} ${name}`), field(words.ballot, ballot),
      field(words.wants, null, wanted), control(words.begin, `begin ${name}`));
  });
  const acceptors = state.acceptors.map(({ promised, accepted, isDown }, at) =>
    box(isDown ? "member down" : "member", make("h3", `${words.acceptor} ${at + 1}`), field(words.promised, promised),
      field(words.accepted, accepted?.ballot, accepted?.value), control(isDown ? words.restart : words.crash, `toggle ${at + 1}`)));
  const learner = box("member", make("h3", words.learner), field(words.learned, null, state.learned));
  return box("members", ...proposers.toSpliced(1, 0, ...acceptors), learner);
}

/**
 * @param {Packet} packet
 * @param {Texts["synod"]} words
 */
function message({ id, from, to, fate, name, ballot, proposal }, words) {
  const start = COLUMNS.indexOf(from);
  const end = COLUMNS.indexOf(to);
  const text = `${words.messages[name]} ${ballot}${name === "promise" && proposal ? words.reports + proposal.ballot : ""}`;
  const about = `${text}, ${from} → ${to}`;
  const label = fate === "waiting" ? control(text, `deliver ${id}`, { title: `${words.deliver}: ${about}` }) : make("span", text);
  if (proposal) label.append(" ", make("span", words[proposal.value], `pill ${proposal.value}`));
  const lose = fate === "waiting" ? control("×", `lose ${id}`, { title: `${words.lose}: ${about}` }) : "";
  const row = box(`message ${fate} ${name} ${hue(ballot)} ${end < start ? "left" : "right"}`, label, lose);
  return place(row, { from: Math.min(start, end), span: Math.abs(end - start) });
}

/** @type {Scene<State>} */
export const synod = {
  page: "docs/learn/paxos.md",
  sources: ["protocols/synod/src/proposer.rs", "protocols/synod/src/acceptor.rs"],
  tour: [
    "",
    "begin A",
    "deliver A 12,lose A 3",
    "deliver",
    "deliver A 12,lose A 3,deliver",
    "toggle 1,begin B,deliver",
    "deliver",
    "reset,quorum 1,begin A,deliver A 1,lose A 23,deliver,deliver A 1,lose A 23,deliver,"
      + "begin B,deliver B 3,lose B 12,deliver,deliver B 3,lose",
    "reset,begin A,deliver,deliver,begin B,deliver B 123,deliver A 123",
    "deliver,begin A,deliver A 123,deliver B 123",
    "deliver,deliver,deliver",
  ],
  draw(state, { synod: words, reset }) {
    const { chosen, past, waiting, quorum } = state;
    const verdict = make("p", words.chosen(chosen.map((drink) => words[drink])), `verdict push ${["", "fine", "wrong"][chosen.length]}`);
    return [
      box("bar", control(words.deliverAll, "deliver", { disabled: waiting.length === 0 }), control(reset, "reset"),
        choice(words.quorum, "reset,quorum", [1, 2, 3], quorum), verdict),
      nodes(state, words),
      box("scroll messages", ...[...past, ...waiting].map((packet) => message(packet, words))),
      make("p", words.note, "note"),
    ];
  },
};
