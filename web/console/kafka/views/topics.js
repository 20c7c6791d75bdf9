// Topics and consumer groups, and one topic with its partitions and its newest records.

import { fromText } from "../../bytes.js";
import { h } from "../../dom.js";
import { createActions } from "../../models/action.js";
import { keyHash } from "../../route.js";
import { askDeletion, field, outcome, rowButton } from "../../views/form.js";
import { button, card, detail, expandable, loaded, preview, problem, size, table } from "../../views/parts.js";
import { Search } from "../models/search.js";
import { Topics } from "../models/topics.js";
import { OFFSET_FIELD, changeCard, createForm, partitionField, resetCard } from "./forms.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../models/topics.js').Topic} Topic */
/** @typedef {import('../models/topics.js').Group} Group */
/** @typedef {NonNullable<Topic['list']['content']>} Content */

/** Rows of topics or partitions on a page. */
const ROWS = 200;

/** Headers of a record, and offsets of a consumer group, that are shown. */
const ITEMS = 50;

/** @param {string} path @param {string | number} text */
const link = (path, text) => h("a", { href: keyHash(fromText(path), "topics") }, text);

/** @param {Words} words @param {number | null} value null if a shard does not answer */
const count = (words, value) => (value === null ? h("span.badge.down", {}, words.topic.silent) : value.toLocaleString(words.locale));

/**
 * @param {Words} words
 * @param {Topics} model
 * @param {import('../../views/form.js').Action} action
 */
function topicsView(words, model, action) {
  const { api, all, one } = model;
  if (one) return topicView(words, one);
  const { topic: text } = words;
  const remove = (/** @type {string} */ name) =>
    askDeletion(words, api, action, words.edit.sureDelete(name), () => api.change("topic/delete", { name }).then(() => all.load()));
  const heads = [text.name, text.partitions, text.records, text.size, ""];
  const row = (/** @type {import('../models/topics.js').Summary} */ { name, partitions, answers, records, bytes, isFollowed }) => ({
    key: name,
    cells: [
      [link(name, name), isFollowed && [" ", h("span.badge.moving", {}, text.followed)]],
      ...[count(words, partitions), count(words, answers ? records : null), answers ? size(bytes) : "–"],
      rowButton(words.delete, name, () => void remove(name)),
    ],
  });
  return loaded(words, all, ({ topics, groups }) => [
    card(
      words.topics,
      h("p.soft", {}, text.why),
      createForm(words, model, action),
      topics.length === 0 ? h("p", {}, text.empty) : paged(words, all, heads, topics, row),
    ),
    groupsCard(words, all, groups),
  ]);
}

/**
 * A table of the first items.
 *
 * @template T
 * @param {Words} words
 * @param {import('../../models/lists.js').List<any>} list
 * @param {string[]} heads
 * @param {T[]} items
 * @param {(item: T) => { key: string, cells: import('../../dom.js').Child[] }} row
 */
function paged(words, list, heads, items, row) {
  const shown = items.slice(0, list.pages * ROWS);
  return [table(heads, shown.map(row)), shown.length < items.length && button(words.more, () => void list.more())];
}

/**
 * @param {Words} words
 * @param {Topic} topic
 */
function topicView(words, topic) {
  const { name, list } = topic;
  const { topic: text } = words;
  const row = (/** @type {import('../models/topics.js').Partition} */ { index, shard, answers, start, end, bytes }) => ({
    key: String(index),
    cells: [link(`${name}/${index}`, index), shard, ...(answers ? [String(start), String(end), size(bytes)] : [count(words, null), "–", "–"])],
  });
  return detail(
    words,
    { page: "topics", title: words.topics, name },
    list.isDenied
      ? h("p.soft", {}, text.denied)
      : loaded(words, list, ({ partitions, settings, groups, newest }) => [
          card(
            text.partitions,
            settings.length > 0 && h("p.facts", {}, settings.map((setting) => h("code", {}, `${setting.name}=${setting.value ?? ""}`))),
            h("div.scrolls", {}, paged(words, list, [text.partition, text.shard, text.start, text.end, text.size], partitions, row)),
          ),
          recordsCard(words, newest, partitions[newest.partition]?.answers ?? true),
          !newest.isDenied && searchCard(words, topic, partitions.length),
          groupsCard(words, list, groups),
          !newest.isDenied && resetCard(words, topic, partitions.length),
          changeCard(words, topic, partitions.length),
        ]),
  );
}

/**
 * @param {Words} words
 * @param {Content['newest']} newest
 * @param {boolean} answers
 */
function recordsCard(words, { partition, records, error, isDenied }, answers) {
  const { topic: text } = words;
  const content = () => {
    if (isDenied) return h("p.soft", {}, text.recordsDenied);
    if (error !== "") return problem(words, error);
    if (records.length === 0) return h("p", {}, answers ? text.noRecords : count(words, null));
    return recordsTable(words, text.offset, records);
  };
  return card(text.newest(partition), content());
}

/**
 * A producer chooses the timestamp freely, so it may be no date.
 *
 * @param {Words} words
 * @param {number} milliseconds since 1970
 */
function moment({ locale }, milliseconds) {
  const date = new Date(milliseconds);
  if (milliseconds < 0 || Number.isNaN(date.getTime())) return String(milliseconds);
  return date.toLocaleString(locale, { dateStyle: "medium", timeStyle: "medium" });
}

/**
 * @param {Words} words
 * @param {import('../../models/lists.js').List<any>} list
 * @param {import('../models/topics.js').Groups} groups
 */
function groupsCard(words, list, { groups, hasMore, isPartial }) {
  const { topic: text } = words;
  const row = (/** @type {Group} */ group) => ({
    key: group.name,
    cells: [
      ...[h("code", {}, preview(fromText(group.name))), group.state, count(words, group.members)],
      [count(words, group.lag), group.offsets.some(({ isPastEnd }) => isPastEnd) && [" ", h("span.badge.down", {}, text.pastEnd)]],
      offsetsOf(words, group),
    ],
  });
  return card(
    text.groups,
    h("p.soft", {}, text.whyGroups),
    problem(words, isPartial ? text.partial : ""),
    groups.length === 0 ? h("p", {}, text.noGroups) : table([text.group, text.state, words.members, text.lag, text.offsets], groups.map(row)),
    hasMore && button(words.more, () => void list.more()),
  );
}

/**
 * The topics of a consumer group, and on request the partitions in which it lags most.
 *
 * @param {Words} words
 * @param {Group} group
 */
function offsetsOf(words, { offsets }) {
  if (offsets.length === 0) return h("span.soft", {}, words.none);
  const worst = [...offsets].sort((a, b) => (b.lag ?? 0) - (a.lag ?? 0)).slice(0, ITEMS);
  const item = (/** @type {import('../models/topics.js').Committed} */ { topic, partition, offset, lag }) =>
    h("li", {}, link(`${topic}/${partition}`, `${topic}/${partition}`), words.topic.committed(String(offset)), count(words, lag));
  return h(
    "details",
    {},
    h("summary", {}, [...new Set(offsets.map(({ topic }) => topic))].join(", ")),
    h("ul.plain", {}, worst.map(item), offsets.length > ITEMS && h("li.soft", {}, "…")),
  );
}

/**
 * @param {Words} words
 * @param {string} position the head of the first column
 * @param {(import('../models/topics.js').TopicRecord & { partition?: number })[]} records
 */
function recordsTable(words, position, records) {
  const { topic: text } = words;
  const none = h("span.soft", {}, words.none);
  const row = (/** @type {typeof records[number]} */ { partition, offset, timestamp, key, value, headers }) => ({
    key: `${partition}/${offset}`,
    cells: [
      partition === undefined ? String(offset) : `${partition} / ${offset}`,
      ...[moment(words, timestamp), key ? h("code", {}, preview(key)) : none, value ? expandable(value) : none],
      h(
        "ul.plain",
        {},
        headers.slice(0, ITEMS).map((header) => h("li", {}, h("code", {}, `${preview(header.name)}=${preview(header.value)}`))),
        headers.length > ITEMS && h("li.soft", {}, "…"),
      ),
    ],
  });
  return h("div.records", {}, table([position, text.time, text.key, text.value, text.headers], records.map(row)));
}

/** @param {Words} words @param {Topic} topic @param {number} partitions */
function searchCard(words, topic, partitions) {
  const { search: text, locale } = words;
  const { search } = topic;
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const data = new FormData(/** @type {HTMLFormElement} */ (event.target));
    const partition = data.get("partition") === "" ? null : Number(data.get("partition"));
    topic.search = new Search(topic, { text: String(data.get("text")), partition, from: BigInt(String(data.get("from"))) });
    void topic.search.step();
  };
  const fields = [field(text.text, "text"), partitionField(words, partitions), field(text.from, "from", OFFSET_FIELD)];
  const disabled = search?.action.isBusy ?? false;
  const progress = search && text.progress(search.matches.toLocaleString(locale), search.read.toLocaleString(locale));
  return card(
    text.title,
    h("form.create", { onsubmit }, fields, h("button.main", { disabled }, text.verb)),
    search && [
      h("p.soft", { role: "status" }, progress, " ", search.isDone && text.done),
      search.silent.length > 0 && problem(words, text.silent(search.silent.join(", "))),
      outcome(words, search.action),
      search.found.length > 0 && recordsTable(words, `${words.topic.partition} / ${words.topic.offset}`, search.found),
      !search.isDone && button(text.next, () => void search.step(), { disabled }),
    ],
  );
}

/**
 * @param {import('../../services.js').Context} context
 * @returns {import('../../services.js').Page<import('../text.js').Words>}
 */
export function topicsPage({ api, changed }) {
  const topics = new Topics(api, changed);
  const actions = createActions(changed, "topic");
  return {
    actions,
    list: () => topics.list,
    show: (path) => topics.open(path),
    view: (words) => topicsView(words, topics, actions.topic),
  };
}
