// A key: its value, a form to change it, and its history.

import { hex } from "../../api.js";
import { isText, spell, toHex } from "../../bytes.js";
import { h } from "../../dom.js";
import { outcome } from "../../views/form.js";
import { button, preview, problem, size } from "../../views/parts.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../models/record.js').KeyRecord} KeyRecord */
/** @typedef {import('../models/follow.js').Change} Change */

/** Bytes of a value that are shown at first. */
const SHOWN = 20_000;

/**
 * @param {Words} words
 * @param {KeyRecord} record
 * @param {import('../../models/session.js').Session} session
 */
export function recordView(words, record, session) {
  const { key: text } = words;
  const mayWrite = session.mayWrite(record.key);
  return [
    h("a.back", { href: "#keys" }, `← ${text.back}`),
    h("h2.key", {}, spell(record.key)),
    problem(words, record.error),
    !record.isLoaded && record.error === "" && h("p.soft", {}, words.loading),
    record.isSaved && h("p.good", { role: "status" }, text.saved),
    record.isLoaded && (record.draft ? form(words, record) : present(words, record, mayWrite)),
    record.history.length > 0 && history(words, record),
  ];
}

/**
 * @param {Words} words
 * @param {KeyRecord} record
 * @param {boolean} mayWrite
 */
function present(words, record, mayWrite) {
  const { key: text } = words;
  const { current, removal } = record;
  return [
    current ? [facts(words, current), valueView(words, record, current)] : h("p.soft", {}, text.absent),
    mayWrite
      ? h(
          "div.bar",
          {},
          button(current ? text.edit : text.create, () => record.edit(), { class: "main" }),
          current && button(text.delete, () => removal.ask(text.sureDelete, text.delete, () => record.remove(current.revision))),
        )
      : h("p.soft", {}, text.readOnly),
    outcome(words, removal),
    removal.result === false && problem(words, text.notDeleted),
  ];
}

/**
 * @param {Words} words
 * @param {Change} change
 */
function facts({ key: text }, { revision, version, value, lease }) {
  const rows = [
    [text.revision, revision],
    [text.version, version],
    [text.size, size(value.length)],
    [text.lease, lease !== "0" && hex(lease)],
  ];
  return h("dl.facts", {}, rows.map(([term, fact]) => fact && h("div", { key: term }, h("dt", {}, term), h("dd", {}, fact))));
}

/**
 * @param {Words} words
 * @param {KeyRecord} record
 * @param {Change} change
 */
function valueView({ key: text }, record, { value }) {
  const isPlain = isText(value);
  const shown = record.isWhole ? value : value.subarray(0, SHOWN);
  // A character may have been cut in two.
  const written = record.isHex ? toHex(shown) : isPlain ? new TextDecoder().decode(shown) : spell(shown);
  return [
    h(
      "div.choice.how",
      { role: "group", "aria-label": text.value },
      button(text.text, () => record.look({ isHex: false }), { "aria-pressed": String(!record.isHex) }),
      button(text.hex, () => record.look({ isHex: true }), { "aria-pressed": String(record.isHex) }),
    ),
    !isPlain && !record.isHex && h("p.soft", {}, text.binary),
    h("pre.value", { tabindex: 0, "aria-label": text.value }, written),
    shown.length < value.length &&
      h("p.soft", {}, `${text.cut(size(SHOWN))} `, button(text.all, () => record.look({ isWhole: true }))),
  ];
}

/**
 * @param {Words} words
 * @param {KeyRecord} record
 */
function form(words, record) {
  const { key: text } = words;
  const { draft } = record;
  if (!draft) return null;
  const type = (/** @type {Event} */ event) => record.type(/** @type {HTMLTextAreaElement} */ (event.target).value);
  const save = (/** @type {Event} */ event) => {
    event.preventDefault();
    void record.save();
  };
  return h(
    "form.edit",
    { onsubmit: save },
    record.hasConflict && conflict(words, record),
    h("textarea", { value: draft.text, oninput: type, "aria-label": text.value, rows: 10, spellcheck: "false" }),
    !record.isValid && h("p.problem", {}, text.badHex),
    h(
      "div.bar",
      {},
      h("button.main", { disabled: record.isWriting || record.hasConflict || !record.isValid }, text.save),
      button(text.cancel, () => record.discard()),
      button(text.hex, () => record.toggleHex(), { "aria-pressed": String(draft.isHex) }),
    ),
  );
}

/**
 * @param {Words} words
 * @param {KeyRecord} record
 */
function conflict({ key: text }, record) {
  const { current } = record;
  return h(
    "div.conflict",
    { role: "alert" },
    h("p", {}, h("strong", {}, text.conflict)),
    h("p", {}, current ? text.theirs : text.theirsGone),
    current && h("pre.value", {}, spell(current.value.subarray(0, SHOWN))),
    h("div.bar", {}, button(text.keepTheirs, () => record.discard()), button(text.useMine, () => record.rebase())),
  );
}

/**
 * @param {Words} words
 * @param {KeyRecord} record
 */
function history(words, record) {
  const { key: text } = words;
  return h(
    "div.history",
    {},
    h("h3", {}, text.history),
    h(
      "ol",
      {},
      record.history.map((change, at) =>
        h(
          "li",
          { key: change.revision },
          h("span.revision", {}, `${text.revision} ${change.revision}`),
          at === 0 && h("span.badge.up", {}, text.now),
          change.isPut ? past(change) : h("span.alarm", {}, text.deleted),
        ),
      ),
    ),
    record.beginning === ""
      ? button(text.older, () => void record.older(), { disabled: record.isReading })
      : h("p.soft", {}, text[record.beginning]),
  );
}

/**
 * A value in the history: a line, which opens if there is more.
 *
 * @param {Change} change
 */
function past({ value }) {
  const line = preview(value);
  const whole = spell(value.subarray(0, SHOWN));
  if (line === whole && !line.includes("\n")) return h("code", {}, line);
  return h("details", {}, h("summary", {}, h("code", {}, line.replace(/\s+/gu, " "))), h("pre.value", {}, whole));
}
