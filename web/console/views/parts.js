// What several views are made of.

import { UNANSWERED } from "../api.js";
import { fromText, spell, spellText, truncate } from "../bytes.js";
import { h } from "../dom.js";
import { keyHash } from "../route.js";

/** @typedef {typeof import('../text/en.js').en} Words */

/** Characters of a value that fit into a line. */
const PREVIEW = 160;

/** Bytes of a value that are shown when it is opened. */
const VALUE_BYTES = 16_384;

const UNITS = ["B", "kB", "MB", "GB", "TB"];

/** @param {number} bytes */
export function size(bytes) {
  let at = 0;
  let amount = bytes;
  for (; amount >= 1000 && at < UNITS.length - 1; at += 1) amount /= 1000;
  return `${short(amount)} ${UNITS[at]}`;
}

/**
 * Three digits, or all that stand before the point.
 *
 * @param {number} value
 */
export function short(value) {
  return Number(value.toPrecision(3)).toLocaleString("en", { maximumFractionDigits: value < 1 ? 3 : value < 10 ? 2 : 1 });
}

/**
 * @param {Words} words
 * @param {number} milliseconds since 1970
 */
export function time({ locale }, milliseconds) {
  return new Date(milliseconds).toLocaleString(locale, { dateStyle: "medium", timeStyle: "short" });
}

/** @param {Uint8Array} value */
export function preview(value) {
  const text = spell(truncate(value, PREVIEW)).slice(0, PREVIEW);
  return value.length > PREVIEW || text.length === PREVIEW ? `${text}…` : text;
}

/**
 * A value in one line. A longer one can be opened.
 *
 * @param {Uint8Array} value
 * @param {number} length that of the whole value, if `value` is only its beginning
 */
export function expandable(value, length = value.length) {
  const line = preview(value);
  if (!line.endsWith("…")) return h("code", {}, line);
  const shown = truncate(value, VALUE_BYTES);
  const summary = h("summary", {}, h("code", {}, line), h("small.soft", {}, size(length)));
  return h("details", {}, summary, h("pre.value", {}, spell(shown) + (shown.length < length ? "…" : "")));
}

/** @param {Uint8Array} key */
export function keyLink(key) {
  return h("a.key", { href: keyHash(key) }, spell(key));
}

/**
 * @param {string} text
 * @param {(event: Event) => void} onclick
 * @param {Record<string, unknown>} [props]
 */
export function button(text, onclick, props = {}) {
  return h("button", { type: "button", onclick, ...props }, text);
}

/**
 * @param {Words} words
 * @param {string} reason empty if there is none
 */
export function problem(words, reason) {
  return reason !== "" && h("p.problem", { role: "alert" }, reason === UNANSWERED ? words.unanswered : reason);
}

/**
 * A table that becomes a list of cards where there is no room.
 *
 * @param {string[]} heads
 * @param {{ key: string, cells: import('../dom.js').Child[] }[]} rows
 */
export function table(heads, rows) {
  return h(
    "table",
    {},
    h("thead", {}, h("tr", {}, heads.map((head) => h("th", { scope: "col" }, head)))),
    h(
      "tbody",
      {},
      rows.map(({ key, cells }) =>
        h("tr", { key }, cells.map((cell, at) => h("td", { "data-head": heads[at] ?? "" }, cell))),
      ),
    ),
  );
}

/**
 * A list with its title, or why there is none.
 *
 * @template T
 * @param {Words} words
 * @param {import('../models/lists.js').List<T>} list
 * @param {(content: T) => import('../dom.js').Child} draw
 */
export function loaded(words, list, draw) {
  if (list.isDenied) return h("p.soft", {}, words.denied);
  return [problem(words, list.error), list.content ? draw(list.content) : list.error === "" && h("p.soft", {}, words.loading)];
}

/**
 * @param {string} title
 * @param {import('../dom.js').Child[]} children
 */
export function card(title, ...children) {
  return h("section.card", { key: title, "aria-label": title }, h("h2", {}, title), children);
}

/** @param {string} page @param {string} name */
export function pageLink(page, name) {
  return h("a", { href: keyHash(fromText(name), page) }, name);
}

/**
 * The page of one item. Nothing that was typed there appears on the page of another.
 *
 * @param {Words} words
 * @param {{ page: string, title: string, parent?: string, name: string }} item with the page that lists it or its parent
 * @param {import('../dom.js').Child[]} children
 */
export function detail(words, { page, title, parent = "", name }, ...children) {
  const above = [h("a", { href: `#${page}` }, title), "›", parent !== "" && [pageLink(page, parent), "›"]];
  const crumbs = h("nav.crumbs", { "aria-label": words.path }, above, h("span.key", {}, spellText(name)));
  return h("div.stack", { key: `${parent}/${name}` }, crumbs, children);
}

/** @param {Words} words @param {number} milliseconds */
export function duration({ locale }, milliseconds) {
  const units = Object.entries({ hour: 3_600_000, minute: 60_000 });
  const [unit, length] = units.find((one) => milliseconds % one[1] === 0) ?? ["second", 1000];
  return (milliseconds / length).toLocaleString(locale, { style: "unit", unit, unitDisplay: "long" });
}
