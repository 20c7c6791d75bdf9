// CAP: five machines with a network that can be cut between any two, and what each system answered to each request.

import { make } from "../dom.js";
import { box, control } from "./parts.js";

/** @import { Scene, Texts } from "./parts.js" */

/** @typedef {{ value: number, ms: number, isStale: boolean } | null} Answer */
/** @typedef {{ act: "write" | "read" | "split" | "heal", node: number, value?: number, answers: Answer[] }} Row */
/** @typedef {{ split: number, nodes: { role: keyof Texts["roles"], raft: number, mirror: number }[], history: Row[] }} State */

const holds = (/** @type {number} */ value) => `x = ${value || "∅"}`;

/**
 * @param {State} state
 * @param {Texts} texts
 */
function network({ nodes, split }, { cap: words, roles, node }) {
  /** @type {(label: string, value: number) => Element} */
  const copy = (label, value) => box("field", make("small", label), make("span", holds(value), value ? `pill hue-${value % 6}` : ""));
  return box("network", ...nodes.flatMap(({ role, raft, mirror }, at) => {
    const link = at === split
      ? control("", "heal", { className: "link cut", title: words.heal })
      : control("✂", `split ${at}`, { className: "link", title: words.cut(at) });
    const member = box(`member ${role}`, make("h3", `${node} ${at + 1}`), make("small", roles[role], "role"),
      copy("Raft", raft), copy(words.mirror, mirror),
      box("pair", control(words.write, `write ${at + 1}`), control(words.read, `read ${at + 1}`)));
    return at === 0 ? [member] : [link, member];
  }));
}

/**
 * @param {Row} row
 * @param {Texts["cap"]} words
 */
function cells({ act, node, value = 0, answers }, words) {
  if (act === "split" || act === "heal") {
    return [Object.assign(make("td", act === "heal" ? words.healed : words.split(node), "change"), { colSpan: 4 })];
  }
  const results = answers.map((answer, at) => {
    const cell = make("td", words.unavailable, "unavailable");
    // A write to Raft is the same, however it is read later.
    if (act === "write" && at === 0) cell.colSpan = 2;
    if (answer) {
      cell.className = answer.isStale ? "wrong" : "fine";
      const text = act === "write" ? words.acknowledged : holds(answer.value) + (answer.isStale ? words.stale : "");
      cell.replaceChildren(text, make("small", `(${answer.ms} ms)`));
    }
    return cell;
  });
  return [make("th", act === "write" ? words.writes(node, value) : words.reads(node)), ...results];
}

/** @type {Scene<State>} */
export const cap = {
  page: "docs/learn/cap.md",
  sources: ["platform/group/src/orderer.rs", "services/mirror/mirror/src/roles/store.rs"],
  tour: ["write 1", "read 5", "split 2", "write 5", "read 1", "", "write 1,read 5", "heal,read 1", ""],
  draw(state, texts) {
    const words = texts.cap;
    const table = make("table");
    table.createTHead().insertRow().append(make("td"), ...words.systems.map(([name, how]) => {
      const cell = make("th", name);
      cell.append(make("small", how));
      return cell;
    }));
    const body = table.createTBody();
    for (const row of state.history) body.insertRow().append(...cells(row, words));
    return [
      network(state, texts),
      box("scroll", table),
      box("bar", control(words.heal, "heal", { disabled: state.split === 0 }), control(texts.reset, "reset"), make("p", words.note, "note")),
    ];
  },
};
