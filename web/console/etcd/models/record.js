// One key: its value, its history, and a draft of another value. Nothing is written over a change that the user has not seen: each
// write compares the revision of what the draft began with.

import { Failure, reason } from "../../api.js";
import { fromBase64, fromHex, fromText, isText, toBase64, toHex, toText } from "../../bytes.js";
import { Action } from "../../models/action.js";
import { single } from "../../ranges.js";
import { follow } from "./follow.js";

/** Older values that are read at a time, and changes that are kept of what was before a deletion. */
const STEPS = 10;
const KEPT = 50;

/** Milliseconds that it may take to find what was before a deletion. */
const TIMEOUT = 10_000;

/** @typedef {import('./follow.js').Change} Change */

/** A value that is being written, as a text, in hexadecimal if it is not text. @typedef {{ text: string, isHex: boolean, base: number }} Draft */

export class KeyRecord {
  /**
   * @param {import('../../api.js').Api} api
   * @param {Uint8Array} key
   * @param {() => void} changed
   */
  constructor(api, key, changed) {
    this.api = api;
    this.key = key;
    this.changed = changed;
    this.isLoaded = false;
    /** Newest first. The first is the present state, if there is one. @type {Change[]} */
    this.history = [];
    /** Why there is no older change: it is `created`, or the others are `compacted`. @type {'' | 'created' | 'compacted'} */
    this.beginning = "";
    /** Its history is being read, or the key is being written. */
    this.isReading = false;
    this.isWriting = false;
    /** @type {Draft | null} */
    this.draft = null;
    this.error = "";
    this.isSaved = false;
    /** How the value is shown: in hexadecimal, and with its end if it is long. */
    this.isHex = false;
    this.isWhole = false;
    /** Its result is false if the key had changed, and was therefore not deleted. @type {Action<boolean>} */
    this.removal = new Action(changed);
    this.ended = new AbortController();
  }

  /** The present record; null if there is none. */
  get current() {
    const [newest] = this.history;
    return newest?.isPut ? newest : null;
  }

  /** Somebody else has changed the key since the draft was begun. */
  get hasConflict() {
    return this.draft !== null && this.draft.base !== (this.current?.revision ?? 0);
  }

  /** Read the key, and follow it until {@link close}. */
  async open() {
    await this.#run(async () => {
      const { header, record } = await this.#read(0);
      if (record) this.history = [record];
      this.isLoaded = true;
      void this.#follow(Number(header.revision), record === null);
    });
    if (this.isLoaded) await this.older();
  }

  close() {
    this.ended.abort();
  }

  /** Read more of the history. */
  async older() {
    this.isReading = true;
    this.changed();
    try {
      await this.#readOlder();
    } catch (error) {
      this.error = reason(error);
    }
    this.isReading = false;
    this.changed();
  }

  /** @param {{ isHex?: boolean, isWhole?: boolean }} how */
  look({ isHex = this.isHex, isWhole = this.isWhole }) {
    this.isHex = isHex;
    this.isWhole = isWhole;
    this.changed();
  }

  /** Begin to write another value. A text box would change some characters, so values that have these are written in hexadecimal. */
  edit() {
    const value = this.current?.value ?? new Uint8Array();
    const isHex = !isText(value) || value.includes(13);
    this.draft = { text: isHex ? toHex(value) : (toText(value) ?? ""), isHex, base: this.current?.revision ?? 0 };
    this.removal.clear();
    this.#say("");
  }

  /** @param {string} text */
  type(text) {
    if (this.draft) this.draft.text = text;
    this.changed();
  }

  /** Write the same bytes in the other way, if there is one. */
  toggleHex() {
    const bytes = this.#bytes();
    if (!this.draft || !bytes) return;
    if (this.draft.isHex && !isText(bytes)) return;
    this.draft.isHex = !this.draft.isHex;
    this.draft.text = this.draft.isHex ? toHex(bytes) : (toText(bytes) ?? "");
    this.changed();
  }

  discard() {
    this.draft = null;
    this.#say("");
  }

  /** The user has seen the newest value, and wants the draft in its place. */
  rebase() {
    if (this.draft) this.draft.base = this.current?.revision ?? 0;
    this.#say("");
  }

  /** @returns {Promise<void>} */
  async save() {
    const value = this.#bytes();
    const { draft } = this;
    if (!draft || !value) return;
    const key = toBase64(this.key);
    const put = { key, value: toBase64(value), ignore_lease: draft.base !== 0 };
    this.isWriting = true;
    await this.#run(async () => {
      this.isSaved = (await this.#write(draft.base, { request_put: put })) > 0;
    });
    if (this.isSaved) this.draft = null;
    this.isWriting = false;
    this.changed();
  }

  /**
   * Returns false if the key has changed.
   *
   * @param {number} base the revision of the value that the user has agreed to delete
   */
  async remove(base) {
    this.#say("");
    const revision = await this.#write(base, { request_delete_range: { key: toBase64(this.key) } });
    if (revision > 0) this.#take({ isPut: false, key: this.key, value: new Uint8Array(), revision, version: 0, lease: "0" });
    return revision > 0;
  }

  /** The bytes of the draft; null if they are not hexadecimal digits. */
  #bytes() {
    if (!this.draft) return null;
    return this.draft.isHex ? fromHex(this.draft.text) : fromText(this.draft.text);
  }

  get isValid() {
    return this.#bytes() !== null;
  }

  /**
   * Returns the revision of the change, or 0 if the key has changed since `base`.
   *
   * @param {number} base the revision of the key's last change; 0 if there must be no such key
   * @param {object} operation
   */
  async #write(base, operation) {
    const compare = [{ key: toBase64(this.key), target: "MOD", result: "EQUAL", mod_revision: String(base) }];
    const { header, succeeded } = await this.api.call("kv/txn", { compare, success: [operation] });
    // The newest value arrives with the changes, too; they may be late. The write stands even if this read fails.
    await this.#read(0).then(({ record }) => this.#take(record), (error) => this.#say(reason(error)));
    return succeeded ? Number(header.revision) : 0;
  }

  /**
   * No read finds the history of a deleted key, so the watch of an absent key begins at the first revision.
   *
   * @param {number} opened the revision at which the key was read
   * @param {boolean} isAbsent
   */
  async #follow(opened, isAbsent) {
    /** Newest first. @type {Change[]} */
    let past = [];
    let isCompacted = false;
    try {
      for await (const { changes, compacted } of follow(this.api, [single(this.key)], isAbsent ? 1 : opened + 1, this.ended.signal)) {
        isCompacted ||= compacted > 0;
        const older = changes.filter(({ revision }) => revision <= opened);
        past = [...older.toReversed(), ...past].slice(0, KEPT);
        // After a put, at least its deletion is still to come.
        if (older.at(-1)?.isPut === false) {
          this.history = [...this.history.filter(({ revision }) => revision > opened), ...past];
          const isWhole = past.length < KEPT && past.at(-1)?.version === 1;
          this.beginning = !isWhole ? "" : isCompacted ? "compacted" : "created";
        }
        for (const change of changes.slice(older.length)) this.#take(change);
        if (changes.length > 0) this.changed();
      }
    } catch (error) {
      this.#say(reason(error));
    }
  }

  /** @param {Change | null} change */
  #take(change) {
    if (!change || change.revision <= (this.history[0]?.revision ?? 0)) return;
    this.history = [change, ...this.history];
    this.removal.withdraw();
  }

  /**
   * @param {number} revision 0 for the newest
   * @returns {Promise<{ header: import('../../api.js').Answer, record: Change | null }>}
   */
  async #read(revision) {
    const { header, kvs = [] } = await this.api.call("kv/range", { key: toBase64(this.key), revision });
    const [kv] = kvs;
    if (!kv) return { header, record: null };
    const [version, modified] = [Number(kv.version), Number(kv.mod_revision)];
    return {
      header,
      record: { isPut: true, key: this.key, value: fromBase64(kv.value), revision: modified, version, lease: kv.lease ?? "0" },
    };
  }

  /** Step back from the oldest change that is known, and read what was there before a deletion at once. */
  async #readOlder() {
    for (let step = 0; step < STEPS && this.beginning === ""; step += 1) {
      const oldest = this.history.at(-1);
      if (!oldest || oldest.version === 1) {
        await this.#readBefore(oldest?.revision ?? 0);
        return;
      }
      try {
        const { record } = await this.#read(oldest.revision - 1);
        if (record) this.history = [...this.history, record];
        else this.beginning = "created";
      } catch (error) {
        if (!(error instanceof Failure) || !error.message.includes("compacted")) throw error;
        this.beginning = "compacted";
      }
    }
  }

  /**
   * The changes before the one that created the key.
   *
   * @param {number} created 0 if the key is not there, in which case `#follow` finds its history
   */
  async #readBefore(created) {
    /** @type {"created" | "compacted"} */
    let beginning = "created";
    if (created === 0) {
      this.beginning = beginning;
      return;
    }
    const ended = new AbortController();
    const signal = AbortSignal.any([ended.signal, this.ended.signal, AbortSignal.timeout(TIMEOUT)]);
    /** @type {Change[]} */
    let found = [];
    for await (const { changes, compacted } of follow(this.api, [single(this.key)], 1, signal)) {
      if (compacted > 0) beginning = "compacted";
      found = [...found, ...changes.filter(({ revision }) => revision < created)].slice(-KEPT);
      if (changes.some(({ revision }) => revision >= created)) {
        this.beginning = beginning;
        break;
      }
    }
    ended.abort();
    // It has taken too long, and can be tried again.
    if (this.beginning === "") return;
    this.history = [...this.history, ...found.toReversed()];
  }

  /** @param {() => Promise<void>} task */
  async #run(task) {
    this.#say("");
    try {
      await task();
    } catch (error) {
      this.error = reason(error);
    }
    this.changed();
  }

  /** @param {string} error */
  #say(error) {
    this.error = error;
    this.isSaved = false;
    this.changed();
  }
}
