// Leases with their keys.

import { hex } from "../../api.js";
import { h } from "../../dom.js";
import { List } from "../../models/lists.js";
import { button, keyLink, loaded, table } from "../../views/parts.js";
import { readLeases } from "../models/lists.js";

/** @typedef {import('../text.js').Words} Words */

/** Keys of a lease that are shown. */
const KEYS = 20;

/**
 * @param {Words} words
 * @param {List<Awaited<ReturnType<typeof readLeases>>>} list
 */
function leasesView(words, list) {
  const { lease: text } = words;
  return h(
    "section.card",
    {},
    h("h2", {}, text.title),
    h("p.soft", {}, text.why),
    loaded(words, list, ({ leases, count }) => {
      if (count === 0) return h("p", {}, text.empty);
      const rows = leases.map(({ id, seconds, granted, keys }) => ({
        key: id,
        cells: [hex(id), text.seconds(seconds, granted), keysOf(words, keys)],
      }));
      return [table([text.id, text.left, text.keys], rows), leases.length < count && button(words.more, () => void list.more())];
    }),
  );
}

/**
 * @param {Words} words
 * @param {Uint8Array[]} keys
 */
function keysOf(words, keys) {
  if (keys.length === 0) return h("span.soft", {}, words.none);
  return h(
    "ul.plain",
    {},
    keys.slice(0, KEYS).map((key) => h("li", {}, keyLink(key))),
    keys.length > KEYS && h("li.soft", {}, words.lease.rest(keys.length - KEYS)),
  );
}

/**
 * @param {import('../../services.js').Context} context
 * @returns {import('../../services.js').Page<import('../text.js').Words>}
 */
export function leasesPage({ api, changed }) {
  const list = new List((pages) => readLeases(api, pages), changed);
  return { list: () => list, view: (words) => leasesView(words, list) };
}
