// Caches, and one cache with its slow commands and its keys.

import { spell } from "../../bytes.js";
import { h } from "../../dom.js";
import { formatQuota, formatUsage } from "../../sizes.js";
import { askDeletion, field, outcome, rowButton } from "../../views/form.js";
import { button, card, detail, loaded, pageLink, preview, problem, table, time } from "../../views/parts.js";
import { Caches } from "../models/caches.js";
import { changeCard, createForm } from "./forms.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../models/caches.js').Cache} Cache */
/** @typedef {{ id: string, name: string }[]} Members */

/** @param {Words} words @param {Members} members @param {Caches} model */
function cachesView(words, members, model) {
  const { cache: text } = words;
  const heads = [text.name, text.port, text.leader, text.replicas, text.memory, words.keys, text.hitRatio, text.commands, ""];
  return loaded(words, model.list, ({ caches, hasMore }) => [
    card(
      words.caches,
      h("p.soft", {}, text.why),
      model.name === "" && createForm(words, model),
      h("div.sticky", { key: "remove" }, outcome(words, model.actions.remove)),
      caches.length === 0 ? h("p", {}, text.empty) : table(heads, caches.map((cache) => cacheRow(words, members, model, cache))),
      caches.map(({ name, error, figures }) => [
        problem(words, error && `${name}: ${error}`),
        problem(words, figures?.notListening ? `${name}: ${text.notListening} ${figures.notListening}` : ""),
      ]),
      hasMore && button(words.more, () => void model.list.more()),
    ),
    model.name !== "" && caches.map((cache) => cache.shards.length > 0 && shardsCard(words, members, cache)),
    model.name !== "" && caches.map((cache) => changeCard(words, model, cache)),
    model.name !== "" && caches.map(({ id, figures }) => figures !== null && [slowCard(words, figures), keysCard(words, model, id)]),
  ]);
}

/** @param {Words} words @param {Members} members @param {Caches} model @param {Cache} cache */
function cacheRow(words, members, model, cache) {
  const { api, list, actions } = model;
  const { locale, cache: text } = words;
  const { name, settings, shards, resharding, figures } = cache;
  const remove = async () => {
    await api.change("cache/delete", { id: cache.id });
    model.forgetFirstPassword(name);
    await list.load();
  };
  const ask = () => void askDeletion(words, api, actions.remove, words.edit.sureDelete(name), remove);
  const numbers = figures && [
    formatUsage(figures.used, figures.limit),
    figures.keys.toLocaleString(locale),
    figures.hitRatio?.toLocaleString(locale, { style: "percent", maximumFractionDigits: 1 }) ?? "–",
    figures.commands.toLocaleString(locale),
  ];
  const state = settings.complete ? resharding && text.resharding : words.edit.incomplete;
  const link = [pageLink("caches", name), Boolean(state) && [" ", h("span.badge.warn", {}, state)]];
  const memcached = settings.options?.memcached_port;
  const ports = memcached ? `${settings.port} (${text.memcached} ${memcached})` : settings.port;
  const cells = [link, ports, ...placement(words, members, shards.length > 0 ? shards : [cache]), ...(numbers ?? ["–", "–", "–", "–"])];
  return { key: name, cells: [...cells, rowButton(words.delete, name, ask)] };
}

/**
 * Returns the cells for the leaders and for the replicas of some groups.
 *
 * @param {Words} words
 * @param {Members} members
 * @param {import('../../api.js').Answer[]} groups
 */
function placement(words, members, groups) {
  const nameOf = (/** @type {string} */ id) => members.find((member) => member.id === id)?.name ?? id;
  const names = (/** @type {string[]} */ ids) => [...new Set(ids)].map(nameOf).sort().join(", ");
  const leaders = groups.map((group) => group.leader);
  const leading = leaders.every(Boolean) ? names(leaders) : h("span.badge.down", {}, words.cache.noLeader);
  return [leading, names(groups.flatMap((group) => group.replicas ?? []))];
}

/** @param {Words} words @param {Members} members @param {Cache} cache */
function shardsCard(words, members, { shards, resharding }) {
  const { cache: text } = words;
  const range = ({ first = 0, last = 0 }) => (first === last ? String(first) : `${first}–${last}`);
  const rows = shards.map((shard) => ({
    key: String(shard.id),
    cells: [shard.name, ...placement(words, members, [shard]), formatQuota(shard.memory_bytes ?? 0), shard.slots?.map(range).join(", ") ?? "–"],
  }));
  return card(
    text.shards,
    Boolean(resharding) && h("p", { role: "status" }, text.toMove(resharding.slots_to_move ?? 0)),
    table([text.shard, text.leader, text.replicas, text.memory, text.slots], rows),
  );
}

/** @param {Words} words @param {NonNullable<Cache['figures']>} figures */
function slowCard(words, { slow }) {
  const { cache: text } = words;
  const rows = slow.map(({ id, seconds, microseconds, words: command, client }) => ({
    key: String(id),
    cells: [time(words, seconds * 1000), `${microseconds / 1000} ms`, h("code", {}, command.map(preview).join(" ")), spell(client)],
  }));
  return card(text.slow, rows.length === 0 ? h("p.soft", {}, words.none) : h("div.of-cache", {}, table([text.time, text.duration, text.command, text.client], rows)));
}

/** @param {Words} words @param {Caches} model @param {number} id */
function keysCard(words, model, id) {
  const { cache: text } = words;
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const data = new FormData(/** @type {HTMLFormElement} */ (event.target));
    model.scan({ id, db: String(Number(data.get("db"))), pattern: String(data.get("pattern") || "*"), cursor: "0" });
  };
  const fields = [field(text.database, "db", { type: "number", min: 0, max: 15, placeholder: "0" }), field(text.pattern, "pattern", { placeholder: "*" })];
  const page = (/** @type {NonNullable<NonNullable<Caches['keys']>['content']>} */ { keys, next }) => {
    const rows = keys.map(({ name, type, seconds, length, value }, at) => ({
      key: String(at),
      cells: [h("code", {}, preview(name)), type, type && length, seconds < 0 ? "–" : `${seconds} s`, h("code", {}, preview(value))],
    }));
    return [
      rows.length === 0 ? h("p.soft", {}, text.noKeys) : h("div.of-cache", {}, table([text.key, text.type, text.length, text.expires, text.value], rows)),
      next !== null && button(text.next, () => model.scan(next)),
    ];
  };
  return card(words.keys, h("form.create", { onsubmit }, fields, h("button.main", {}, text.scan)), model.keys !== null && loaded(words, model.keys, page));
}

/**
 * @param {import('../../services.js').Context} context
 * @returns {import('../../services.js').Page<import('../text.js').Words>}
 */
export function cachesPage({ api, cluster, changed }) {
  const caches = new Caches(api, changed);
  return {
    get actions() {
      return caches.actions;
    },
    list: () => caches.list,
    show: (path) => caches.open(path),
    view(words) {
      const view = cachesView(words, cluster.known.members, caches);
      return caches.name === "" ? view : detail(words, { page: "caches", title: words.caches, name: caches.name }, view);
    },
  };
}
