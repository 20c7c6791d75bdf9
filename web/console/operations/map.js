// The map of the cluster: a tile for each member, grouped by zone, and the moves between them.

import { hex } from "../api.js";
import { h } from "../dom.js";
import { drainState, isNearlyFull, percent } from "../findings.js";
import { toShare } from "../models/placement.js";
import { card, size, table } from "../views/parts.js";

/** @typedef {import('./text.js').Words} Words */
/** @typedef {import('../models/cluster.js').Cluster["known"]} Known */
/** @typedef {import('../models/cluster.js').Member} Member */

/** With more members than this, the tiles are small. */
const FEW_MEMBERS = 15;

/** The number of moves that are listed. The largest come first. */
const LISTED_MOVES = 20;

/**
 * @param {import('../services.js').Context} context
 * @returns {import('../services.js').Page<Words>}
 */
export function mapPage({ cluster }) {
  return { view: (words) => (cluster.known.assessment ? mapView(words, cluster.known) : h("p.soft", {}, words.loading)) };
}

/** @param {Words} words @param {Known} known */
function mapView(words, known) {
  const { members, placement: { zones, shares } } = known;
  const rest = members.map(({ id }) => id).filter((id) => !zones.some((zone) => zone.members.includes(id)));
  const all = rest.length > 0 ? [...zones, { name: "", members: rest, isNeeded: false }] : zones;
  const busiest = Math.max(1, ...Array.from(shares.values(), ({ cores }) => cores ?? 0));
  const drawn = all.map((zone) => {
    const own = members.filter(({ id }) => zone.members.includes(id));
    const title = zone.name === "" ? words.placement.noZone : words.member.zone(zone.name);
    const up = own.filter(({ state }) => state !== "DOWN").length;
    const needed = zone.isNeeded && h("span.badge.warn", {}, words.placement.needed);
    return h(
      "section.zone",
      { key: zone.name, "aria-label": title },
      h("div.bar", {}, h("h3", {}, title), h("small.soft", {}, words.member.summary(up, own.length)), needed),
      h("ul", {}, own.map((member) => tile(words, known, member, busiest))),
    );
  });
  const map = h("div.map", { class: members.length > FEW_MEMBERS ? "dense" : "" }, drawn);
  return [card(words.map, map, h("p.soft", {}, words.placement.why)), card(words.placement.moves, movesView(words, known))];
}

/** @param {Words} words @param {Known} known @param {Member} member @param {number} busiest in cores */
function tile(words, known, member, busiest) {
  const { id, name, state, disks, dropout } = member;
  const { placement: text } = words;
  const { isObserver, replicas, volumes, leaders, bytes, cores } = known.placement.shares.get(id) ?? toShare({});
  const isLearner = known.activity.get(id)?.isLearner;
  const voter = id === known.leader ? words.member.leader : text.voter;
  const role = isLearner || isObserver ? h("span.soft", {}, isLearner ? words.member.learner : text.observer) : h("b.voter", {}, voter);
  const [fullest] = disks.toSorted((a, b) => percent(b) - percent(a));
  const figures = [
    [words.member.replicas, replicas],
    [text.leaders, state === "UP" ? leaders : "–"],
    [text.volumes, volumes],
    [text.data, bytes === null ? "–" : size(bytes)],
  ];
  return h(
    "li.tile",
    { key: id, "aria-label": name, class: state === "DOWN" || dropout ? "failed" : "" },
    h("p.title", {}, h("b", {}, name), role),
    fullest && gauge(words.member.disk, percent(fullest), 100, isNearlyFull(fullest)),
    cores !== null && gauge(text.cpu, Math.round(cores * 100), busiest * 100, false),
    h("dl", {}, figures.map(([term, value]) => h("div", {}, h("dt", {}, term), h("dd", {}, value)))),
    h("p.notes", {}, notes(words, known, member)),
  );
}

/** @param {string} label @param {number} value in percent @param {number} max @param {boolean} isAlarming */
function gauge(label, value, max, isAlarming) {
  const bar = h("progress", { max, value, "aria-hidden": "true" });
  return h("p.gauge", { class: isAlarming ? "alarm" : "" }, h("span.soft", {}, label), bar, `${value} %`);
}

/** @param {Words} words @param {Known} known @param {Member} member */
function notes({ member: text, placement }, known, { id, state, dropout }) {
  const { moves, shares } = known.placement;
  const coming = moves.filter(({ joining }) => joining.includes(id)).length;
  const going = moves.filter(({ leaving }) => leaving.includes(id)).length;
  const toDrain = shares.get(id)?.toDrain ?? 0;
  return [
    state !== "UP" && h("b", { class: state === "DOWN" ? "alarm" : "warn" }, text.states[state]),
    Boolean(dropout) && h("b.alarm", {}, placement.droppedOut),
    known.activity.get(id)?.isDrained && h("b.warn", {}, text[drainState(known, id)]),
    toDrain > 0 && h("span.warn", {}, placement.left(size(toDrain))),
    coming > 0 && h("b.good", {}, `↓${coming}`),
    going > 0 && h("b.warn", {}, `↑${going}`),
  ];
}

/** @param {Words} words @param {Known} known */
function movesView({ placement: text }, { members, placement: { moves, stalled } }) {
  const warning = stalled > 0 && h("p.warn", {}, text.stalled(stalled));
  if (moves.length === 0) return warning || h("p.soft", {}, text.still);
  const nameOf = (/** @type {string} */ id) => members.find((member) => member.id === id)?.name ?? hex(id);
  const names = (/** @type {string[]} */ ids) => ids.map(nameOf).join(", ") || "–";
  const copied = (/** @type {{ done: number, total: number }} */ { done, total }) =>
    total > 0 && [h("progress", { max: total, value: done, "aria-hidden": "true" }), text.share(size(done), size(total))];
  const sum = (/** @type {"done" | "total"} */ field) => moves.reduce((bytes, move) => bytes + move[field], 0);
  const rows = moves.toSorted((a, b) => b.total - a.total).slice(0, LISTED_MOVES).map((move) => ({
    key: move.name,
    cells: [move.name, names(move.leaving), names(move.joining), copied(move) || "–"],
  }));
  return [
    warning,
    moves.length > 1 && h("p", {}, copied({ done: sum("done"), total: sum("total") })),
    table(text.heads, rows),
    moves.length > rows.length && h("p.soft", {}, text.more(moves.length - rows.length)),
  ];
}
