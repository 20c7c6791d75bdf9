// The queues of a virtual host, and one queue with its bindings and its first messages.

import { fromText, spellText } from "../../bytes.js";
import { h } from "../../dom.js";
import { keyHash } from "../../route.js";
import { outcome, rowButton } from "../../views/form.js";
import { button, card, detail, duration, expandable, loaded, preview, table } from "../../views/parts.js";
import { deleteQueue } from "../models/queue.js";
import { publishCard } from "./forms.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../models/queue.js').OneQueue} OneQueue */
/** @typedef {import('../models/queue.js').Queue} Queue */

/** The fields of an AMQP table that are shown. */
const FIELDS = 50;

/** The most bindings that a member returns. */
const MAX_BINDINGS = 1000;

/** @param {string} path */
const hashOf = (path) => keyHash(fromText(path), "vhosts");

/** @param {string} text */
const code = (text) => h("code", {}, spellText(text));

/** @param {Words} words @param {string} name */
const exchangeOf = (words, name) => (name === "" ? h("span.soft", {}, words.message.defaultExchange) : code(name));

/** @param {import('../models/queue.js').Field[]} fields */
function fieldList(fields) {
  if (fields.length === 0) return "–";
  const item = ({ name = "", value = "" }) => h("li", {}, h("code", {}, `${spellText(name)}=${preview(fromText(value))}`));
  return h("ul.plain", {}, fields.slice(0, FIELDS).map(item), fields.length > FIELDS && h("li.soft", {}, "…"));
}

/** @param {Words} words */
function queueHeads({ queue: text }) {
  return [text.ready, text.unacknowledged, text.consumers, text.oldest, text.declared];
}

/** Rounds down to seconds, or from two minutes or hours on to those. @param {Words} words @param {number} milliseconds */
function age(words, milliseconds) {
  const unit = [3_600_000, 60_000].find((length) => milliseconds >= 2 * length) ?? 1000;
  return milliseconds < unit ? words.queue.new : duration(words, milliseconds - (milliseconds % unit));
}

/** @param {Words} words @param {Queue} queue */
function queueCells(words, { ready, unacknowledged, consumers, oldestAgeMs, flags }) {
  const { queue: text, locale } = words;
  const counts = [ready, unacknowledged, consumers].map((count) => count.toLocaleString(locale));
  return [...counts, ready === 0 ? "–" : age(words, oldestAgeMs), flags.map((flag) => text.flags[flag]).join(", ") || "–"];
}

/** @param {Words} words @param {Queue} queue */
function sureDelete({ queue: text, locale }, { name, ready, unacknowledged, consumers }) {
  const messages = ready + unacknowledged;
  return text.sureDelete(spellText(name), messages.toLocaleString(locale), consumers.toLocaleString(locale));
}

/** @param {Words} words @param {import('../models/hosts.js').OneHost} model */
export function queuesCard(words, model) {
  const { api, name: host, list, actions } = model;
  const { queue: text } = words;
  const row = (/** @type {Queue} */ queue) => {
    const name = spellText(queue.name);
    const remove = () => deleteQueue(api, host, queue).finally(() => model.list.load());
    const ask = () => actions.remove.ask(sureDelete(words, queue), words.delete, remove);
    const link = h("a.key", { href: hashOf(`${host}/${queue.name}`) }, name);
    return { key: queue.name, cells: [link, ...queueCells(words, queue), rowButton(words.delete, name, ask)] };
  };
  const heads = [text.name, ...queueHeads(words), ""];
  const turn = (/** @type {string} */ label, /** @type {string[] | null} */ cursors) =>
    cursors && button(label, () => model.turn(cursors), { key: label });
  const page = (/** @type {NonNullable<typeof list.content>} */ { queues, previous, next }) => [
    queues.length === 0 ? h("p", {}, text.empty) : h("div.of-queue", {}, table(heads, queues.map(row))),
    (previous || next) && h("div.bar", {}, turn(text.previous, previous), turn(text.next, next)),
  ];
  return card(
    text.title,
    h("div.sticky", { key: "remove" }, outcome(words, actions.remove)),
    list.isDenied ? h("p.soft", {}, text.denied) : loaded(words, list, page),
  );
}

/** @param {Words} words @param {OneQueue} model */
export function queueView(words, model) {
  const { host, name, list } = model;
  const cards = (/** @type {NonNullable<typeof list.content>} */ { queue, bindings, messages }) => [
    queueCard(words, model, queue),
    bindingsCard(words, bindings),
    messagesCard(words, messages),
    publishCard(words, model, host, name),
  ];
  return detail(
    words,
    { page: "vhosts", title: words.vhosts, parent: host, name },
    list.isDenied ? h("p.soft", {}, words.queue.denied) : loaded(words, list, cards),
  );
}

/** @param {Words} words @param {OneQueue} model @param {Queue} queue */
function queueCard(words, model, queue) {
  const { api, host, name, actions } = model;
  const { queue: text, locale } = words;
  const remove = async () => {
    const { hash } = location;
    await deleteQueue(api, host, queue);
    // The user may have gone elsewhere in the meantime.
    if (location.hash === hash) location.replace(hashOf(host));
  };
  const askPurge = () => {
    actions.remove.clear();
    actions.purge.ask(text.surePurge(spellText(name), queue.ready.toLocaleString(locale)), text.purge, () => model.purge());
  };
  const askDelete = () => {
    actions.purge.clear();
    actions.remove.ask(sureDelete(words, queue), words.delete, remove);
  };
  const cells = [...queueCells(words, queue), fieldList(queue.arguments), fieldList(queue.defaults)];
  const purged = actions.purge.result;
  return card(
    text.name,
    h("div.of-queue", {}, table([...queueHeads(words), text.arguments, text.defaults], [{ key: name, cells }])),
    h("div.bar", {}, button(text.purge, askPurge), button(words.delete, askDelete)),
    h("div.sticky", { key: "purge" }, outcome(words, actions.purge)),
    h("div.sticky", { key: "remove" }, outcome(words, actions.remove)),
    purged !== null && h("p.good", { role: "status" }, text.purged(purged.toLocaleString(locale))),
  );
}

/** @param {Words} words @param {import('../models/queue.js').Binding[]} bindings */
function bindingsCard(words, bindings) {
  const { queue: text, message, locale } = words;
  const rows = bindings.map(({ exchange = "", routing_key: key = "", arguments: fields = [] }, at) =>
    ({ key: String(at), cells: [exchangeOf(words, exchange), code(key), fieldList(fields)] }));
  const heads = [message.exchange, message.routingKey, text.arguments];
  return card(
    text.bindings,
    rows.length === 0 ? h("p", {}, text.noBindings) : h("div.scrolls", {}, table(heads, rows)),
    rows.length >= MAX_BINDINGS && h("p.soft", {}, text.moreBindings(rows.length.toLocaleString(locale))),
  );
}

/** @param {Words} words @param {import('../models/queue.js').Message[]} messages */
function messagesCard(words, messages) {
  const { message: text } = words;
  const rows = messages.map(({ exchange, routingKey, headers, body, size, isRedelivered }, at) => ({
    key: String(at),
    cells: [
      [at + 1, isRedelivered && [" ", h("span.badge.warn", {}, text.redelivered)]],
      exchangeOf(words, exchange),
      code(routingKey),
      expandable(body, size),
      fieldList(headers),
    ],
  }));
  const heads = [text.position, text.exchange, text.routingKey, text.body, text.headers];
  return card(
    text.first,
    h("p.soft", {}, text.why),
    rows.length === 0 ? h("p", {}, text.empty) : h("div.records", {}, table(heads, rows)),
  );
}
