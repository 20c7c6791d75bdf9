// The forms that create and change a topic, and reset a consumer group's offsets.

import { Failure } from "../../api.js";
import { h } from "../../dom.js";
import { choice, field, form } from "../../views/form.js";
import { card } from "../../views/parts.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../../views/form.js').Values} Values */
/** @typedef {import('../models/topics.js').Topic} Topic */

/** The properties of a field for an offset, which has more digits than a number of JavaScript. */
export const OFFSET_FIELD = { pattern: "[0-9]{1,18}", inputmode: "numeric", size: 8 };

/** @param {Words} words @param {number} partitions */
export function partitionField(words, partitions) {
  const props = { type: "number", min: 0, max: partitions - 1, placeholder: words.search.all };
  return field(words.topic.partition, "partition", props);
}

/** @param {Words} words @param {number} partitions the least number */
function topicFields(words, partitions) {
  return [
    field(words.topic.partitions, "partitions", { type: "number", min: partitions, max: 1e6, placeholder: partitions }),
    field(words.edit.settings, "settings", { placeholder: "retention.ms=3600000" }),
  ];
}

/** @param {Words} words @param {string} text */
function parseSettings(words, text) {
  return text.split(/\s+/u).filter(Boolean).map((setting) => {
    const [, name, value] = /^([^=]+)=(.*)$/u.exec(setting) ?? [];
    if (!name) throw new Failure(words.edit.badSetting(setting), 3);
    return { name, value, is_default: value === "" };
  });
}

/**
 * @param {Words} words
 * @param {import('../models/topics.js').Topics} topics
 * @param {import('../../views/form.js').Action} action
 */
export function createForm(words, { api, all }, action) {
  const fields = [field(words.topic.name, "name", { required: true, maxlength: 249 }), topicFields(words, 1)];
  return form(words, action, words.edit.create, fields, async (value) => {
    const settings = parseSettings(words, value("settings")).filter((setting) => !setting.is_default);
    await api.change("topic/create", { name: value("name"), partitions: Number(value("partitions")), settings });
    await all.load();
  });
}

/** @param {Words} words @param {Topic} topic @param {number} partitions */
export function changeCard(words, { api, name, list, actions }, partitions) {
  const change = (/** @type {Values} */ value) => {
    const wanted = Number(value("partitions"));
    const settings = parseSettings(words, value("settings"));
    const request = { name, partitions: wanted === partitions ? 0 : wanted, settings };
    return api.change("topic/set", request).finally(() => list.load());
  };
  return card(
    words.edit.change,
    h("p.soft", {}, words.edit.why),
    form(words, actions.change, words.edit.change, topicFields(words, partitions), change),
    actions.change.result && h("p.good", { role: "status" }, words.saved),
  );
}

/** @param {Words} words @param {Topic} topic @param {number} partitions */
export function resetCard(words, { api, name, list, actions }, partitions) {
  const { reset: text } = words;
  const fields = [
    field(words.topic.group, "group", { required: true }),
    partitionField(words, partitions),
    choice(text.to, "to", text.targets),
    field(words.topic.offset, "offset", OFFSET_FIELD),
  ];
  const reset = async (/** @type {Values} */ value) => {
    if ((value("to") === "offset") !== (value("offset") !== "")) throw new Failure(text.needsOffset, 3);
    const offset = { start: "-2", end: "-1" }[value("to")] ?? String(BigInt(value("offset")));
    const chosen = value("partition") === "" ? [...Array(partitions).keys()] : [Number(value("partition"))];
    const to = chosen.map((partition) => ({ partition, offset }));
    await api.change("topic/groups/reset", { name: value("group"), topic: name, to });
    await list.load();
  };
  const question = (/** @type {Values} */ value) => {
    const target = `${Reflect.get(text.targets, value("to"))} ${value("offset")}`.trim();
    return text.sure(value("group"), value("partition") === "" ? name : `${name}/${value("partition")}`, target);
  };
  return card(text.verb, h("p.soft", {}, text.why), form(words, actions.reset, text.verb, fields, reset, question));
}
