// The keys as a tree or as what a search has found, and beside it the key that is open.

import { fromText, spell } from "../../bytes.js";
import { h } from "../../dom.js";
import { keyHash } from "../../route.js";
import { button, keyLink, problem } from "../../views/parts.js";
import { Keys } from "../models/keys.js";
import { recordView } from "./record.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../models/tree.js').Level} Level */
/** @typedef {import('../models/tree.js').Entry} Entry */

/**
 * @param {Words} words
 * @param {Keys} keys
 */
function keysView(words, keys) {
  const { record } = keys;
  return h(
    record ? "div.keys.has-record" : "div.keys",
    {},
    h("section.card.tree", { "aria-label": words.key.title }, tools(words, keys), problem(words, keys.error), list(words, keys)),
    h(
      "section.card.record",
      {},
      record ? recordView(words, record, keys.session) : h("p.soft", {}, words.key.pick),
    ),
  );
}

/**
 * @param {Words} words
 * @param {Keys} keys
 */
function tools({ key: text }, keys) {
  const find = (/** @type {Event} */ event) => {
    const { value } = /** @type {HTMLInputElement} */ (event.target);
    if (value !== keys.text) void keys.find(value);
  };
  const again = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    void keys.find(keys.text);
  };
  const create = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const input = /** @type {HTMLInputElement} */ (/** @type {HTMLFormElement} */ (event.target).elements[0]);
    if (input.value !== "") location.hash = keyHash(fromText(input.value));
  };
  return [
    h(
      "form.bar",
      { onsubmit: again, role: "search" },
      h("input", {
        ...{ type: "search", value: keys.text, oninput: find, placeholder: text.search, "aria-label": text.search },
        ...{ autocomplete: "off", spellcheck: "false" },
      }),
    ),
    keys.session.writable.length > 0 &&
      h(
        "details.create",
        {},
        h("summary", {}, text.create),
        h(
          "form.bar",
          { onsubmit: create },
          h("input", { "aria-label": text.createHint, placeholder: text.createHint, autocomplete: "off", spellcheck: "false" }),
          h("button", {}, text.next),
        ),
      ),
  ];
}

/**
 * @param {Words} words
 * @param {Keys} keys
 */
function list(words, keys) {
  const { search, root } = keys;
  if (search) {
    const typed = keyHash(fromText(keys.text));
    const isAbsent = search.isDone && !search.found.some((key) => keyHash(key) === typed);
    return [
      h(
        "p.soft",
        { role: "status" },
        search.isDone ? "" : `${words.key.searching} `,
        words.key.found(search.found.length, search.searched),
      ),
      h("ul.level", {}, search.found.map((key) => h("li", { key: keyHash(key) }, keyLink(key)))),
      isAbsent && h("p", {}, h("a.key", { href: typed }, words.key.historyOf(keys.text))),
    ];
  }
  if (!root || (root.isLoading && root.entries.length === 0)) return h("p.soft", {}, words.loading);
  if (root.entries.length > 0 || root.hasMore) return level(words, keys, root);
  return h("p.soft", {}, keys.session.isRoot ? words.key.empty : words.key.noneForYou);
}

/**
 * @param {Words} words
 * @param {Keys} keys
 * @param {Level} shown
 * @returns {import('../../dom.js').Child}
 */
function level(words, keys, shown) {
  const { entries, prefix, hasMore, isLoading } = shown;
  return [
    h("ul.level", {}, entries.map((entry) => item(words, keys, entry, prefix.length))),
    isLoading && h("p.soft", {}, words.loading),
    hasMore && !isLoading && button(words.more, () => void keys.more(shown), { class: "more" }),
  ];
}

/**
 * @param {Words} words
 * @param {Keys} keys
 * @param {Entry} entry
 * @param {number} start where its name begins
 */
function item(words, keys, entry, start) {
  const hash = keyHash(entry.path);
  // A key may end with a slash: then it has no name on its own level.
  const name = spell(entry.path.subarray(start)) || spell(entry.path);
  if (!entry.isFolder) {
    const isOpen = keys.record !== null && keyHash(keys.record.key) === hash;
    return h("li", { key: hash }, h("a.key", { href: hash, "aria-current": isOpen && "true" }, name));
  }
  const { inner } = entry;
  return h(
    "li",
    { key: hash },
    h(
      "button.folder",
      { type: "button", "aria-expanded": String(inner !== null), onclick: () => void keys.toggle(entry) },
      h("span.name", {}, name),
      entry.count > 0 && h("small", {}, words.key.inside(entry.count)),
    ),
    inner && level(words, keys, inner),
  );
}

/**
 * @param {import('../../services.js').Context} context
 * @returns {import('../../services.js').Page<import('../text.js').Words>}
 */
export function keysPage({ api, session, changed }) {
  const keys = new Keys(api, session, changed);
  return {
    enter: () => void keys.start(),
    show: (_, key) => keys.show(key),
    leave() {
      keys.stop();
      keys.show(null);
    },
    view: (words) => keysView(words, keys),
  };
}
