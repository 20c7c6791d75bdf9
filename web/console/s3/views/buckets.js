// Buckets, and the access keys with which clients of S3 use them.

import { fromText } from "../../bytes.js";
import { h } from "../../dom.js";
import { createActions } from "../../models/action.js";
import { List } from "../../models/lists.js";
import { keyHash } from "../../route.js";
import { formatQuota } from "../../sizes.js";
import { field, form, outcome, rowButton } from "../../views/form.js";
import { groupsTable } from "../../views/groups.js";
import { button, loaded, size, table, time } from "../../views/parts.js";
import { readAccessKeys, readBuckets } from "../models/lists.js";
import { Objects } from "../models/objects.js";
import { objectsView } from "./objects.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../../services.js').Context} Context */
/** @typedef {import('../../views/form.js').Action} Action */

/**
 * @param {Words} words
 * @param {Context} context
 * @param {List<import('../models/lists.js').Bucket[]>} list
 * @param {Record<"bucket", Action>} actions
 */
function bucketsView(words, { api, cluster }, list, actions) {
  const { bucket: text } = words;
  const change = async (/** @type {string} */ verb, /** @type {string} */ name) => {
    await api.change(`files/bucket/${verb}`, { name });
    void list.load();
    await cluster.askState();
  };
  const listed = new Map(list.content?.map((bucket) => [bucket.name, bucket]));
  const row = (/** @type {import('../../models/cluster.js').Group} */ { name, wanted }) => {
    const own = listed.get(name);
    const remove = () => actions.bucket.ask(text.sureDelete(name), words.delete, () => change("delete", name));
    const bytes = own?.bytes ?? null;
    const settings = [own?.hasLock && text.lock, own?.encrypts && text.encryption, own?.quota && text.quota(formatQuota(own.quota))];
    const objects = own?.answers ? own.objects.toLocaleString(words.locale) : "–";
    return {
      name: h("a", { href: keyHash(fromText(`${name}/`), "buckets") }, name),
      cells: [objects, bytes === null ? "–" : size(bytes), wanted, settings.filter(Boolean).join(" · ") || "–"],
      placement: own,
      action: rowButton(words.delete, name, remove),
    };
  };
  const fields = [field(text.name, "name", { required: true, maxlength: 63 })];
  const heads = [text.name, text.objects, text.size, words.group.replicas, text.settings];
  return h(
    "section.card",
    { key: "buckets" },
    h("h2", {}, words.buckets),
    h("p.soft", {}, text.why),
    form(words, actions.bucket, text.create, fields, (value) => change("create", value("name"))),
    groupsTable(words, cluster, list, { kind: "bucket", heads, row }),
  );
}

/**
 * @param {Words} words
 * @param {Context} context
 * @param {List<import('../models/lists.js').AccessKey[]>} list
 * @param {Record<"accessKey" | "revoke", Action>} actions
 */
function accessView(words, { api }, list, actions) {
  const { accessKey: text } = words;
  const create = async (/** @type {(name: string) => string} */ value) => {
    const grants = value("buckets").split(/[\s,]+/u).filter(Boolean).map((bucket) => ({ bucket, access: value("access") }));
    const { key, secret } = await api.change("files/key/create", { name: value("name"), grants });
    void list.load();
    return { id: key.id, secret };
  };
  const remove = async (/** @type {string} */ id) => {
    await api.change("files/key/delete", { id });
    if (actions.accessKey.result?.id === id) actions.accessKey.clear();
    await list.load();
  };
  const rights = Object.entries(text.rights).map(([value, name]) => h("option", { value }, name));
  const fields = [
    field(text.name, "name", { required: true }),
    field(words.buckets, "buckets", { required: true, placeholder: "photos, logs-*" }),
    h("label", {}, text.access, h("select", { name: "access" }, rights)),
  ];
  const row = (/** @type {import('../models/lists.js').AccessKey} */ { id, name, created, grants }) => ({
    key: id,
    cells: [
      ...[name, h("code", {}, id), time(words, created)],
      h("ul.plain", {}, grants.map(({ bucket, access }) => h("li", {}, `${text.rights[access]}: `, h("code", {}, bucket)))),
      rowButton(words.delete, name || id, () => actions.revoke.ask(text.sureDelete(name || id), words.delete, () => remove(id))),
    ],
  });
  const made = actions.accessKey.result;
  const term = (/** @type {string} */ name, /** @type {string} */ value) => h("div", {}, h("dt", {}, name), h("dd", {}, h("code", {}, value)));
  return h(
    "section.card",
    {},
    h("h2", {}, words.access),
    h("p.soft", {}, text.why),
    form(words, actions.accessKey, text.create, fields, create),
    made &&
      h(
        "div.secret",
        { key: "secret", role: "status" },
        ...[h("b", {}, text.once), h("dl", {}, term(text.id, made.id), term(text.secret, made.secret))],
        button(words.close, () => actions.accessKey.clear()),
      ),
    h("div.sticky", { key: "revoke" }, outcome(words, actions.revoke)),
    loaded(words, list, (keys) =>
      keys.length === 0 ? h("p", {}, words.group.empty) : table([text.name, text.id, text.created, text.access, ""], keys.map(row))),
  );
}

/**
 * @param {import('../../services.js').Context} context
 * @returns {import('../../services.js').Page<import('../text.js').Words>}
 */
export function bucketsPage(context) {
  const { api, changed } = context;
  const list = new List(() => readBuckets(api), changed);
  const objects = new Objects(api, changed);
  const actions = createActions(changed, "bucket", "object");
  return {
    actions,
    list: () => (objects.bucket ? (objects.details ?? objects).list : list),
    show: (path) => objects.open(path),
    dispose: () => objects.stop(),
    view: (words) => (objects.bucket ? objectsView(words, objects, actions.object) : bucketsView(words, context, list, actions)),
  };
}

/**
 * @param {import('../../services.js').Context} context
 * @returns {import('../../services.js').Page<import('../text.js').Words>}
 */
export function accessPage(context) {
  const list = new List(() => readAccessKeys(context.api), context.changed);
  const actions = createActions(context.changed, "accessKey", "revoke");
  return { actions, list: () => list, view: (words) => accessView(words, context, list, actions) };
}
