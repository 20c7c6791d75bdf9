// The forms that create and change a cache.

import { Failure } from "../../api.js";
import { h } from "../../dom.js";
import { formatQuota, parseQuota } from "../../sizes.js";
import { choice, field, form, outcome, secretBox } from "../../views/form.js";
import { button, card, problem } from "../../views/parts.js";
import { configure, createCache, listCaches, randomPassword } from "../models/changes.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../../views/form.js').Values} Values */
/** @typedef {import('../models/caches.js').Caches} Caches */

const EVICTIONS = [
  "noeviction", "allkeys-lru", "allkeys-lfu", "allkeys-random",
  "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl",
];

const PORT = { type: "number", min: 1, max: 65_535 };
const REPLICAS = { type: "number", min: 0, max: 99 };
const SHARDS = { type: "number", min: 1, max: 256 };

/** @param {Values} value */
const parameters = (value) => ({ durability: value("durability"), "maxmemory-policy": value("eviction") });

/** @param {Words} words @param {import('../../views/form.js').Action} action */
function passwordBox(words, action) {
  return action.result && secretBox(words, action, words.edit.once(action.result.name), action.result.password);
}

/** @param {Words} words @param {Caches} model */
export function createForm(words, { api, list, creation }) {
  const { cache, edit: text } = words;
  const fields = [
    field(cache.name, "name", { required: true, maxlength: 63 }),
    field(cache.memory, "memory", { size: 8, placeholder: "64MB" }),
    field(cache.port, "port", { ...PORT, required: true }),
    field(cache.replicas, "replicas", { ...REPLICAS, placeholder: words.optional }),
    field(cache.shards, "shards", { ...SHARDS, placeholder: words.optional }),
    choice(text.durability, "durability", ["sync", "async", "none"]),
    choice(text.eviction, "eviction", EVICTIONS),
  ];
  const create = async (/** @type {Values} */ value) => {
    const name = value("name");
    const shards = Number(value("shards"));
    if (shards > 0 && !(await api.call("cache/list")).has_options) throw new Failure(text.needsLevel, 9);
    const settings = {
      ...(shards > 0 && { options: { shards, proxy: true } }),
      memory_bytes: parseQuota(words, value("memory") || "64MB"),
      port: Number(value("port")),
      replicas: Number(value("replicas")),
      volatile: value("durability") === "none",
    };
    return { name, password: await createCache(api, name, settings, parameters(value)).finally(() => void list.load()) };
  };
  return [form(words, creation, text.create, fields, create), passwordBox(words, creation)];
}

/** @param {Words} words @param {Caches} model @param {import('../models/caches.js').Cache} cache */
export function changeCard(words, model, { id, name, settings, figures }) {
  const { api, list, actions } = model;
  const { cache, edit: text } = words;
  if (!settings.complete) return problem(words, text.unfinished);
  const isSharded = settings.options?.shards > 0;
  const options = (/** @type {string[]} */ values, now = "") =>
    Object.fromEntries([["", now ? `${text.unchanged} (${now})` : text.unchanged], ...values.map((one) => [one, one])]);
  const fields = [
    field(cache.memory, "memory", { size: 8, placeholder: formatQuota(settings.memory_bytes ?? 0) }),
    field(cache.port, "port", { ...PORT, placeholder: settings.port }),
    field(cache.replicas, "replicas", { ...REPLICAS, placeholder: settings.replicas }),
    // Sharding a plain cache cannot be undone, and is left to the command line.
    isSharded && field(cache.shards, "shards", { ...SHARDS, placeholder: settings.options.shards }),
    isSharded && choice(cache.proxy, "proxy", { ...options([], settings.options.proxy ? text.on : text.off), on: text.on, off: text.off }),
    !settings.volatile && choice(text.durability, "durability", options(["sync", "async"], figures?.durability)),
    choice(text.eviction, "eviction", options(EVICTIONS, figures?.eviction)),
  ];
  const change = async (/** @type {Values} */ value) => {
    // The request replaces all settings, so the others must be the current ones.
    const wanted = (await listCaches(api)).find((one) => one.id === id)?.settings;
    if (!wanted) throw new Failure(text.gone, 5);
    if (value("memory")) wanted.memory_bytes = parseQuota(words, value("memory"));
    for (const number of ["port", "replicas"].filter(value)) wanted[number] = Number(value(number));
    if (value("shards")) wanted.options.shards = Number(value("shards"));
    if (value("proxy")) wanted.options.proxy = value("proxy") === "on";
    if (["memory", "port", "replicas", "shards", "proxy"].some(value)) await api.change("cache/set", { id, settings: wanted });
    // A lower `maxmemory` that a client has set would override the new limit.
    await configure(api, id, { ...parameters(value), maxmemory: value("memory") && "0" });
    await list.load();
    return true;
  };
  const renew = async () => {
    if (settings.options?.memcached_port && !(await api.call("cache/list")).has_client_certificates) throw new Failure(text.noLogin, 9);
    const password = randomPassword();
    await configure(api, id, { requirepass: password });
    model.forgetFirstPassword(name);
    return { id, name, password };
  };
  return card(
    text.change,
    form(words, actions.change, text.change, fields, change),
    actions.change.result && h("p.good", { role: "status" }, words.saved),
    button(text.renew, () => actions.password.ask(text.sureRenew(name), text.renew, renew)),
    outcome(words, actions.password),
    // Another cache may have taken the name since.
    actions.password.result?.id === id && passwordBox(words, actions.password),
  );
}
