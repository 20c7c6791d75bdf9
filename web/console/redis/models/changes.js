// Creates and changes caches, with the same calls as `quorate cache`.

import { LONG_TIMEOUT } from "../../api.js";
import { toHex } from "../../bytes.js";
import { execute } from "./caches.js";

/** @typedef {import('../../api.js').Api} Api */
/** @typedef {import('../../api.js').Answer} Answer */

export function randomPassword() {
  return toHex(crypto.getRandomValues(new Uint8Array(16))).replaceAll(" ", "");
}

/** @param {Api} api @returns {Promise<Answer[]>} */
export async function listCaches(api) {
  return (await api.call("cache/list")).caches ?? [];
}

/** Sets the parameters that are not empty. @param {Api} api @param {number} id @param {Record<string, string>} parameters */
export async function configure(api, id, parameters) {
  const given = Object.entries(parameters).filter(([, value]) => value !== "").flat();
  if (given.length > 0) await execute(api, id, [["CONFIG", "SET", ...given]], AbortSignal.timeout(LONG_TIMEOUT), false);
}

/**
 * Creates a cache, or completes one whose creation was interrupted. Returns its password.
 *
 * @param {Api} api
 * @param {string} name
 * @param {object} settings
 * @param {Record<string, string>} parameters
 */
export async function createCache(api, name, settings, parameters) {
  const begun = (await listCaches(api)).find((cache) => cache.name === name && !cache.settings?.complete);
  const { id } = begun ?? (await api.change("cache/create", { name, settings })).cache;
  const password = randomPassword();
  // Unlike `requirepass`, this never replaces the password of a concurrent creation.
  await configure(api, id, { ...parameters, reads: "linearizable", "first-requirepass": password });
  await api.change("cache/set", { id, settings: { ...settings, complete: true } });
  return password;
}
