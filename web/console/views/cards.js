// What the services' cards on the first page are made of.

import { h } from "../dom.js";
import { isAccessKeys, isRefusing, isTrashed, isUnavailable } from "../findings.js";
import { pageLink } from "./parts.js";

/** @typedef {import('./parts.js').Words} Words */

/** The names that a card has room for. */
const NAMED = 6;

/** @param {import('../models/cluster.js').Cluster["known"]} known @param {string} kind */
export function groupsOf({ assessment }, kind) {
  return assessment?.groups.filter((group) => group.kind === kind && !isAccessKeys(group) && !isTrashed(group)) ?? [];
}

/** @param {Words} words @param {import('../models/cluster.js').Group[]} groups */
export function served(words, groups, label = "") {
  if (groups.length === 0) return h("p.soft", {}, words.none);
  const running = groups.filter((group) => !isUnavailable(group) && !isRefusing(group));
  const known = running.filter(({ state }) => state !== "UNKNOWN").length;
  const tone = running.length < groups.length ? "alarm" : known < groups.length ? "warn" : "good";
  return h(`p.${tone}`, {}, label, words.served(String(known), String(groups.length)));
}

/** Links to the first items. @param {Words} words @param {string} page @param {{ name: string }[]} items */
export function named(words, page, items) {
  const rest = items.length > NAMED && words.verdict.more(items.length - NAMED);
  return h("p.names.soft", {}, items.slice(0, NAMED).map(({ name }) => pageLink(page, name)), rest);
}
