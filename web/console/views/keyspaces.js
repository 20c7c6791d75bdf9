// Keyspaces, and transactions in doubt.

import { h } from "../dom.js";
import { isDefault } from "../findings.js";
import { field, form, rowButton } from "./form.js";
import { groupsTable } from "./groups.js";
import { size, table } from "./parts.js";

/** @typedef {import('./parts.js').Words} Words */

/**
 * @param {Words} words
 * @param {import('../models/cluster.js').Cluster} cluster
 * @param {import('../models/scope.js').Scope} scope
 * @param {(name: string) => void} open
 * @param {(name: string) => void} forget called once a keyspace is deleted
 */
export function keyspacesView(words, cluster, { api, session, data: { keyspaces: list, actions } }, open, forget) {
  const { space: text } = words;
  const listed = new Map(list.content?.keyspaces.map((keyspace) => [keyspace.name, keyspace]));
  // An open keyspace is a surprise only in a cluster that has users.
  const access = (/** @type {keyof typeof text.accesses} */ kind) =>
    h(kind === "OPEN" && session.hasUsers ? "span.badge.warn" : "span", {}, text.accesses[kind]);
  const remove = async (/** @type {string} */ name) => {
    await api.change("keyspace/delete", { name });
    forget(name);
    void list.load();
    await cluster.askState();
  };
  const row = (/** @type {import('../models/cluster.js').Group} */ group) => {
    const { name, wanted } = group;
    const action = rowButton(text.open, name, () => open(isDefault(group) ? "" : name));
    if (isDefault(group)) {
      const { leader, bytes } = cluster.known;
      const cells = [access(session.hasUsers ? "OWN_USERS" : "OPEN"), size(bytes), "–", wanted];
      return { name, cells, placement: { leader, joining: [], leaving: [] }, action };
    }
    const own = listed.get(name);
    // Without a member that answers, the size is not known.
    const bytes = own && own.revision > 0 ? size(own.bytes) : "–";
    const cells = [access(own?.access ?? "UNKNOWN"), bytes, own?.port || "–", wanted];
    const ask = () => actions.keyspace.ask(text.sureDelete(name), words.key.delete, () => remove(name));
    return { name, cells, placement: own, action: [rowButton(words.key.delete, name, ask), " ", action] };
  };
  const fields = [
    field(text.name, "name", { required: true, maxlength: 63 }),
    field(words.group.replicas, "replicas", { type: "number", min: 1, max: 99, placeholder: cluster.known.assessment?.replicas }),
    field(text.quota, "quota", { type: "number", min: 1, max: 1e9, placeholder: words.optional }),
    field(text.port, "port", { type: "number", min: 1, max: 65_535, placeholder: words.optional }),
  ];
  const create = async (/** @type {(name: string) => string} */ value) => {
    const settings = { replicas: Number(value("replicas")), quota_bytes: Number(value("quota")) * 1e6, port: Number(value("port")) };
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
