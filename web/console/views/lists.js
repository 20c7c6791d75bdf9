// Leases, users and roles.

import { hex } from "../api.js";
import { compare, fromBase64, prefixEnd, spell } from "../bytes.js";
import { h } from "../dom.js";
import { addUser } from "../models/lists.js";
import { fromPermission } from "../ranges.js";
import { field, form, rowButton } from "./form.js";
import { button, keyLink, loaded, table } from "./parts.js";

/** @typedef {import('./parts.js').Words} Words */

/** Keys of a lease that are shown. */
const KEYS = 20;

/**
 * @template T
 * @typedef {import('../models/lists.js').List<T>} List
 */

/**
 * @param {Words} words
 * @param {List<Awaited<ReturnType<typeof import('../models/lists.js').readLeases>>>} list
 */
export function leasesView(words, list) {
  const { lease: text } = words;
  return h(
    "section.card",
    {},
    h("h2", {}, text.title),
    h("p.soft", {}, text.why),
    loaded(words, list, ({ leases, count }) => {
      if (count === 0) return h("p", {}, text.empty);
      const rows = leases.map(({ id, seconds, granted, keys }) => ({
        key: id,
        cells: [hex(id), text.seconds(seconds, granted), keysOf(words, keys)],
      }));
      return [table([text.id, text.left, text.keys], rows), leases.length < count && button(words.more, () => void list.more())];
    }),
  );
}

/**
 * @param {Words} words
 * @param {Uint8Array[]} keys
 */
function keysOf(words, keys) {
  if (keys.length === 0) return h("span.soft", {}, words.none);
  return h(
    "ul.plain",
    {},
    keys.slice(0, KEYS).map((key) => h("li", {}, keyLink(key))),
    keys.length > KEYS && h("li.soft", {}, words.lease.rest(keys.length - KEYS)),
  );
}

/**
 * @param {Words} words
 * @param {import('../models/scope.js').Scope} scope
 */
export function usersView(words, { api, session: { hasUsers, isClosed, isRoot }, data: { users: list, actions } }) {
  const { user: text } = words;
  const fields = [
    field(words.login.name, "name", { required: true }),
    field(words.login.password, "password", { type: "password", required: true, autocomplete: "new-password" }),
    field(text.roles, "roles", { placeholder: text.rolesHint }),
  ];
  const create = (/** @type {(name: string) => string} */ value) => {
    const roles = value("roles").split(",").map((role) => role.trim()).filter(Boolean);
    return addUser(api, value("name"), value("password"), roles).finally(() => list.load());
  };
  const remove = async (/** @type {string} */ name) => {
    await api.change("auth/user/delete", { name });
    await list.load();
  };
  // The store keeps `root` while its own users are on.
  const canDelete = (/** @type {string} */ name) => isRoot && (name !== "root" || !hasUsers || isClosed);
  const removal = (/** @type {string} */ name) =>
    canDelete(name) && rowButton(words.key.delete, name, () => actions.user.ask(text.sureDelete(name), words.key.delete, () => remove(name)));
  return [
    h("p.summary", {}, hasUsers ? (isClosed ? text.closed : text.on) : text.off),
    loaded(words, list, ({ users, roles }) => [
      h(
        "section.card",
        {},
        h("h2", {}, text.title),
        isRoot && form(words, actions.user, text.create, fields, create),
        users.length === 0
          ? h("p", {}, text.empty)
          : table(
              [text.name, text.roles, ""],
              users.map(({ name, roles: own }) => ({ key: name, cells: [name, own.join(", ") || words.none, removal(name)] })),
            ),
      ),
      roles.length > 0 &&
        h(
          "section.card",
          {},
          h("h2", {}, text.rolesTitle),
          table(
            [text.role, text.may],
            roles.map(({ name, permissions }) => ({ key: name, cells: [name, rights(words, name, permissions)] })),
          ),
        ),
    ]),
  ];
}

/**
 * @param {Words} words
 * @param {string} role
 * @param {import('../api.js').Answer[]} permissions
 */
function rights(words, role, permissions) {
  const { user: text } = words;
  if (role === "root") return text.everything;
  if (permissions.length === 0) return h("span.soft", {}, words.none);
  return h(
    "ul.plain",
    {},
    permissions.map((permission) => {
      const right = /** @type {keyof typeof text.rights} */ (permission.permType ?? "READ");
      return h("li", {}, `${text.rights[right]}: `, keysText(words, permission));
    }),
  );
}

/**
 * @param {Words} words
 * @param {import('../api.js').Answer} permission
 */
function keysText({ user: text }, permission) {
  const { from, to } = fromPermission(permission);
  if (!permission.range_end) return h("code", {}, spell(from));
  if (!to) return from.length === 0 || (from.length === 1 && from[0] === 0) ? text.allKeys : text.onwards(spell(from));
  const end = prefixEnd(from);
  if (end && compare(end, fromBase64(permission.range_end)) === 0) return [`${text.prefix} `, h("code", {}, spell(from))];
  return text.between(spell(from), spell(to));
}
