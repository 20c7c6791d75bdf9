// The browser of a bucket's objects.

import { Failure } from "../../api.js";
import { fromText } from "../../bytes.js";
import { h } from "../../dom.js";
import { keyHash } from "../../route.js";
import { checkbox, field, form, outcome, rowButton, secretBox } from "../../views/form.js";
import { button, loaded, problem, size, table, time } from "../../views/parts.js";
import { CANCELLED, EXISTS } from "../models/objects.js";
import { presign } from "../presign.js";
import { detailsView, downloadButton, pager, spelled, versionLabel } from "./versions.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../models/objects.js').Objects} Objects */
/** @typedef {import('../../models/action.js').Action} Action */

/** @param {string} bucket @param {string} prefix */
const address = (bucket, prefix) => keyHash(fromText(`${bucket}/${prefix}`), "buckets");

/**
 * @param {Words} words
 * @param {Objects} objects
 * @param {Action} removal
 */
export function objectsView(words, objects, removal) {
  const { object: text } = words;
  const { bucket, prefix, folder, list, details, hasVersions } = objects;
  if (details) {
    const back = button(words.versions.back, () => objects.inspect(null));
    const title = h("div.bar", {}, back, h("b.key", {}, spelled(`${bucket}/${details.key}`)));
    return h("div.stack", {}, title, h("div.sticky", {}, transfers(words, objects)), detailsView(words, objects, details));
  }
  const toggle = h("input", { type: "checkbox", checked: hasVersions, onchange: () => objects.showVersions(!objects.hasVersions) });
  const parts = folder.match(/[^/]*\//gu) ?? [];
  const crumb = (/** @type {string} */ part, /** @type {number} */ at) =>
    h("a.key", { href: address(bucket, parts.slice(0, at + 1).join("")) }, spelled(part));
  const filter = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    location.hash = address(bucket, folder + String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get("start")));
  };
  return h(
    "section.card",
    { key: `${bucket}/${prefix}` },
    h(
      "nav.crumbs",
      { "aria-label": words.path },
      ...[h("a", { href: "#buckets" }, words.buckets), "›", h("a.key", { href: address(bucket, "") }, `${bucket}/`), parts.map(crumb)],
    ),
    h(
      "div.bar.tools",
      { key: "tools" },
      uploadForm(words, objects),
      h("form.create", { onsubmit: filter }, field(text.start, "start", { value: prefix.slice(folder.length) }), h("button", {}, text.find)),
      h("form.create", { onsubmit: (/** @type {Event} */ event) => event.preventDefault() },
        h("label.check", {}, toggle, words.versions.show)),
    ),
    h("div.sticky", { key: "progress" }, transfers(words, objects), shareForm(words, objects), outcome(words, removal)),
    loaded(words, list, (page) => [
      page.folders.length + page.objects.length === 0 ? h("p", {}, text.empty) : entries(words, objects, page, removal),
      pager(words, objects, page),
    ]),
  );
}

/**
 * @param {Words} words
 * @param {Objects} objects
 */
function uploadForm({ object: text }, objects) {
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const element = /** @type {HTMLFormElement} */ (event.target);
    const data = new FormData(element);
    void objects.upload(/** @type {File[]} */ (data.getAll("files")), objects.folder + String(data.get("folder")), data.has("replace"));
    element.reset();
  };
  return h(
    "form.create",
    { onsubmit },
    field(text.files, "files", { type: "file", multiple: true, required: true }),
    field(text.folder, "folder", { placeholder: text.here }),
    checkbox(text.replace, "replace"),
    h("button.main", {}, text.upload),
  );
}

/**
 * @param {Words} words
 * @param {Objects} objects
 * @param {import('../models/objects.js').Page} page
 * @param {Action} removal
 */
function entries(words, objects, page, removal) {
  const { object: text } = words;
  const { bucket, folder } = objects;
  const folders = page.folders.map((path) => ({
    key: `folder ${path}`,
    cells: [h("a.key", { href: address(bucket, path) }, spelled(path.slice(folder.length))), "", "", "", ""],
  }));
  const rows = page.objects.map((object) => {
    const name = object.key.slice(folder.length);
    const { version } = object;
    const label = spelled(name || object.key) + (version ? ` ${version}` : "");
    const inspect = rowButton(words.versions.open, label, () => objects.inspect(object));
    const share = rowButton(words.share.open, label, () => objects.share(object.key));
    const question = text.sureDelete(spelled(object.key), bucket);
    const remove = () => removal.ask(question, words.delete, () => objects.delete(bucket, object));
    return {
      key: `object ${version ?? ""} ${object.key}`,
      cells: [
        name === "" ? h("span.soft", {}, text.marker) : h("span.key", {}, spelled(name)),
        ...[object.isMarker ? "–" : size(object.size), time(words, object.modified)],
        version ? versionLabel(words, object) : h("code", {}, object.etag),
        // Links and deletions concern the current version, so the row of a version does not offer them.
        [downloadButton(words, objects, object, label), " ", inspect, !version && [" ", share, " ", rowButton(words.delete, label, remove)]],
      ],
    };
  });
  return table([text.name, text.size, text.modified, objects.hasVersions ? words.versions.version : "ETag", ""], [...folders, ...rows]);
}

/**
 * @param {Words} words
 * @param {Objects} objects
 */
function transfers(words, objects) {
  const { object: text } = words;
  const state = (/** @type {import('../models/objects.js').Transfer} */ { isUpload, done, size: all, hasEnded, error, stop }) => {
    if (error !== "") return problem(words, error === EXISTS ? text.exists : error === CANCELLED ? text.cancelled : error);
    if (hasEnded) return h("span.good", {}, isUpload ? text.uploaded : text.downloaded);
    return [
      h("progress", { max: Math.max(1, all), value: done }),
      h("span.soft", {}, `${size(done)} / ${size(all)}`),
      button(words.cancel, () => stop.abort(), { class: "small" }),
    ];
  };
  if (objects.transfers.length === 0) return null;
  return h(
    "div.transfers",
    { key: "transfers" },
    h(
      "ul",
      { "aria-label": text.transfers },
      objects.transfers.map((one) => h("li.bar", { key: one.id }, h("span.key", {}, spelled(one.key)), state(one))),
    ),
    objects.transfers.some(({ hasEnded }) => hasEnded) && button(text.clear, () => objects.clear(), { class: "small" }),
  );
}

/** @param {Words} words @param {Objects} objects */
function shareForm(words, objects) {
  if (!objects.shared) return null;
  const { share: text } = words;
  const { bucket, shared: { key, action } } = objects;
  const usual = `${location.protocol}//${location.hostname}:9000`;
  const fields = [
    field(text.endpoint, "endpoint", { type: "url", pattern: "https?://.+", placeholder: usual }),
    field(words.accessKey.id, "id", { required: true }),
    field(words.accessKey.secret, "secret", { type: "password", required: true, autocomplete: "new-password" }),
    field(text.hours, "hours", { type: "number", min: 1, max: 168, placeholder: 24 }),
  ];
  const create = (/** @type {import('../../views/form.js').Values} */ value) => {
    if (!isSecureContext) throw new Failure(text.insecure, 9);
    if (key.split("/").some((part) => part === "." || part === "..")) throw new Failure(text.dots, 3);
    const credentials = { id: value("id").trim(), secret: value("secret") };
    return presign(value("endpoint") || usual, `/${bucket}/${key}`, credentials, Number(value("hours") || 24) * 3600);
  };
  const cancel = button(words.cancel, () => objects.share(null), { class: "small push" });
  return h(
    "div.panel",
    { key: `share ${key}` },
    h("div.bar", {}, h("b", {}, text.title(spelled(key))), cancel),
    h("p.soft", {}, text.why),
    form(words, action, text.create, fields, create),
    action.result !== null && secretBox(words, action, text.made, action.result),
  );
}
