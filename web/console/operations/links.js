// The table of the links between members.

import { h } from "../dom.js";
import { card, table } from "../views/parts.js";

/**
 * @param {import('../services.js').Context} context
 * @returns {import('../services.js').Page<import('./text.js').Words>}
 */
export function linksPage({ cluster }) {
  return { view: (words) => card(words.links, h("p.soft", {}, words.link.why), linksTable(words, cluster.known)) };
}

/** @param {import('./text.js').Words} words @param {import('../models/cluster.js').Cluster["known"]} known */
export function linksTable(words, { assessment, members, links }) {
  if (!assessment) return h("p.soft", {}, words.loading);
  const rows = members.map((from) => {
    const cells = members.map((to) => {
      if (from === to) return "–";
      const isBroken = links.some((ends) => ends.includes(from.id) && ends.includes(to.id));
      if (isBroken) return h("span.badge.down", {}, words.link.broken);
      const isKnown = from.state === "UP" && to.state === "UP";
      return isKnown ? h("span.badge.up", {}, words.link.up) : h("span.badge", {}, words.link.unknown);
    });
    return { key: from.id, cells: [h("b", {}, from.name), words.member.states[from.state], ...cells] };
  });
  return table([words.member.name, words.member.state, ...members.map(({ name }) => name)], rows);
}
