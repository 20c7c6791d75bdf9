// What each member stores of the objects' blocks, and what it lacks: the figures of `quorate files status`,
// with those of erasure coding.

import { hex } from "../../api.js";
import { h } from "../../dom.js";
import { byName } from "../../models/cluster.js";
import { card, problem, size, table } from "../../views/parts.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../../api.js').Answer} Answer */

/** A clock that is off by more milliseconds than this is mentioned. */
const CLOCK_OFFSET = 60_000;

/** Disk use is reported above twice the blocks' size plus this. Pack files have tables and padding. */
const OVERHEAD = 32 * 2 ** 20;

/** The most obstacles that are listed, as on the command line. */
const MAX_OBSTACLES = 5;

/**
 * @param {Words} words
 * @param {import('../../models/cluster.js').Cluster} cluster
 */
export function repairsView(words, { known: { files, filesError } }) {
  const { repair: text } = words;
  if (!files) return filesError === "" ? h("p.soft", {}, words.loading) : problem(words, filesError);
  const named = (files.members ?? []).map((/** @type {Answer} */ member) => ({ ...member, name: member.name || hex(member.id) }));
  const rows = named.toSorted(byName).map((/** @type {Answer} */ member) => {
    const { id, name, volumes = 0, report } = member;
    const figure = (/** @type {string} */ field) => (report ? Number(report[field] ?? 0).toLocaleString(words.locale) : "–");
    const missing = figure("missing") + (isUncounted(member) ? "?" : "");
    const cells = [h("b", {}, name), volumes, figure("blocks"), report ? size(Number(report.bytes ?? 0)) : "–", missing];
    return { key: id, cells: [...cells, figure("damaged"), figure("fetched"), figure("swept"), state(text, member)] };
  });
  const silent = new Set(named.flatMap((/** @type {Answer} */ { health }) => health?.silent_buckets ?? []));
  const repairs = h(
    "section.card",
    {},
    h("h2", {}, words.repairs),
    h("p.soft", {}, text.why),
    problem(words, filesError),
    repairSummary(words, files),
    silent.size > 0 && h("p.alarm", {}, text.silent([...silent].join(", "))),
    table([words.member.name, text.volumes, text.blocks, text.size, text.missing, text.damaged, text.fetched, text.swept, text.state], rows),
  );
  return [repairs, erasureView(words, files)];
}

/** It answers, but may lack more blocks than it says. @param {Answer} member */
function isUncounted({ report, health }) {
  return Boolean(report) && !health?.counted;
}

/**
 * @param {Words} words
 * @param {Answer} files
 */
export function repairSummary({ repair: text }, { members = [], volumes = 0, moving = 0 }) {
  if (volumes === 0) return h("p.soft", {}, text.unused);
  const sum = (/** @type {(member: Answer) => unknown} */ figure) =>
    members.reduce((/** @type {number} */ all, /** @type {Answer} */ member) => all + Number(figure(member) ?? 0), 0);
  /** @type {[number, (count: number) => string][]} */
  const counts = [
    [sum(({ report, older_release: isOlder }) => !report && !isOlder), text.troubles.silent],
    [sum(({ older_release: isOlder }) => isOlder), text.troubles.older],
    [sum(({ report }) => report?.full), text.troubles.full],
    [sum(({ health }) => Boolean(health?.disk_failure)), text.troubles.unusable],
    [sum(({ report }) => report?.missing), text.troubles.missing],
    [sum(({ buckets }) => Boolean(buckets?.diverged ?? buckets?.disputed)), text.troubles.differing],
    [sum(isUncounted), text.troubles.uncounted],
    [moving, text.troubles.moving],
  ];
  const found = counts.filter(([count]) => count > 0).map(([count, say]) => say(count));
  return found.length > 0 ? h("p.warn", {}, found.join(", ")) : h("p.soft", {}, text.nothing);
}

/**
 * @param {Words["repair"]} text
 * @param {Answer} member
 */
function state({ states: text }, member) {
  const { report, health = {}, buckets = {}, joining = 0, leaving = 0 } = member;
  if (!report) return member.older_release ? h("span.badge.warn", {}, text.older) : h("span.badge.down", {}, text.silent);
  const [blocks = 0, missing = 0, scrubbed = 0] = [report.blocks, report.missing, report.scrubbed].map((count) => Number(count ?? 0));
  const offset = Number(health.clock_offset_ms ?? 0);
  const used = Number(health.used_bytes ?? 0);
  const bad = [
    buckets.diverged && text.diverged(buckets.diverged.join(", ")),
    buckets.disputed && text.disputed(buckets.disputed.join(", ")),
    health.disk_failure && text.unusable(health.disk_failure),
    health.stalled && text.stalled,
    health.unreadable && text.unreadable(Number(health.unreadable)),
    report.full && text.full,
    Math.abs(offset) > CLOCK_OFFSET && text.clock(Math.round(offset / 1000)),
  ].filter(Boolean);
  const busy = [
    used / 2 > Number(report.bytes ?? 0) + OVERHEAD && text.takes(size(used)),
    isUncounted(member) && text.uncounted,
    joining > 0 && text.joining(joining),
    missing > 0 && text.fetching(Math.floor((blocks * 100) / (blocks + missing))),
    leaving > 0 && text.leaving(leaving),
    report.scrubbing && text.scrubbing(scrubbed, Math.max(blocks, scrubbed)),
  ].filter(Boolean);
  if (bad.length + busy.length === 0) return h("span.badge.up", {}, text.ok);
  return h(bad.length > 0 ? "span.alarm" : "span.warn", {}, [...bad, ...busy].join("; "));
}

/**
 * Why members do not convert what is due. Those with the same obstacle share a line.
 *
 * @param {Words["erasure"]} text
 * @param {Answer} erasure
 * @returns {string[]}
 */
function obstacles(text, { misfit, members = [] }) {
  if (misfit) return [misfit];
  /** @type {Map<string, string[]>} */
  const names = new Map();
  for (const { id, name, obstacle } of members) {
    if (obstacle) names.set(obstacle, [...(names.get(obstacle) ?? []), name || hex(id)]);
  }
  return [...names].slice(0, MAX_OBSTACLES).map(([why, at]) => text.at(why, at.toSorted().join(", ")));
}

/**
 * The counters never fall, so the advice ends once a deep scrub has replaced a fragment.
 *
 * @param {Answer} erasure
 */
function needsDeepScrub({ members = [] }) {
  const hasCounted = (/** @type {string} */ field) =>
    members.some((/** @type {Answer} */ member) => Number(member[field] ?? 0) > 0);
  return hasCounted("mismatches") && !hasCounted("replaced");
}

/** Some data has a code, or is to get one. @param {Answer} erasure */
function isInUse(erasure) {
  return Boolean(erasure?.code || erasure?.earlier_codes?.length);
}

/**
 * The figures of `quorate files erasure`.
 *
 * @param {Words} words
 * @param {Answer} files
 */
function erasureView({ erasure: text }, { erasure, members = [] }) {
  if (!erasure) return null;
  const { code, earlier_codes: earlier = [], members: answering = [] } = erasure;
  /** @type {(name: string, value: string, tone?: string) => import('../../dom.js').Child} */
  const fact = (name, value, tone = "") => h("div", {}, h("dt", {}, name), h(`dd${tone}`, {}, value));
  const bytes = (/** @type {string} */ name) => Number(erasure[`${name}_bytes`] ?? 0);
  const silent = members.length - answering.length;
  const figures = isInUse(erasure) && [
    fact(text.coded, size(bytes("coded"))),
    fact(text.waiting, size(bytes("waiting"))),
    fact(text.degraded, size(bytes("degraded")), bytes("degraded") > 0 ? ".warn" : ""),
    fact(text.rate, text.perSecond(size(bytes("rate")))),
  ];
  return card(
    text.title,
    h("dl.facts", {}, fact(text.code, code || text.off), figures),
    figures && h("p.soft", {}, text.why),
    figures && silent > 0 && h("p.warn", {}, text.silent(silent)),
    earlier.length > 0 && h("p", {}, text.converting(earlier)),
    obstacles(text, erasure).map((why) => h("p.problem", {}, text.heldUp(why))),
    needsDeepScrub(erasure) && h("p.problem", {}, text.mismatch, h("code", {}, "quorate files scrub --deep")),
  );
}

/**
 * One line for the first page.
 *
 * @param {Words} words
 * @param {Answer} files
 */
export function erasureSummary({ erasure: text }, { erasure }) {
  if (!isInUse(erasure)) return null;
  const degraded = Number(erasure.degraded_bytes ?? 0);
  const troubles = [
    degraded > 0 && text.troubles.degraded(size(degraded)),
    obstacles(text, erasure).length > 0 && text.troubles.heldUp,
    needsDeepScrub(erasure) && text.troubles.mismatch,
  ].filter(Boolean);
  const summary = [text.summary(erasure.code || text.off), ...troubles].join(", ");
  return h(troubles.length > 0 ? "p.warn" : "p.soft", {}, summary);
}

/**
 * @param {import('../../services.js').Context} context
 * @returns {import('../../services.js').Page<import('../text.js').Words>}
 */
export function repairsPage({ cluster }) {
  return { view: (words) => repairsView(words, cluster) };
}
