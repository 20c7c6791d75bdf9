// The forms that create and change a virtual host, and publish a message.

import { Failure } from "../../api.js";
import { fromHex, fromText, spellText, toBase64 } from "../../bytes.js";
import { h } from "../../dom.js";
import { formatQuota, parseQuota } from "../../sizes.js";
import { checkbox, field, form } from "../../views/form.js";
import { card } from "../../views/parts.js";
import { listHosts } from "../models/hosts.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../../views/form.js').Values} Values */
/** @typedef {import('../models/hosts.js').OneHost} OneHost */
/** @typedef {import('../models/hosts.js').Host["settings"]} Settings */

/** @type {Settings} */
const DEFAULTS = { quota_bytes: "0", replicas: 0 };

/** @param {Words} words @param {Settings} settings */
function settingsFields({ host: text, group }, { quota_bytes: quota, replicas }) {
  return [
    field(text.quota, "quota", { size: 8, placeholder: quota === "0" ? text.byDefault : formatQuota(quota) }),
    field(group.replicas, "replicas", { type: "number", min: 0, max: 99, placeholder: replicas || text.byDefault }),
  ];
}

/** @param {Words} words @param {Values} value @param {Settings} present what an empty field keeps */
function parseSettings(words, value, present) {
  return {
    quota_bytes: value("quota") ? parseQuota(words, value("quota")) : present.quota_bytes,
    replicas: value("replicas") ? Number(value("replicas")) : present.replicas,
  };
}

/** @param {Words} words @param {import('../models/hosts.js').Hosts} hosts */
export function createForm(words, hosts) {
  const fields = [field(words.host.name, "name", { required: true, maxlength: 63 }), settingsFields(words, DEFAULTS)];
  const create = (/** @type {Values} */ value) =>
    hosts.change("create", { name: value("name"), settings: parseSettings(words, value, DEFAULTS) });
  return form(words, hosts.actions.create, words.host.create, fields, create);
}

/** @param {Words} words @param {OneHost} model @param {Settings} settings */
export function changeCard(words, { api, hosts, name, actions }, settings) {
  const { host: text } = words;
  const change = async (/** @type {Values} */ value) => {
    // The request replaces all settings, so the others must be the current ones.
    const present = (await listHosts(api, false)).find((host) => host.name === name);
    if (!present) throw new Failure(text.missing, 5);
    return hosts.change("set", { name, settings: parseSettings(words, value, present.settings) });
  };
  return card(
    text.change,
    h("p.soft", {}, text.whyChange),
    form(words, actions.change, text.change, settingsFields(words, settings), change),
    actions.change.result && h("p.good", { role: "status" }, words.saved),
  );
}

/** @param {string} label @param {string} name @param {string} [placeholder] */
function textArea(label, name, placeholder) {
  return h("label.wide", {}, label, h("textarea", { name, placeholder, rows: 3, spellcheck: "false" }));
}

/** @param {Words} words @param {string} text */
function parseHeaders(words, text) {
  return text.split("\n").filter((line) => line.trim() !== "").map((line) => {
    const at = line.indexOf("=");
    if (at < 1) throw new Failure(words.message.badHeader(line), 3);
    return { name: line.slice(0, at), value: line.slice(at + 1) };
  });
}

/**
 * @param {Words} words
 * @param {OneHost | import('../models/queue.js').OneQueue} model
 * @param {string} host
 * @param {string} [queue] without one, the form asks for an exchange and a routing key
 */
export function publishCard(words, model, host, queue) {
  const { message: text } = words;
  const { publish: action } = model.actions;
  const fields = [
    queue === undefined && [
      field(text.exchange, "exchange", { maxlength: 255, placeholder: text.defaultExchange }),
      field(text.routingKey, "key", { maxlength: 255 }),
    ],
    textArea(text.headers, "headers", text.headersHint),
    textArea(text.body, "body"),
    checkbox(text.hex, "hex"),
  ];
  const publish = async (/** @type {Values} */ value) => {
    const body = value("hex") ? fromHex(value("body")) : fromText(value("body"));
    if (!body) throw new Failure(text.badHex, 3);
    await model.api.change("queue/publish", {
      virtual_host: host,
      exchange: value("exchange"),
      routing_key: queue ?? value("key"),
      headers: parseHeaders(words, value("headers")),
      body: toBase64(body),
    });
    await model.list.load();
    return true;
  };
  const question = (/** @type {Values} */ value) => {
    const key = spellText(queue ?? value("key"));
    return value("exchange") ? text.sureToExchange(spellText(value("exchange")), key) : text.sureToQueue(key);
  };
  return card(
    text.publish,
    form(words, action, text.publish, fields, publish, question),
    action.result && h("p.good", { role: "status" }, text.published),
  );
}
