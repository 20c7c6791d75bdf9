// A table of keyspaces or buckets, with the state of each replica.
//
// Its rows come from the assessment, which needs no quorum. What only the groups themselves know is added once it is there.

import { h } from "../dom.js";
import { byUrgency, drainState, isRefusing, isUnavailable } from "../findings.js";
import { groupsOf } from "./cards.js";
import { button, problem, table } from "./parts.js";

/** @typedef {import('./parts.js').Words} Words */
/** @typedef {import('../models/cluster.js').Group} Group */
/** @typedef {import('../dom.js').Child} Child */
/** @typedef {{ leader?: string, joining: string[], leaving: string[] }} Placement */

/** Rows that are shown at a time. */
const PAGE = 100;

/**
 * @param {Words} words
 * @param {import('../models/cluster.js').Cluster} cluster
 * @param {import('../models/lists.js').List<unknown>} list
 * @param {object} columns
 * @param {string} columns.kind
 * @param {string[]} columns.heads those of the name, and of `cells`
 * @param {(group: Group) => { name: Child, cells: Child[], placement: Placement | undefined, action: Child }} columns.row
 */
export function groupsTable(words, { known }, list, { kind, heads, row }) {
  const { group: text } = words;
  const { assessment, members, activity } = known;
  if (!assessment) return h("p.soft", {}, words.loading);
  const groups = groupsOf(known, kind).toSorted(byUrgency);
  if (groups.length === 0) return h("p", {}, text.empty);
  const memberHeads = members.map(({ id, name }) => (activity.get(id)?.isDrained ? `${name} (${words.member[drainState(known, id)]})` : name));
  const rows = groups.slice(0, list.pages * PAGE).map((group) => {
    const { name, cells, placement, action } = row(group);
    const state = isRefusing(group) && !isUnavailable(group) ? text.refusing : text.states[group.state];
    const tone = isUnavailable(group) || isRefusing(group) ? "down" : group.state === "HEALTHY" ? "up" : "warn";
    const replicas = members.map((member) => replica(words, group, placement, member));
    return { key: group.name, cells: [name, h(`span.badge.${tone}`, {}, state), ...cells, ...replicas, action] };
  });
  return [
    list.error !== "" && h("div", { key: "partial" }, h("p.soft", {}, text.partial), problem(words, list.error)),
    table([heads[0] ?? "", words.member.state, ...heads.slice(1), ...memberHeads, ""], rows),
    rows.length < groups.length && button(words.more, () => void list.more()),
  ];
}

/**
 * What a member has of a group.
 *
 * @param {Words} words
 * @param {Group} group
 * @param {Placement | undefined} placement
 * @param {import('../models/cluster.js').Member} member
 */
function replica({ group: text }, group, placement, { id, state }) {
  const { leader = "", joining = [], leaving = [] } = placement ?? {};
  if (![group.current, group.absent, joining, leaving].some((ids) => ids.includes(id))) return h("span.soft", {}, "–");
  if (state === "DOWN") return h("span.badge.down", {}, text.down);
  if (joining.includes(id)) return h("span.badge.moving", {}, text.joining);
  if (leaving.includes(id)) return h("span.badge.moving", {}, text.leaving);
  if (state === "OLDER_RELEASE") return h("span.badge.warn", {}, text.states.UNKNOWN);
  if (group.absent.includes(id)) return h("span.badge.down", {}, text.stale);
  return leader === id && !isUnavailable(group) ? h("span.badge.leader", {}, text.leads) : h("span.badge", {}, text.replica);
}
