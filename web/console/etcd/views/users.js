// Users and roles, and the forms that change them.

import { Failure } from "../../api.js";
import { compare, fromBase64, fromText, prefixEnd, spell, toBase64 } from "../../bytes.js";
import { h } from "../../dom.js";
import { createActions } from "../../models/action.js";
import { List } from "../../models/lists.js";
import { fromPermission, toRequest, withPrefix } from "../../ranges.js";
import { choice, field, form, rowButton } from "../../views/form.js";
import { card, loaded, table } from "../../views/parts.js";
import { addUser, readUsers } from "../models/lists.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../../api.js').Answer} Answer */
/** @typedef {import('../../views/form.js').Values} Values */
/** @typedef {Awaited<ReturnType<typeof readUsers>>} Content */
/** @typedef {ReturnType<typeof createModel>} Model */

/** @param {import('../../services.js').Context} context */
function createModel({ api, session, changed }) {
  const list = new List(() => readUsers(api, session.hasUsers && !session.isRoot ? session.user : ""), changed);
  const change = async (/** @type {string} */ path, /** @type {object} */ request) => {
    await api.change(`auth/${path}`, request);
    await list.load();
  };
  return { api, session, list, change, actions: createActions(changed, "user", "assign", "role", "grant") };
}

/**
 * @param {import('../../services.js').Context} context
 * @returns {import('../../services.js').Page<import('../text.js').Words>}
 */
export function usersPage(context) {
  const model = createModel(context);
  const { session, list, actions } = model;
  return {
    actions,
    list: () => list,
    view: (words) => [
      h("p.summary", {}, words.user[session.hasUsers ? (session.isClosed ? "closed" : "on") : "off"]),
      loaded(words, list, (content) => [usersCard(words, model, content), rolesCard(words, model, content)]),
    ],
  };
}

/** @param {Words} words @param {Model} model @param {Content} content */
function usersCard(words, { api, session: { hasUsers, isClosed, isRoot }, list, change, actions }, { users, roles }) {
  const { user: text } = words;
  const fields = [
    field(words.login.name, "name", { required: true }),
    field(words.login.password, "password", { type: "password", required: true, autocomplete: "new-password" }),
    field(text.roles, "roles", { placeholder: text.rolesHint }),
  ];
  const create = (/** @type {Values} */ value) => {
    const wanted = value("roles").split(",").map((role) => role.trim()).filter(Boolean);
    return addUser(api, value("name"), value("password"), wanted).finally(() => list.load());
  };
  const rows = users.map(({ name, roles: own }) => {
    // The store keeps `root` and its role while its own users are on.
    const isKept = name === "root" && hasUsers && !isClosed;
    const items = own.map((role) => {
      const ask = () => actions.user.ask(words.sureRevoke(role, name), words.revoke, () => change("user/revoke", { name, role }));
      return h("li", {}, role, " ", isRoot && !(isKept && role === "root") && rowButton(words.revoke, `${name}: ${role}`, ask));
    });
    const remove = () => actions.user.ask(text.sureDelete(name), words.delete, () => change("user/delete", { name }));
    const shown = own.length > 0 ? h("ul.plain", {}, items) : words.none;
    return { key: name, cells: [name, shown, isRoot && !isKept && rowButton(words.delete, name, remove)] };
  });
  const pair = [choice(text.name, "user", users.map(({ name }) => name)), choice(text.role, "role", [...editable(roles), "root"])];
  const assign = (/** @type {Values} */ value) => change("user/grant", { user: value("user"), role: value("role") });
  const sure = (/** @type {Values} */ value) => words.role.sureAssign(value("role"), value("user"));
  return card(
    text.title,
    isRoot && form(words, actions.user, text.create, fields, create),
    users.length === 0 ? h("p", {}, text.empty) : table([text.name, text.roles, ""], rows),
    isRoot && users.length > 0 && form(words, actions.assign, words.role.assign, pair, assign, sure),
  );
}

/** @param {Content["roles"]} roles */
function editable(roles) {
  return roles.map(({ name }) => name).filter((name) => name !== "root");
}

/** @param {Words} words @param {Model} model @param {Content} content */
function rolesCard(words, model, { roles }) {
  const { session: { isRoot }, change, actions } = model;
  const { user, role: text } = words;
  const rows = roles.map(({ name, permissions }) => {
    if (name === "root") return { key: name, cells: [name, user.everything, ""] };
    const remove = () => actions.role.ask(text.sureDelete(name), words.delete, () => change("role/delete", { role: name }));
    const items = permissions.map((permission) => permissionItem(words, model, name, permission));
    const shown = items.length > 0 ? h("ul.plain", {}, items) : h("span.soft", {}, words.none);
    return { key: name, cells: [name, shown, isRoot && rowButton(words.delete, name, remove)] };
  });
  const fields = [
    choice(user.role, "role", editable(roles)),
    choice(user.may, "type", user.rights),
    choice(text.extent, "extent", text.extents),
    field(text.key, "key"),
  ];
  const grant = (/** @type {Values} */ value) => {
    const key = fromText(value("key"));
    if ((key.length === 0) !== (value("extent") === "all")) throw new Failure(text.needsKey, 3);
    const range = value("extent") === "key" ? { key: toBase64(key) } : toRequest(withPrefix(key));
    return change("role/grant", { name: value("role"), perm: { permType: value("type"), ...range } });
  };
  const create = (/** @type {Values} */ value) => change("role/add", { name: value("name") });
  return card(
    user.rolesTitle,
    isRoot && form(words, actions.role, text.create, [field(text.name, "name", { required: true })], create),
    rows.length > 0 && table([user.role, user.may, ""], rows),
    isRoot && editable(roles).length > 0 && [
      form(words, actions.grant, text.grant, fields, grant),
      model.api.keyspace === "" && h("p.soft", {}, text.topics),
    ],
  );
}

/** @param {Words} words @param {Model} model @param {string} role @param {Answer} permission */
function permissionItem(words, { session, change, actions }, role, permission) {
  const right = words.user.rights[/** @type {keyof Words["user"]["rights"]} */ (permission.permType ?? "READ")];
  const text = `${right}: ${keysText(words, permission)}`;
  const revoke = () => change("role/revoke", { role, key: permission.key, range_end: permission.range_end });
  const ask = () => actions.role.ask(words.sureRevoke(`“${text}”`, role), words.revoke, revoke);
  return h("li", {}, text, " ", session.isRoot && rowButton(words.revoke, `${role}: ${text}`, ask));
}

/**
 * @param {Words} words
 * @param {import('../../api.js').Answer} permission
 */
function keysText({ user: text }, permission) {
  const { from, to } = fromPermission(permission);
  if (!permission.range_end) return spell(from);
  if (!to) return from.length === 0 || (from.length === 1 && from[0] === 0) ? text.allKeys : text.onwards(spell(from));
  const end = prefixEnd(from);
  if (end && compare(end, fromBase64(permission.range_end)) === 0) return `${text.prefix} ${spell(from)}`;
  return text.between(spell(from), spell(to));
}
