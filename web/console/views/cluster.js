// The cluster on one screen: a table of the members, their last minutes, and each service.

import { hex } from "../api.js";
import { h } from "../dom.js";
import { drainState, isNearlyFull, percent } from "../findings.js";
import { createActions } from "../models/action.js";
import { rates, syncTimes, values } from "../models/history.js";
import { List } from "../models/lists.js";
import { outcome, rowButton } from "./form.js";
import { memoryView } from "./memory.js";
import { short, size, table } from "./parts.js";
import { plot } from "./plot.js";

/** @typedef {import('./parts.js').Words} Words */
/** @typedef {import('../models/cluster.js').Cluster} Cluster */
/** @typedef {import('../models/cluster.js').Member} Member */
/** @typedef {import('../main.js').Console} Console */
/** @typedef {Map<import('../services.js').Card<any>, unknown>} Answers */
/** @typedef {import('../models/history.js').History} History */
/** @typedef {import('../models/action.js').Action} Action */

/** The colours of `base.css`. */
const HUES = 6;

/** @param {import('../services.js').Context} context */
export function clusterPage({ api, cluster, console, changed }) {
  const actions = createActions(changed, "drain");
  const list = new List(async () => {
    /** @type {Answers} */
    const answers = new Map();
    if (!cluster.mayAssess) return answers;
    // One at a time: without a quorum these requests wait, and the assessment needs a free connection.
    for (const card of console.services.flatMap((service) => service.cards ?? [])) {
      answers.set(card, await card.read?.(api).catch(() => undefined));
    }
    return answers;
  }, changed);
  return { actions, list: () => list, view: () => clusterView(console, actions.drain, list.content) };
}

/**
 * @param {Console} console
 * @param {Action} drain
 * @param {Answers | null} answers
 */
function clusterView(console, drain, answers) {
  const { words, cluster } = console;
  const { member: text } = words;
  const { members, assessment, level, isHeld, error } = cluster.known;
  if (members.length === 0) return error === "" && h("p.soft", {}, words.loading);
  const up = members.filter(({ state }) => state !== "DOWN").length;
  const heads = [text.name, text.state, text.role];
  if (assessment) heads.push(text.disk, text.blocks, text.replicas, text.lag, text.alarms, text.release, "");
  const rows = members.map((member, at) => ({
    key: member.id,
    cells: [...identity(words, cluster, member, at), ...(assessment ? details(words, cluster, member, drain) : [])],
  }));
  return [
    h(
      "section.card.members",
      { key: "members", "aria-label": words.members },
      h(
        "div.bar",
        {},
        h("h2", {}, words.members),
        members.every(({ state }) => state !== "UNKNOWN") && h("span.soft", {}, text.summary(up, members.length)),
        level > 0 && h("span.soft.push", {}, text.level(level, isHeld)),
      ),
      table(heads, rows),
      outcome(words, drain),
      !assessment && h("p.soft", {}, cluster.isKeyspacePort ? words.onlyKeyspace : text.needsRoot),
    ),
    assessment && charts(console),
    assessment && h("div.services", { key: "services" }, cards(console, answers)),
    assessment && memoryView(words, members),
  ];
}

/**
 * @param {Words} words
 * @param {Cluster} cluster
 * @param {Member} member
 * @param {number} at
 */
function identity({ member: text }, { known }, { id, name, state }, at) {
  const { isLearner = false, isDrained = false, zone = "" } = known.activity.get(id) ?? {};
  const notes = [zone !== "" && text.zone(zone), id === known.own && text.this].filter(Boolean);
  const role = id === known.leader ? h("span.badge.leader", {}, text.leader) : isLearner ? text.learner : text.follower;
  return [
    [h(`b.dot.hue-${at % HUES}`, { title: hex(id) }, name), notes.length > 0 && h("small.soft", {}, ` ${notes.join(", ")}`)],
    [
      h(`span.badge.${{ UP: "up", DOWN: "down", OLDER_RELEASE: "warn", UNKNOWN: "soft" }[state]}`, {}, text.states[state]),
      isDrained && [" ", h("span.badge.warn", {}, text[drainState(known, id)])],
    ],
    state === "DOWN" ? "–" : role,
  ];
}

/**
 * @param {Words} words
 * @param {Cluster} cluster
 * @param {Member} member
 * @param {Action} drain
 */
function details({ member: text }, cluster, { id, name, disks }, drain) {
  const { activity, assessment, files } = cluster.known;
  const own = activity.get(id);
  const report = files?.members?.find((/** @type {{ id: string }} */ member) => member.id === id)?.report;
  const newest = Math.max(...Array.from(activity.values(), ({ applied }) => applied));
  const disk = (/** @type {import('../models/cluster.js').Disk} */ space) =>
    h(
      "div.disk",
      { class: isNearlyFull(space) ? "alarm" : "" },
      h("progress", { max: 100, value: percent(space), "aria-hidden": "true" }),
      text.space(size(space.used), size(space.free)),
    );
  const change = own?.isDrained
    ? rowButton(text.undrain, name, () => void drain.run(() => cluster.drain(id, false)))
    : rowButton(text.drain, name, () => drain.ask(text.sureDrain(name), text.drain, () => cluster.drain(id, true)));
  return [
    disks.length > 0 ? disks.map(disk) : "–",
    report ? size(Number(report.bytes ?? 0)) : "–",
    assessment?.groups.filter(({ current, absent }) => current.includes(id) || absent.includes(id)).length,
    own?.release ? newest - own.applied : "–",
    own && own.alarms.length > 0 ? own.alarms.map((alarm) => h("span.badge.down", {}, alarm)) : "–",
    own && own.maxLevel > 0 ? text.upTo(own.release, own.maxLevel) : "–",
    own && !own.isLearner && change,
  ];
}

/** @param {Console} console */
function charts(console) {
  const { words: { chart: text }, cluster: { known: { members, activity } } } = console;
  /** @typedef {[string, (history: History) => import('../models/history.js').Point[], (value: number) => string, boolean]} Chart */
  /** @type {Chart[]} */
  const all = [
    ...console.services.flatMap((service) =>
      (service.charts ?? []).map(({ title, series, isHighest }) =>
        /** @type {Chart} */ ([console.wordsOf(service)[title], (history) => rates(history, series), short, !isHighest]))),
    [text.sync, syncTimes, (value) => `${short(value)} ms`, false],
    [text.cpu, (history) => rates(history, "cpu_ms_total"), (value) => `${short(value / 10)} %`, false],
    [text.memory, (history) => values(history, "resident_bytes"), size, false],
  ];
  const histories = members.map(({ id }) => activity.get(id)?.history ?? { ages: [], series: new Map() });
  const span = Math.max(60_000, ...histories.map(({ ages }) => ages[0] ?? 0));
  const draw = (/** @type {Chart} */ [title, points, write, isSum]) => {
    const lines = histories.map((history, at) => ({ hue: at % HUES, points: points(history) }));
    const newest = lines.flatMap((line) => line.points.at(-1)?.value ?? []);
    const figure = isSum ? newest.reduce((sum, value) => sum + value, 0) : Math.max(...newest);
    return plot(title, lines, span, newest.length > 0 ? write(figure) : "–", isSum ? text.sum : text.highest);
  };
  return h(
    "section.card.charts",
    { key: "charts", "aria-label": text.last(Math.round(span / 60_000)) },
    h("h2", {}, text.last(Math.round(span / 60_000))),
    h("div.plots", {}, all.map(draw)),
  );
}

/** @param {Console} console @param {Answers | null} answers */
function cards(console, answers) {
  return console.services.map((service) => {
    const words = console.wordsOf(service);
    return service.cards?.map((card) => {
      const title = words[card.title];
      const head = h("h2", {}, card.page ? h("a", { href: `#${card.page}` }, title) : title);
      return h("section.card", { "aria-label": title }, head, card.view(words, console.cluster.known, answers?.get(card)));
    });
  });
}
