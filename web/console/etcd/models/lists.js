// Leases, users and roles, and keyspaces. Each list is read as a whole.

import { LONG_TIMEOUT } from "../../api.js";
import { fromBase64 } from "../../bytes.js";

/** @typedef {import('../../api.js').Api} Api */
/** @typedef {import('../../api.js').Answer} Answer */

/** Leases that are asked for their keys at a time. */
const PAGE = 50;

/** @typedef {{ id: string, seconds: number, granted: number, keys: Uint8Array[] }} Lease */

/**
 * The first leases, and how many there are.
 *
 * @param {Api} api
 * @param {number} pages
 * @returns {Promise<{ leases: Lease[], count: number }>}
 */
export async function readLeases(api, pages) {
  const { leases: all = [] } = await api.call("lease/leases");
  const ids = all.slice(0, pages * PAGE).map((/** @type {Answer} */ { ID }) => ID);
  /** @type {Lease[]} */
  const leases = [];
  // Browsers have few connections, so the questions go one after the other.
  for (const ID of ids) {
    const { TTL = 0, grantedTTL = 0, keys = [] } = await api.call("lease/timetolive", { ID, keys: true });
    // It has expired meanwhile.
    if (Number(TTL) >= 0) {
      leases.push({ id: ID, seconds: Number(TTL), granted: Number(grantedTTL), keys: keys.map(fromBase64) });
    }
  }
  return { leases, count: all.length };
}

/** @typedef {{ name: string, roles: string[] }} User */
/** @typedef {{ name: string, permissions: Answer[] }} Role */

/**
 * All users and roles, or the one who asks and theirs.
 *
 * @param {Api} api
 * @param {string} only the user who may see only this one; empty for all
 * @returns {Promise<{ users: User[], roles: Role[] }>}
 */
export async function readUsers(api, only) {
  const names = only ? [only] : ((await api.call("auth/user/list")).users ?? []);
  /** @type {User[]} */
  const users = await Promise.all(
    names.map(async (/** @type {string} */ name) => {
      const { roles = [] } = await api.call("auth/user/get", { name });
      return { name, roles };
    }),
  );
  const roleNames = only ? users.flatMap(({ roles }) => roles) : ((await api.call("auth/role/list")).roles ?? []);
  const roles = await Promise.all(
    roleNames.map(async (/** @type {string} */ name) => {
      const { perm = [] } = await api.call("auth/role/get", { role: name });
      return { name, permissions: perm };
    }),
  );
  return { users, roles };
}

/**
 * Create a user with these roles, which must exist.
 *
 * @param {Api} api
 * @param {string} name
 * @param {string} password
 * @param {string[]} roles
 */
export async function addUser(api, name, password, roles) {
  // A role that is missing fails here, before a user without it is left behind.
  for (const role of roles.filter((one) => one !== "root")) await api.call("auth/role/get", { role });
  await api.change("auth/user/add", { name, password });
  for (const role of roles) await api.change("auth/user/grant", { user: name, role });
}

/**
 * @typedef {{
 *   name: string, port: number, leader: string, revision: number, bytes: number, replicas: string[], joining: string[],
 *   leaving: string[], quota: number, access: "UNKNOWN" | "OPEN" | "CLOSED" | "OWN_USERS",
 * }} Keyspace
 */

/** @typedef {{ id: string, keyspace: string, keyspaces: string[], protocol: string, asked: number }} Transaction */

/**
 * Keyspaces, and transactions that wait for a decision.
 *
 * @param {Api} api
 * @returns {Promise<{ keyspaces: Keyspace[], inDoubt: Transaction[] }>}
 */
export async function readKeyspaces(api) {
  const [{ keyspaces = [] }, { transactions = [] }] = await Promise.all([
    api.call("keyspace/list", {}, AbortSignal.timeout(LONG_TIMEOUT)),
    api.call("transaction/list", {}, AbortSignal.timeout(LONG_TIMEOUT)),
  ]);
  return { keyspaces: keyspaces.map(toKeyspace), inDoubt: transactions.map(toTransaction) };
}

/**
 * @param {Answer} keyspace
 * @returns {Keyspace}
 */
function toKeyspace({ name, settings = {}, leader = "0", revision, in_use_bytes: bytes, ...rest }) {
  const { replicas = [], joining = [], leaving = [], access = "UNKNOWN" } = rest;
  return {
    ...{ name, port: settings.port ?? 0, leader, revision: Number(revision ?? 0), bytes: Number(bytes ?? 0) },
    ...{ replicas, joining, leaving, access, quota: Number(settings.quota_bytes ?? 0) },
  };
}

/**
 * @param {Answer} transaction
 * @returns {Transaction}
 */
function toTransaction({ id = "", keyspace = "", keyspaces = [], protocol = "PARALLEL", asked = 0 }) {
  return { id, keyspace, keyspaces, protocol, asked: Number(asked) };
}
