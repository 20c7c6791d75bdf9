// The groups that hold most of each member's memory, and its budgets.

import { h } from "../dom.js";
import { size, table } from "./parts.js";

/** @typedef {import('../models/cluster.js').Usage} Usage */

/**
 * @param {import('./parts.js').Words} words
 * @param {import('../models/cluster.js').Member[]} members
 */
export function memoryView({ memory: text }, members) {
  const all = members.flatMap(({ memory = [] }) => memory);
  if (all.length === 0) return null;
  const groups = all.filter((usage) => !hasLimit(usage)).toSorted((one, other) => Number(other.used_bytes) - Number(one.used_bytes));
  const names = new Set([...groups, ...all.filter(hasLimit)].map(({ name }) => name));
  const rows = Array.from(names, (name) => ({
    key: name,
    cells: [name, ...members.map(({ memory = [] }) => describe(memory.find((usage) => usage.name === name)))],
  }));
  const heads = [text.holder, ...members.map(({ name }) => name)];
  return h("details.card.memory", { key: "memory" }, h("summary", {}, text.title), table(heads, rows));
}

/** @param {Usage} usage */
function hasLimit({ limit_bytes: limit = "0" }) {
  return Number(limit) > 0;
}

/** @param {Usage | undefined} usage */
function describe(usage) {
  if (!usage) return "–";
  const used = Number(usage.used_bytes ?? 0);
  if (!hasLimit(usage)) return size(used);
  const write = usage.name.endsWith("_bytes") ? size : String;
  return `${write(used)} / ${write(Number(usage.limit_bytes))}`;
}
