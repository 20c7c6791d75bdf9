// The cluster on one screen: a table of the members, their last minutes, and each service.

import { hex } from "../api.js";
import { h } from "../dom.js";
import { drainState, isAccessKeys, isNearlyFull, isUnavailable, percent } from "../findings.js";
import { rates, syncTimes, values } from "../models/history.js";
import { outcome, rowButton } from "./form.js";
import { memoryView } from "./memory.js";
import { short, size, table } from "./parts.js";
import { plot } from "./plot.js";
import { repairSummary } from "./repairs.js";

/** @typedef {import('./parts.js').Words} Words */
/** @typedef {import('../models/cluster.js').Cluster} Cluster */
/** @typedef {import('../models/cluster.js').Member} Member */
/** @typedef {import('../models/cluster.js').Group} Group */
/** @typedef {import('../models/history.js').History} History */
/** @typedef {import('../models/action.js').Action} Action */

/** The colours of `base.css`. */
const HUES = 6;

/**
 * @param {Words} words
 * @param {Cluster} cluster
 * @param {Action} drain
 */
export function clusterView(words, cluster, drain) {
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
        h("span.soft", {}, text.summary(up, members.length)),
        level > 0 && h("span.soft.push", {}, text.level(level, isHeld)),
      ),
      table(heads, rows),
      outcome(words, drain),
      !assessment && h("p.soft", {}, cluster.isKeyspacePort ? words.space.only : text.needsRoot),
    ),
    assessment && charts(words, cluster),
    assessment && h("div.services", { key: "services" }, services(words, cluster, assessment.groups), memoryView(words, members)),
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
      h(`span.badge.${{ UP: "up", DOWN: "down", OLDER_RELEASE: "warn" }[state]}`, {}, text.states[state]),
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

/**
 * @param {Words} words
 * @param {Cluster} cluster
 */
function charts({ chart: text }, { known: { members, activity } }) {
  /** @type {[string, (history: History) => import('../models/history.js').Point[], (value: number) => string, boolean][]} */
  const all = [
    [text.writes, (history) => rates(history, "key_writes_total"), short, false],
    [text.reads, (history) => rates(history, "key_reads_total"), short, true],
    [text.s3, (history) => rates(history, "s3_requests_total"), short, true],
    [text.sync, syncTimes, (value) => `${short(value)} ms`, false],
    [text.cpu, (history) => rates(history, "cpu_ms_total"), (value) => `${short(value / 10)} %`, false],
    [text.memory, (history) => values(history, "resident_bytes"), size, false],
  ];
  const histories = members.map(({ id }) => activity.get(id)?.history ?? { ages: [], series: new Map() });
  const span = Math.max(60_000, ...histories.map(({ ages }) => ages[0] ?? 0));
  const draw = (/** @type {typeof all[number]} */ [title, points, write, isSum]) => {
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

/**
 * @param {Words} words
 * @param {Cluster} cluster
 * @param {Group[]} groups
 */
function services(words, { known: { bytes, quota, files } }, groups) {
  const { service: text } = words;
  const of = (/** @type {string} */ kind) => groups.filter((group) => group.kind === kind && !isAccessKeys(group));
  const served = (/** @type {Group[]} */ own) => {
    const stopped = own.filter(isUnavailable).length;
    const known = own.filter(({ state }) => state === "HEALTHY" || state === "UNDER_REPLICATED").length;
    if (own.length === 0) return h("p.soft", {}, words.none);
    return h(stopped > 0 ? "p.alarm" : known < own.length ? "p.warn" : "p.good", {}, text.served(known, own.length));
  };
  const card = (/** @type {string} */ view, /** @type {string} */ title, /** @type {import('../dom.js').Child[]} */ ...lines) =>
    h("section.card", { "aria-label": title }, h("h2", {}, h("a", { href: `#${view}` }, title)), lines);
  const keys = groups.find(isAccessKeys);
  const keysLine = keys && h(isUnavailable(keys) ? "p.alarm" : "p.soft", {}, text.keys(words.group.states[keys.state]));
  return [
    card("keyspaces", words.keyspaces, served(of("keyspace")), h("p.soft", {}, text.data(size(bytes), quota > 0 ? size(quota) : ""))),
    card("buckets", words.buckets, served(of("bucket")), keysLine),
    card("repairs", text.volumes, served(of("volume")), files && repairSummary(words, files)),
  ];
}
