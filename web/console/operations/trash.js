// The trash: its retention, and the items that can be restored or purged.

import { h } from "../dom.js";
import { createActions } from "../models/action.js";
import { List } from "../models/lists.js";
import { checkbox, field, form, rowButton } from "../views/form.js";
import { button, card, duration, loaded, table, time } from "../views/parts.js";

/** @typedef {import('./text.js').Words} Words */
/** @typedef {import('../api.js').Answer} Answer */
/** @typedef {import('../views/form.js').Values} Values */

const HOUR_MS = 3_600_000;

class Trash {
  /** @param {import('../services.js').Context} context */
  constructor({ api, changed }) {
    this.api = api;
    this.list = new List(() => api.call("trash/list"), changed);
    this.actions = createActions(changed, "change", "restore");
    /** The item whose form for restoring is open. @type {{ kind: string, name: string, id: string } | null} */
    this.chosen = null;
  }

  /** @param {Trash["chosen"]} item */
  choose(item) {
    this.chosen = item;
    this.actions.restore.clear();
  }

  /** @param {string} verb @param {object} request */
  async change(verb, request) {
    await this.api.change(`trash/${verb}`, request);
    this.chosen = null;
    await this.list.load();
  }
}

/**
 * @param {import('../services.js').Context} context
 * @returns {import('../services.js').Page<import('./text.js').Words>}
 */
export function trashPage(context) {
  const trash = new Trash(context);
  return {
    actions: trash.actions,
    list: () => trash.list,
    leave: () => trash.choose(null),
    view: (words) => loaded(words, trash.list, (answer) => trashCard(words, trash, answer)),
  };
}

/** @param {Words} words @param {Trash} trash @param {Answer} answer */
function trashCard(words, trash, { items = [], retention_ms: retention }) {
  const { bin: text } = words;
  const hours = field(text.hours, "hours", { type: "number", min: 0, max: 1e5, required: true });
  const set = (/** @type {Values} */ value) => trash.change("set", { retention_ms: Number(value("hours")) * HOUR_MS });
  const row = (/** @type {Answer} */ { kind, name, id, state, parts = [], deleted_ms: deleted = 0, expires_ms: expires }) => {
    const label = `${kind}/${name}`;
    const item = { kind, name, id };
    const unfinished = state &&
      [" ", h("span.badge.warn", {}, Reflect.get(words.app.states, state) ?? state), h("p.soft", {}, text.unfinished)];
    const purge = () => trash.actions.change.ask(text.surePurge(label), text.purge, () => trash.change("purge", item));
    return {
      key: `${label}/${id}`,
      cells: [
        ...[h("div", {}, h("code", {}, label), unfinished), parts.join(", ") || "–", deleted ? time(words, Number(deleted)) : "–"],
        expires ? time(words, Number(expires)) : !state && h("span.badge.warn", {}, text.purging),
        [(expires || state) && rowButton(text.restore, label, () => trash.choose(item)), " ", rowButton(text.purge, label, purge)],
      ],
    };
  };
  const heads = [text.item, text.parts, text.deleted, text.expires, ""];
  return card(
    words.trash,
    h("p.soft", {}, retention ? text.on(duration(words, Number(retention))) : text.off),
    form(words, trash.actions.change, text.set, [hours], set),
    restoreForm(words, trash),
    items.length === 0 ? h("p", {}, text.empty) : table(heads, items.toReversed().map(row)),
  );
}

/** @param {Words} words @param {Trash} trash */
function restoreForm(words, trash) {
  if (!trash.chosen) return null;
  const { bin: text } = words;
  const { kind, name, id } = trash.chosen;
  const port = field(text.port, "port", { type: "number", min: 1, max: 65_535, placeholder: words.optional });
  const option = kind === "app" ? "adopt" : "replace";
  const fields = [["keyspace", "cache"].includes(kind) && port, checkbox(kind === "app" ? words.app.adopt : text.replace, option)];
  const restore = (/** @type {Values} */ value) =>
    trash.change("restore", { kind, name, id, port: Number(value("port")), [option]: value(option) !== "" });
  const cancel = button(words.cancel, () => trash.choose(null), { class: "small push" });
  return h(
    "div.panel.sticky",
    { key: `${kind}/${id}` },
    h("div.bar", {}, h("b", {}, `${kind}/${name}`), cancel),
    form(words, trash.actions.restore, text.restore, fields, restore),
  );
}
