// The first lines of the page: what cannot be served, and why.

import { h } from "../dom.js";
import { isAccessKeys, isDefault, isNearlyFull, isPerhapsLost, isUnavailable, percent, troubles } from "../findings.js";
import { problem } from "./parts.js";

/** @typedef {import('./parts.js').Words} Words */
/** @typedef {import('../models/cluster.js').Cluster["known"]} Known */
/** @typedef {{ tone: "alarm" | "warn" | "good" | "soft", text: string }} Line */

/** Groups that a sentence names. */
const NAMED = 12;

/**
 * @param {Words} words
 * @param {Known} known
 * @param {boolean} isWhole otherwise only what is unavailable is shown
 */
export function verdictView(words, known, isWhole) {
  if (known.error !== "") {
    return h("section.verdict.alarm", { key: "verdict" }, problem(words, known.error), h("p", {}, words.outdated));
  }
  const lines = findings(words, known).filter(({ tone }) => isWhole || tone === "alarm");
  const [first] = lines;
  if (!first) return null;
  const urgent = lines.filter((line) => line === first || line.tone === "alarm");
  const rest = lines.filter((line) => !urgent.includes(line));
  return h(
    `section.verdict.${first.tone}`,
    { key: "verdict", role: "status", "aria-label": words.verdict.title },
    urgent.map(({ text }) => h("p.first", {}, text)),
    rest.length > 0 && h("p", {}, rest.map(({ tone, text }) => [h(`span.${tone}`, {}, text), " "])),
  );
}

/**
 * @param {Words} words
 * @param {Known} known
 * @returns {Line[]}
 */
export function findings({ verdict: text }, known) {
  const { assessment, summary, members, activity, open, isMinority } = known;
  if (!assessment && !summary) return [];
  /** @type {Line[]} */
  const lines = assessment ? ofGroups(text, assessment.groups, members) : ofSummary(text, summary);
  const down = members.filter(({ state }) => state === "DOWN").map(({ name }) => name);
  if (assessment && isMinority) lines.unshift({ tone: "alarm", text: text.minority });
  if (down.length > 0) lines.push({ tone: "warn", text: (isMinority ? text.unreached : text.down)(down.join(", ")) });
  const alarms = new Set([...activity.values()].flatMap((member) => member.alarms));
  // With an alarm the default keyspace has a quorum, and yet refuses requests.
  if (alarms.size > 0) lines.push({ tone: "alarm", text: text.alarms([...alarms].join(", ")) });
  const full = members.flatMap(({ name, disks }) => disks.filter(isNearlyFull).map((disk) => `${name} (${percent(disk)} %)`));
  if (full.length > 0) lines.push({ tone: "warn", text: text.full(full.join(", ")) });
  if (assessment) lines.push(...ofFaults(text, assessment.groups, known), ...consequences(text, assessment.groups, known));
  if (assessment && open.length > 0) {
    lines.push({ tone: "warn", text: text.open(list(text, open.map((name) => ({ kind: "keyspace", name })), 3)) });
  }
  if (assessment) for (const warning of known.warnings) lines.push({ tone: "warn", text: warning });
  if (assessment && assessment.tolerance >= 0) {
    const { tolerance, defaultTolerance, replicas } = assessment;
    // More than five replicas are never advised, however large the cluster is.
    const advised = Math.min(defaultTolerance, 2);
    const needed = 2 * advised + 1;
    lines.push({ tone: "soft", text: text.survives(tolerance) });
    if (advised > tolerance && replicas < needed) lines.push({ tone: "soft", text: text.safer(advised, needed) });
  }
  const urgent = lines.filter(({ tone }) => tone === "alarm");
  return urgent.length > 0 ? [...urgent, ...lines.filter(({ tone }) => tone === "warn" || tone === "soft")] : lines;
}

/**
 * @param {Words["verdict"]} text
 * @param {import('../models/cluster.js').Group[]} groups
 * @param {import('../models/cluster.js').Member[]} members
 */
function ofGroups(text, groups, members) {
  /** @type {Line[]} */
  const lines = troubles(groups, members).map(({ state, groups: own, absent }) => {
    const names = absent.map(({ name }) => name).join(", ");
    const isRed = isUnavailable({ state });
    const why = isRed && names !== "" ? ` ${text.absent(names)}` : "";
    return { tone: isRed ? "alarm" : "warn", text: text.states[state](list(text, own, isRed ? NAMED : 3)) + why };
  });
  const isServed = groups.every((group) => !isUnavailable(group) && group.state !== "UNKNOWN");
  if (isServed) lines.unshift({ tone: "good", text: text.served });
  return lines;
}

/** The causes that concern one member, while the others may serve the group. */
const AT_ONE_MEMBER = new Set(["replica-failed", "short-of-memory", "withdrawn", "large-index"]);

/**
 * Refusals, broken links, and members that have dropped out.
 *
 * @param {Words["verdict"]} text
 * @param {import('../models/cluster.js').Group[]} groups
 * @param {Known} known
 */
function ofFaults(text, groups, { members, links }) {
  const names = (/** @type {string[]} */ ids) => members.filter(({ id }) => ids.includes(id)).map(({ name }) => name).join(", ");
  // The alarms of the default keyspace have a line of their own.
  const refusals = groups
    .flatMap((group) => (group.refusals ?? []).map((refusal) => ({ group, ...refusal })))
    .filter(({ group, cause }) => !isDefault(group) || AT_ONE_MEMBER.has(cause));
  /** @type {Line[]} */
  const lines = [...new Set(refusals.map(({ cause }) => cause))].map((cause) => {
    const own = refusals.filter((refusal) => refusal.cause === cause);
    const at = names(own.flatMap((refusal) => refusal.members ?? []));
    const why = (text.causes[cause] ?? cause) + (at === "" ? "" : ` (${at})`);
    const say = AT_ONE_MEMBER.has(cause) ? text.impaired : text.refusing;
    return { tone: own[0]?.failure ? "alarm" : "warn", text: say(list(text, own.map(({ group }) => group), NAMED), why) };
  });
  for (const ends of links.slice(0, NAMED)) lines.push({ tone: "warn", text: text.link(names(ends)) });
  for (const { name, dropout } of members) {
    if (dropout) lines.push({ tone: "warn", text: text.dropout(name, text.causes[dropout] ?? dropout) });
  }
  return lines;
}

/**
 * What else the unavailable groups stop, and the remedy.
 *
 * @param {Words["verdict"]} text
 * @param {import('../models/cluster.js').Group[]} groups
 * @param {Known} known
 * @returns {Line[]}
 */
function consequences(text, groups, { members, links, isMinority }) {
  const stopped = groups.filter(isUnavailable);
  const effects = [stopped.some(isDefault) && text.noDefault, stopped.some(isAccessKeys) && text.noS3].filter(Boolean);
  const lost = stopped.filter((group) => isPerhapsLost(group, members, links));
  if (lost.length > 0) effects.push(isMinority || lost.some(isDefault) ? text.recoverDefault : text.recover);
  return effects.length > 0 ? [{ tone: "alarm", text: effects.join(" ") }] : [];
}

/**
 * Volumes and shards are only counted, since their names mean nothing to users.
 *
 * @param {Words["verdict"]} text
 * @param {{ kind: string, name: string }[]} groups
 * @param {number} most
 */
function list(text, groups, most) {
  const named = groups.filter(({ kind }) => kind !== "volume" && kind !== "shard");
  const shards = groups.filter(({ kind, name }) => kind === "shard" && name !== ".catalog").length;
  const volumes = groups.filter(({ kind }) => kind === "volume").length;
  const parts = named.slice(0, most).map((group) => (isAccessKeys(group) ? text.accessKeys : text.group(group.kind, group.name)));
  if (named.length > most) parts.push(text.more(named.length - most));
  if (groups.some(({ kind, name }) => kind === "shard" && name === ".catalog")) parts.push(text.catalog);
  if (shards > 0) parts.push(text.shards(shards));
  if (volumes > 0) parts.push(text.volumes(volumes));
  return parts.join(", ");
}

/**
 * @param {Words["verdict"]} text
 * @param {Known["summary"]} summary
 * @returns {Line[]}
 */
function ofSummary(text, summary) {
  const { hasLeader = false, counts = null, refusing = 0 } = summary ?? {};
  const sum = (/** @type {RegExp} */ states) =>
    Object.entries(counts ?? {}).reduce((all, [state, count]) => (states.test(state) ? all + count : all), 0);
  const stopped = sum(/^no/u);
  const unknown = sum(/^unknown/u);
  /** @type {Line[]} */
  const lines = [];
  if (!hasLeader) lines.push({ tone: "alarm", text: text.noLeader });
  if (stopped > 0) lines.push({ tone: "alarm", text: text.stopped(stopped) });
  if (refusing > 0) lines.push({ tone: "alarm", text: text.refusingCount(refusing) });
  if (unknown > 0) lines.push({ tone: "warn", text: text.unknown(unknown) });
  return lines.length > 0 ? lines : [{ tone: "good", text: counts ? text.served : text.hasLeader }];
}
