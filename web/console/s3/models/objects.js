// The objects of a bucket: one page of one folder, and the uploads and downloads that are under way.
//
// Keys travel in the bodies of requests and never in a URL, where a browser would turn `a/../b` into `b`.

import { Failure, reason } from "../../api.js";
import { fromBase64 } from "../../bytes.js";
import { Action } from "../../models/action.js";
import { List } from "../../models/lists.js";
import { Details, readVersions, summary } from "./versions.js";

/** @typedef {import('../../api.js').Api} Api */
/** @typedef {import('./versions.js').Cursor} Cursor */
/** @typedef {import('./versions.js').Page} Page */
/** @typedef {import('./versions.js').Summary} Summary */

/** Objects and folders on a page. */
const PAGE = 100;

/** Transfers that have ended and are still shown. */
const KEPT = 20;

/** Milliseconds that one piece of a download may take. */
const PIECE_TIMEOUT = 120_000;

/** The messages of failures that the page itself finds. Views have words for them. */
export const EXISTS = "exists";
export const CANCELLED = "cancelled";

/**
 * @typedef {{
 *   id: number, isUpload: boolean, key: string, done: number, size: number, hasEnded: boolean, error: string, stop: AbortController,
 * }} Transfer
 */

export class Objects {
  /**
   * @param {Api} api
   * @param {() => void} changed
   */
  constructor(api, changed) {
    this.api = api;
    this.changed = changed;
    this.bucket = "";
    /** A folder, and the beginning of the names in it. */
    this.prefix = "";
    /** Where each page after the first begins, up to the one that is shown. @type {Cursor[]} */
    this.turned = [];
    this.hasVersions = false;
    /** The object that is shown in place of its folder. @type {Details | null} */
    this.details = null;
    this.list = this.#page();
    /** @type {Transfer[]} */
    this.transfers = [];
    this.started = 0;
    /** The object to which a link is being made. @type {{ key: string, action: Action<string> } | null} */
    this.shared = null;
  }

  /** @param {string | null} key null closes the form */
  share(key) {
    this.shared = key === null ? null : { key, action: new Action(this.changed) };
    this.changed();
  }

  /** @param {Summary | null} object null returns to the folder */
  inspect(object) {
    this.details = object && new Details(this.api, this.changed, this.bucket, object);
    this.changed();
  }

  /** @param {boolean} isOn whether folders list all versions and delete markers */
  showVersions(isOn) {
    this.hasVersions = isOn;
    this.turned = [];
    this.turn(null);
  }

  get folder() {
    return this.prefix.slice(0, this.prefix.lastIndexOf("/") + 1);
  }

  /** @param {string} path a bucket, a slash and a prefix */
  open(path) {
    const [bucket = "", ...rest] = path.split("/");
    this.bucket = bucket;
    this.shared = null;
    this.details = null;
    this.prefix = rest.join("/");
    this.turned = [];
    this.list = this.#page();
  }

  /** @param {Cursor | null} next null for the page before */
  turn(next) {
    this.turned = next ? [...this.turned, next] : this.turned.slice(0, -1);
    this.list = this.#page();
    void this.list.load();
    this.changed();
  }

  /** Each page is a list of its own, so that a late answer cannot appear under another folder's name. */
  #page() {
    const request = { bucket: this.bucket, prefix: this.prefix, after: "", limit: PAGE, ...this.turned.at(-1) };
    const read = this.hasVersions ? readVersions : readPage;
    return new List(() => read(this.api, request), this.changed);
  }

  /** Fails if the object has other content by now. @param {string} bucket @param {Summary} object as the user saw it */
  async delete(bucket, { key, etag }) {
    await this.api.change("files/object/delete", { bucket, key, etag }).finally(() => this.list.load());
    const page = this.list.content;
    if (this.turned.length > 0 && page?.next === null && page.objects.length + page.folders.length === 0) this.turn(null);
  }

  /**
   * Store files, one after the other.
   *
   * @param {File[]} files
   * @param {string} folder
   * @param {boolean} replace
   */
  async upload(files, folder, replace) {
    const { api, bucket } = this;
    const prefix = folder === "" || folder.endsWith("/") ? folder : `${folder}/`;
    const queue = files.map((file) => ({ file, transfer: this.#begin(true, prefix + file.name, file.size) }));
    for (const { file, transfer } of queue) {
      const { key, size, stop } = transfer;
      await this.#carryOut(transfer, async () => {
        // The store checks this, too, but only once all bytes have been sent.
        const { objects } = await readPage(api, { bucket, prefix: key, limit: 1 });
        if (!replace && objects[0]?.key === key) throw new Failure(EXISTS, 6);
        const request = { bucket, key, size, content_type: file.type, replace };
        await api.upload("files/object/put", request, file, stop.signal, (sent) => this.#advance(transfer, sent));
      });
      void this.list.load();
    }
  }

  /**
   * Read an object piece by piece. Browsers keep the pieces of a large one on the disk.
   *
   * @param {Summary} object
   * @param {(content: Blob[]) => void} save
   */
  async download({ key, size, version }, save) {
    const { api, bucket } = this;
    const transfer = this.#begin(false, key, size);
    await this.#carryOut(transfer, async () => {
      const pieces = [];
      let etag = "";
      do {
        const signal = AbortSignal.any([transfer.stop.signal, AbortSignal.timeout(PIECE_TIMEOUT)]);
        const read = { bucket, key, offset: transfer.done, etag };
        const { object, data } = version
          ? await api.call("files/object/version/read", { read, version }, signal)
          : await api.call("files/object/read", read, signal);
        const bytes = fromBase64(data);
        etag = object.etag;
        transfer.size = Number(object.size ?? 0);
        if (bytes.length === 0 && transfer.done < transfer.size) throw new Failure("the object ends early", 15);
        pieces.push(new Blob([bytes]));
        this.#advance(transfer, transfer.done + bytes.length);
      } while (transfer.done < transfer.size);
      save(pieces);
    });
  }

  /** End all transfers. */
  stop() {
    for (const { stop } of this.transfers) stop.abort();
  }

  /** Forget the transfers that have ended. */
  clear() {
    this.transfers = this.transfers.filter(({ hasEnded }) => !hasEnded);
    this.changed();
  }

  /** @param {boolean} isUpload @param {string} key @param {number} size */
  #begin(isUpload, key, size) {
    this.started += 1;
    const transfer = { id: this.started, isUpload, key, done: 0, size, hasEnded: false, error: "", stop: new AbortController() };
    this.transfers.push(transfer);
    this.changed();
    return transfer;
  }

  /** @param {Transfer} transfer @param {number} done */
  #advance(transfer, done) {
    transfer.done = Math.min(done, transfer.size);
    this.changed();
  }

  /** @param {Transfer} transfer @param {() => Promise<void>} work */
  async #carryOut(transfer, work) {
    try {
      transfer.stop.signal.throwIfAborted();
      await work();
    } catch (error) {
      transfer.error = transfer.stop.signal.aborted ? CANCELLED : reason(error);
    }
    transfer.hasEnded = true;
    // A failure stays until it is cleared.
    const old = new Set(this.transfers.filter(({ hasEnded, error }) => hasEnded && error === "").slice(0, -KEPT));
    this.transfers = this.transfers.filter((one) => !old.has(one));
    this.changed();
  }
}

/**
 * @param {Api} api
 * @param {object} request
 * @returns {Promise<Page>}
 */
async function readPage(api, request) {
  const { objects = [], folders = [], next = "" } = await api.call("files/object/list", request);
  return { objects: objects.map(summary), folders, next: next ? { after: next } : null };
}
