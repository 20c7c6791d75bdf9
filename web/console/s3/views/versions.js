// An object's metadata and versions, and the parts that the listing of a folder shares with them.

import { fromText, spell } from "../../bytes.js";
import { h, save } from "../../dom.js";
import { rowButton } from "../../views/form.js";
import { button, card, loaded, size, table, time } from "../../views/parts.js";
import { summary } from "../models/versions.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../models/objects.js').Objects} Objects */
/** @typedef {import('../models/versions.js').Details} Details */
/** @typedef {import('../models/versions.js').Summary} Summary */
/** @typedef {{ name: string, value?: string }} Attribute */

const USER_PREFIX = "x-amz-meta-";

/** With invisible characters made visible. @param {string} name */
export const spelled = (name) => spell(fromText(name));

/** @param {Words} words @param {Objects | Details} model @param {import('../models/versions.js').Page} page */
export function pager({ object: text }, model, { next }) {
  if (model.turned.length === 0 && !next) return null;
  return h(
    "div.bar",
    { key: "pages" },
    button(text.previous, () => model.turn(null), { disabled: model.turned.length === 0 }),
    h("span.soft", {}, text.page(model.turned.length + 1)),
    button(text.next, () => model.turn(next), { disabled: !next }),
  );
}

/** @param {Words} words @param {Objects} objects @param {Summary} object @param {string} label */
export function downloadButton(words, objects, object, label) {
  const name = object.key.split("/").at(-1) || "object";
  const download = () => void objects.download(object, (pieces) => save(pieces, name));
  return !object.isMarker && rowButton(words.object.download, label, download);
}

/** @param {Words} words @param {Pick<Summary, "version" | "isLatest" | "isMarker">} object */
export function versionLabel({ versions: text }, { version, isLatest, isMarker }) {
  const badges = [isLatest && [" ", h("span.badge.up", {}, text.latest)], isMarker && [" ", h("span.badge.warn", {}, text.marker)]];
  return h("span", {}, h("code", {}, version), badges);
}

/** @param {Words} words @param {Objects} objects @param {Details} details */
export function detailsView(words, objects, details) {
  const { versions: text } = words;
  const row = (/** @type {Summary} */ object) => {
    const { version = "" } = object;
    const choose = () => {
      details.choose(version);
      scrollTo(0, 0);
    };
    return {
      key: version,
      cells: [
        ...[versionLabel(words, object), object.isMarker ? "–" : size(object.size), time(words, object.modified)],
        [downloadButton(words, objects, object, version), " ", rowButton(text.metadata, version, choose)],
      ],
    };
  };
  const heads = [text.version, words.object.size, words.object.modified, ""];
  return loaded(words, details.list, ([head, page]) => [
    card(text.metadata, metadata(words, head)),
    card(text.title, table(heads, page.objects.map(row)), pager(words, details, page)),
  ]);
}

/** @param {Words} words @param {import('../../api.js').Answer} head */
function metadata(words, head) {
  const { versions: text } = words;
  const object = summary(head.object);
  /** @type {Attribute[]} */
  const headers = head.headers ?? [];
  const own = headers.filter(({ name }) => name.startsWith(USER_PREFIX));
  const type = headers.find(({ name }) => name === "content-type");
  const line = (/** @type {string} */ term, /** @type {import('../../dom.js').Child} */ value) =>
    h("div", { key: term }, h("dt", {}, term), h("dd", {}, value || words.none));
  const pairs = (/** @type {Attribute[]} */ all) =>
    all.length > 0 && all.map(({ name, value = "" }) => h("div.key", {}, `${spelled(name)}: ${spelled(value)}`));
  return h(
    "dl",
    {},
    line(text.version, versionLabel(words, { version: head.version, isMarker: head.delete_marker })),
    line(words.object.modified, time(words, object.modified)),
    !head.delete_marker && [
      line(words.object.size, size(object.size)),
      line("ETag", h("code", {}, object.etag)),
      line(text.type, spelled(type?.value ?? "")),
      line(text.headers, pairs(headers.filter((one) => one !== type && !own.includes(one)))),
      line(text.user, pairs(own.map((one) => ({ ...one, name: one.name.slice(USER_PREFIX.length) })))),
      line(text.tags, pairs(head.tags ?? [])),
      line(text.encryption, head.encryption),
      line(text.retention, head.retention_mode && text.until(head.retention_mode, time(words, Number(head.retain_until_ms ?? 0)))),
      line(text.hold, head.legal_hold && text.on),
    ],
  );
}
