// Keyspaces, and transactions in doubt.

import { h } from "../../dom.js";
import { isDefault } from "../../findings.js";
import { createActions } from "../../models/action.js";
import { List } from "../../models/lists.js";
import { formatUsage, parseQuota } from "../../sizes.js";
import { askDeletion, field, form, rowButton } from "../../views/form.js";
import { groupsTable } from "../../views/groups.js";
import { table } from "../../views/parts.js";
import { readKeyspaces } from "../models/lists.js";

/** @typedef {import('../text.js').Words} Words */

/**
 * @param {Words} words
 * @param {import('../../services.js').Context} context
 * @param {List<Awaited<ReturnType<typeof readKeyspaces>>>} list
 * @param {Record<"keyspace", import('../../views/form.js').Action>} actions
 */
function keyspacesView(words, { api, session, cluster, console }, list, actions) {
  const { space: text } = words;
  const listed = new Map(list.content?.keyspaces.map((keyspace) => [keyspace.name, keyspace]));
  // An open keyspace is a surprise only in a cluster that has users.
  const access = (/** @type {keyof typeof text.accesses} */ kind) =>
    h(kind === "OPEN" && session.hasUsers ? "span.badge.warn" : "span", {}, text.accesses[kind]);
  const remove = async (/** @type {string} */ name) => {
    await api.change("keyspace/delete", { name });
    console.forgetKeyspace(name);
    void list.load();
    await cluster.askState();
  };
  const row = (/** @type {import('../../models/cluster.js').Group} */ group) => {
    const { name, wanted } = group;
    const action = rowButton(text.open, name, () => console.openKeyspace(isDefault(group) ? "" : name));
    if (isDefault(group)) {
      const { leader, bytes, quota } = cluster.known;
      const cells = [access(session.hasUsers ? "OWN_USERS" : "OPEN"), formatUsage(bytes, quota), "–", wanted];
      return { name, cells, placement: { leader, joining: [], leaving: [] }, action };
    }
    const own = listed.get(name);
    // Without a member that answers, the size is not known.
    const bytes = own && own.revision > 0 ? formatUsage(own.bytes, own.quota) : "–";
    const cells = [access(own?.access ?? "UNKNOWN"), bytes, own?.port || "–", wanted];
    const ask = () => askDeletion(words, api, actions.keyspace, text.sureDelete(name), () => remove(name));
    return { name, cells, placement: own, action: [rowButton(words.delete, name, ask), " ", action] };
  };
  const fields = [
    field(text.name, "name", { required: true, maxlength: 63 }),
    field(words.group.replicas, "replicas", { type: "number", min: 1, max: 99, placeholder: cluster.known.assessment?.replicas }),
    field(text.quota, "quota", { size: 8, placeholder: words.optional }),
    field(text.port, "port", { type: "number", min: 1, max: 65_535, placeholder: words.optional }),
  ];
  const create = async (/** @type {(name: string) => string} */ value) => {
    const settings = { replicas: Number(value("replicas")), quota_bytes: parseQuota(words, value("quota") || "0"), port: Number(value("port")) };
    await api.change("keyspace/create", { name: value("name"), settings });
    void list.load();
    await cluster.askState();
  };
  const heads = [text.name, text.access, text.size, text.port, words.group.replicas];
  return [
    h(
      "section.card",
      { key: "keyspaces" },
      h("h2", {}, text.title),
      h("p.soft", {}, text.why),
      form(words, actions.keyspace, text.create, fields, create),
      groupsTable(words, cluster, list, { kind: "keyspace", heads, row }),
    ),
    list.content &&
      h("section.card", {}, h("h2", {}, text.doubtTitle), h("p.soft", {}, text.doubtWhy), doubts(words, list.content.inDoubt)),
  ];
}

/**
 * @param {Words} words
 * @param {import('../models/lists.js').Transaction[]} inDoubt
 */
function doubts({ space: text }, inDoubt) {
  if (inDoubt.length === 0) return h("p", {}, text.noDoubt);
  return table(
    [text.id, text.waits, text.parts, text.asked],
    inDoubt.map(({ id, keyspace, keyspaces, asked }) => ({
      key: `${id} ${keyspace}`,
      cells: [id, keyspace || "default", keyspaces.map((name) => name || "default").join(", "), text.times(asked)],
    })),
  );
}

/**
 * @param {import('../../services.js').Context} context
 * @returns {import('../../services.js').Page<import('../text.js').Words>}
 */
export function keyspacesPage(context) {
  const list = new List(() => readKeyspaces(context.api), context.changed);
  const actions = createActions(context.changed, "keyspace");
  return { actions, list: () => list, view: (words) => keyspacesView(words, context, list, actions) };
}
