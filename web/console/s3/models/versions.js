// The versions of objects, and the metadata of one version.

import { List } from "../../models/lists.js";

/** @typedef {import('../../api.js').Api} Api */
/** @typedef {import('../../api.js').Answer} Answer */

/**
 * An object. Only a listing of versions sets the optional fields.
 *
 * @typedef {{
 *   key: string, size: number, modified: number, etag: string, version?: string, isMarker?: boolean, isLatest?: boolean,
 * }} Summary
 */

/** Where a page begins. @typedef {{ after: string, after_version?: string }} Cursor */
/** @typedef {{ objects: Summary[], folders: string[], next: Cursor | null }} Page */

/** The number of an object's versions on a page. */
const PAGE = 20;

/** @param {Answer} object @returns {Summary} */
export function summary({ key, size = 0, modified_ms: modified = 0, etag = "" }) {
  return { key, size: Number(size), modified: Number(modified), etag };
}

/** @param {Api} api @param {object} request @returns {Promise<Page>} */
export async function readVersions(api, request) {
  const { versions = [], folders = [], next, next_version: last = "" } = await api.call("files/object/version/list", request);
  const entry = (/** @type {Answer} */ { object, version, delete_marker: isMarker = false, latest: isLatest = false }) =>
    ({ ...summary(object), version, isMarker, isLatest });
  return { objects: versions.map(entry), folders, next: next ? { after: next, after_version: last } : null };
}

/** A page of one object's versions, and the metadata of the chosen version. */
export class Details {
  /** @param {Api} api @param {() => void} changed @param {string} bucket @param {Summary} object */
  constructor(api, changed, bucket, { key, version = "" }) {
    this.api = api;
    this.changed = changed;
    this.bucket = bucket;
    this.key = key;
    /** Empty for the latest version. */
    this.version = version;
    /** @type {Cursor[]} */
    this.turned = [];
    this.list = this.#load();
  }

  /** @param {string} version */
  choose(version) {
    const { content } = this.list;
    this.version = version;
    this.list = this.#load();
    // The table stays while the metadata are read, so that its button keeps the focus.
    this.list.content = content;
  }

  /** @param {Cursor | null} next null for the page before */
  turn(next) {
    this.turned = next ? [...this.turned, next] : this.turned.slice(0, -1);
    this.list = this.#load();
    this.changed();
  }

  /** Each choice has a list of its own, so that a late answer cannot replace a newer one. */
  #load() {
    const { api, bucket, key, version } = this;
    const request = { bucket, prefix: key, exact: true, limit: PAGE, ...this.turned.at(-1) };
    const read = () => Promise.all([api.call("files/object/head", { bucket, key, version }), readVersions(api, request)]);
    const list = new List(read, this.changed);
    void list.load();
    return list;
  }
}
