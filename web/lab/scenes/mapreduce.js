// MapReduce and lineage. The engine does not run in a browser, so this scene draws `lineage.txt`: the report that
// `quorate-compute lineage` printed after a real job lost an executor. It has no times, so the scene has phases.

import { make } from "../dom.js";
import { svg } from "../views/svg.js";
import { box, choice, control, figure } from "./parts.js";

/** @import { Scene, Texts } from "./parts.js" */

/** @typedef {{ tasks: number[], lost: number[], again: number[] }} Stage */
/** @typedef {{ report: string, map: Stage, reduce: Stage, tasks: number, again: number, phase: number, traced: string }} State */
/** @typedef {"input" | "map" | "reduce"} Layer */

const PHASES = { plan: 0, map: 1, reduce: 2, crash: 3, recovery: 4, end: 5 };

/** @type {string | undefined} */
let report;

/**
 * @param {string} text a stage's part of the report
 * @returns {Stage}
 */
function parse(text) {
  const repeated = [...text.matchAll(/computed again: ([\d, ]+) \((.*)\)/g)];
  const numbers = (/** @type {RegExpExecArray[]} */ lines) => [...new Set(lines.flatMap(([, list = ""]) => list.split(",").map(Number)))];
  return {
    tasks: [...Array(Number(/partitions: (\d+)/.exec(text)?.[1])).keys()],
    lost: numbers(repeated.filter(([, , cause]) => cause?.endsWith(" lost"))),
    again: numbers(repeated),
  };
}

/**
 * @param {string[]} acts `phase 3`, or `trace map 2`
 * @returns {Promise<State>}
 */
async function replay(acts) {
  if (!report) {
    const response = await fetch(new URL("lineage.txt", import.meta.url));
    if (!response.ok) throw new Error(`lineage.txt: ${response.status}`);
    report = await response.text();
  }
  const [map, reduce] = report.split(/^stage \d+$/m).slice(1).map(parse);
  if (!map || !reduce) throw new Error("lineage.txt does not have two stages");
  const impossible = acts.find((act) => !/^(phase [0-5]|trace( (map|reduce) \d+)?)$/.test(act));
  if (impossible) throw new Error(`"${impossible}" is impossible`);
  const last = (/** @type {string} */ verb) => acts.findLast((act) => act.startsWith(verb))?.slice(verb.length + 1) ?? "";
  return {
    report, map, reduce, phase: Number(last("phase")), traced: last("trace"),
    tasks: map.tasks.length + reduce.tasks.length, again: map.again.length + reduce.again.length,
  };
}

/**
 * @param {State} state
 * @param {Layer} layer
 * @param {number} task
 * @returns {keyof Texts["mapreduce"]["fates"]}
 */
function fate({ phase, ...stages }, layer, task) {
  if (layer === "input") return "stored";
  if (phase < PHASES[layer]) return "planned";
  if (phase < PHASES.crash) return layer === "map" ? "done" : "begun";
  if (!stages[layer].again.includes(task)) return "kept";
  if (phase >= (layer === "map" ? PHASES.recovery : PHASES.end)) return "again";
  return stages[layer].lost.includes(task) ? "lost" : "interrupted";
}

/**
 * Whether the traced task is this one, or is made from it.
 * @type {(state: State, layer: Layer, task: number) => boolean}
 */
const isTraced = ({ traced }, layer, task) =>
  traced === `${layer} ${task}` || (layer !== "reduce" && (traced.startsWith("reduce") || traced === `map ${task}`));

/**
 * The lines that lead to a stage: one to each map task, and from every map task to every reduce task.
 * @param {State} state
 * @param {"map" | "reduce"} layer
 */
function edges(state, layer) {
  const x = (/** @type {Stage} */ { tasks }, /** @type {number} */ task) => (task + 0.5) / tasks.length;
  const paths = state[layer].tasks.flatMap((task) => (layer === "map" ? [task] : state.map.tasks).map((source) => {
    const from = x(state.map, source);
    const to = x(state[layer], task);
    const look = isTraced(state, layer, task) ? "traced" : fate(state, layer, task);
    return svg("path", { class: look, d: `M${from},0C${from},.5 ${to},.5 ${to},1` });
  }));
  return box("edges", svg("svg", { viewBox: "0 0 1 1", preserveAspectRatio: "none", "aria-hidden": "true" }, ...paths));
}

/**
 * @param {State} state
 * @param {Layer} layer
 * @param {Texts["mapreduce"]} words
 */
function row(state, layer, words) {
  return box("tasks", ...state[layer === "input" ? "map" : layer].tasks.map((task) => {
    const name = `${layer} ${task}`;
    const isPressed = state.traced === name;
    const card = layer === "input" ? box("") : control("", isPressed ? "trace" : `trace ${name}`, { ariaPressed: String(isPressed) });
    card.className = `task ${fate(state, layer, task)}${isTraced(state, layer, task) ? " traced" : ""}`;
    card.append(make("b", `${words.names[layer]} ${task}`), make("small", words.fates[fate(state, layer, task)]));
    return card;
  }));
}

/** @type {Scene<State>} */
export const mapreduce = {
  page: "docs/learn/mapreduce.md",
  sources: ["compute/cluster/src/lineage.rs"],
  tour: ["", "phase 1", "trace reduce 1", "trace,phase 2", "phase 3", "trace map 2", "trace,phase 4", "phase 5", "trace reduce 0"],
  replay,
  draw(state, { mapreduce: words }) {
    const caption = (/** @type {keyof typeof words.captions} */ name) =>
      box("caption", make("b", words.captions[name][0]), make("small", words.captions[name][1]));
    const recording = Object.assign(make("a", words.report), { href: "lineage.txt" });
    const costs = box(`bar costs${state.phase < PHASES.crash ? " unknown" : ""}`,
      figure("repeated", state.again, words.withLineage), figure("", state.tasks, words.withoutLineage));
    return [
      box("bar", choice(words.phase, "phase", Object.values(PHASES), state.phase, (phase) => words.phases[phase] ?? "")),
      box("graph", caption("input"), row(state, "input", words), edges(state, "map"), caption("map"), row(state, "map", words),
        caption("shuffle"), edges(state, "reduce"), caption("reduce"), row(state, "reduce", words)),
      costs,
      box("note", words.note, " ", recording),
    ];
  },
};
