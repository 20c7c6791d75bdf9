// The event log, the newest event first.

import { fromText, spell } from "../bytes.js";
import { h } from "../dom.js";
import { List } from "../models/lists.js";
import { field } from "../views/form.js";
import { button, card, loaded, problem, table } from "../views/parts.js";

/** @typedef {import('./text.js').Words} Words */
/** @typedef {import('../api.js').Answer} Answer */

/** Events on a page. */
const PAGE = 100;

/**
 * @param {import('../services.js').Context} context
 * @returns {import('../services.js').Page<import('./text.js').Words>}
 */
export function eventsPage({ api, changed }) {
  let filter = "";
  // A filter applies to all events that the cluster keeps. One more than is shown tells whether there are more.
  const list = new List(async (pages) => {
    const limit = filter === "" ? pages * PAGE + 1 : 0;
    const answer = await api.call("events/list", { limit });
    return limit > 0 && filter !== "" ? api.call("events/list") : answer;
  }, changed);
  const oninput = (/** @type {Event} */ event) => {
    const wasEmpty = filter === "";
    filter = /** @type {HTMLInputElement} */ (event.target).value;
    if (wasEmpty) void list.load();
    changed();
  };
  const isMatch = (/** @type {Answer} */ event) =>
    [event.user, event.address, event.member, event.action, event.detail].join(" ").toLowerCase().includes(filter.toLowerCase());
  return {
    list: () => list,
    view: (words) => card(
      words.events,
      h("p.soft", {}, words.event.why),
      h("div.bar", {}, field(words.event.filter, "filter", { type: "search", value: filter, oninput })),
      loaded(words, list, ({ events = [], stale = false }) => {
        const found = events.filter(isMatch).toReversed();
        return [
          stale && problem(words, words.event.stale),
          eventsTable(words, found.slice(0, list.pages * PAGE)),
          found.length > list.pages * PAGE && button(words.more, () => void list.more()),
        ];
      }),
    ),
  };
}

/** @param {Words} words @param {Answer[]} events */
function eventsTable({ event: text, member, locale }, events) {
  if (events.length === 0) return h("p", {}, text.empty);
  const rows = events.map((event) => ({
    key: event.number,
    cells: [
      new Date(Number(event.time_ms ?? 0)).toLocaleString(locale, { dateStyle: "short", timeStyle: "medium" }),
      event.user ? h("code", {}, spell(fromText(event.user))) : h("span.soft", {}, text.itself),
      event.address ?? "–",
      event.member,
      [event.action, event.uncertain && [" ", h("span.badge.warn", {}, text.uncertain)]],
      h("code", {}, spell(fromText(event.detail ?? ""))),
    ],
  }));
  return h("div.events", {}, table([text.time, text.user, text.address, member.name, text.action, text.detail], rows));
}
