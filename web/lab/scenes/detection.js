// Failure detection: two runs with one timeout, each as a lane for every node and a lane of committed writes.

import { make } from "../dom.js";
import { svg } from "../views/svg.js";
import { box, choice, figure, legend, place } from "./parts.js";

/** @import { Scene, Texts } from "./parts.js" */

/** @typedef {{ roles: (keyof Texts["roles"])[], timers: number[] }} Lane one sample for each tick */
/** @typedef {{ lanes: Lane[], suspicions: number, commits: number[], outage: { from: number, ms: number } }} Run */
/** @typedef {Record<"timeout" | "delay" | "tick" | "fault" | "slowUntil" | "end", number> & { crash: Run, slow: Run }} State */

/**
 * @param {State} state
 * @param {"crash" | "slow"} name
 * @param {Texts} texts
 */
function run(state, name, { detection: words, roles: roleWords, node }) {
  const { tick, fault, slowUntil, end } = state;
  const { lanes, suspicions, commits, outage } = state[name];
  /** @type {(className: string, from: number, to: number, text: string) => Element} */
  const band = (className, from, to, text) => place(box(`band ${className}`, text), { from: from / end, span: (to - from) / end });
  const plot = (/** @type {string} */ d) =>
    svg("svg", { viewBox: `0 0 ${end} 100`, preserveAspectRatio: "none", "aria-hidden": "true" }, svg("path", { d }));
  const rows = lanes.flatMap(({ roles, timers }, at) => {
    const changes = [...roles.entries()].filter(([sample, role]) => role !== roles[sample - 1]);
    const bands = changes.map(([from, role], index) => {
      const to = changes[index + 1]?.[0] ?? roles.length;
      const isLabelled = (role === "leader" || role === "down") && to - from > roles.length / 8;
      return band(role, from * tick, to * tick, isLabelled ? roleWords[role] : "");
    });
    const timer = plot(`M${timers.map((percent, sample) => `${sample * tick},${100 - percent}`).join(" ")}`);
    return [make("span", `${node} ${at + 1}`), box("lane", ...bands, timer)];
  });
  const writes = box("lane commits", band("wrong", outage.from, outage.from + outage.ms, ""), plot(commits.map((ms) => `M${ms},15V85`).join("")));
  const cause = name === "crash" ? band("", fault, end, words.crashes) : band("period", fault, slowUntil, words.takes(state.delay));
  const seconds = Array.from({ length: end / 1000 }, (_, second) => make("span", `${second} s`));
  return box(`run ${name}`,
    box("bar", make("h3", words[name]),
      figure(`suspicions push${name === "slow" && suspicions > 0 ? " alarm" : ""}`, suspicions, words.suspicions[name]),
      figure("outage", `${outage.ms} ms`, words.outage)),
    box("lanes", box("lane cause", cause), ...rows, make("span", words.commits), writes, box("axis", ...seconds)));
}

/** @type {Scene<State>} */
export const detection = {
  page: "docs/learn/failure-detection.md",
  sources: ["protocols/raft/src/election.rs"],
  tour: ["delay 10", "", "timeout 200", "delay 400", "", "timeout 3000", "timeout 1000", "delay 1500", "delay 400"],
  draw(state, texts) {
    const words = texts.detection;
    return [
      box("bar", choice(words.timeout, "timeout", [200, 500, 1000, 2000, 3000], state.timeout),
        choice(words.delay, "delay", [10, 150, 400, 800, 1500], state.delay)),
      run(state, "crash", texts),
      run(state, "slow", texts),
      box("bar", legend(texts.roles), make("p", words.note, "note")),
    ];
  },
};
