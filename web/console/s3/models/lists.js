// Buckets and access keys. Each list is read as a whole.

import { LONG_TIMEOUT } from "../../api.js";

/** @typedef {import('../../api.js').Api} Api */
/** @typedef {import('../../api.js').Answer} Answer */

/**
 * `bytes` is null while they are not counted.
 *
 * @typedef {{
 *   name: string, answers: boolean, objects: number, bytes: number | null,
 *   joining: string[], leaving: string[], quota: number, hasLock: boolean, encrypts: boolean,
 * }} Bucket
 */

/**
 * @param {Api} api
 * @returns {Promise<Bucket[]>}
 */
export async function readBuckets(api) {
  const { buckets = [] } = await api.call("files/bucket/list", {}, AbortSignal.timeout(LONG_TIMEOUT));
  return buckets.map(toBucket);
}

/**
 * @param {Answer} bucket
 * @returns {Bucket}
 */
function toBucket({ name, answers = false, objects = 0, bytes = 0, counted, joining = [], leaving = [], settings = {} }) {
  const { quota_bytes: quota = 0, object_lock: hasLock = false, encrypts = false } = settings;
  const own = { quota: Number(quota), hasLock, encrypts };
  return { name, answers, objects: Number(objects), bytes: counted ? Number(bytes) : null, joining, leaving, ...own };
}

/** @typedef {{ id: string, name: string, created: number, grants: { bucket: string, access: "READ" | "WRITE" | "ADMIN" }[] }} AccessKey */

/**
 * @param {Api} api
 * @returns {Promise<AccessKey[]>}
 */
export async function readAccessKeys(api) {
  const { keys = [] } = await api.call("files/key/list", {}, AbortSignal.timeout(LONG_TIMEOUT));
  const grant = (/** @type {Answer} */ { bucket = "", access = "READ" }) => ({ bucket, access });
  return keys.map((/** @type {Answer} */ { id, name = "", created_ms: created = 0, grants = [] }) =>
    ({ id, name, created: Number(created), grants: grants.map(grant) }));
}
