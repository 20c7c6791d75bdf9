// A search in the records of a topic. It reads one partition after the other, in steps of bounded size.

import { fromText, toBase64 } from "../../bytes.js";
import { Action } from "../../models/action.js";
import { toRecord } from "./topics.js";

/** @typedef {import('../../api.js').Answer} Answer */

/** A step ends after this many matches, or this many requests of about a megabyte each. */
const MAX_MATCHES = 50;
const MAX_READS = 32;

export class Search {
  /**
   * @param {import('./topics.js').Topic} topic
   * @param {{ text: string, partition: number | null, from: bigint }} query
   */
  constructor({ api, name, changed }, query) {
    this.api = api;
    this.name = name;
    this.query = query;
    /** The text with one character for each byte, as `atob` returns it. */
    this.needle = atob(toBase64(fromText(query.text)));
    /** What is left to read. @type {{ partition: number, next: bigint, end: bigint }[] | null} */
    this.ranges = null;
    /** The partitions that do not answer. @type {number[]} */
    this.silent = [];
    /** The matches of the last step. @type {(import('./topics.js').TopicRecord & { partition: number })[]} */
    this.found = [];
    this.matches = 0;
    this.read = 0;
    this.action = new Action(changed);
  }

  get isDone() {
    return this.ranges?.length === 0;
  }

  step() {
    return this.action.run(async () => {
      this.found = [];
      this.ranges ??= await this.#plan();
      for (let reads = 0; reads < MAX_READS && this.found.length < MAX_MATCHES; reads += 1) {
        const [range] = this.ranges;
        if (!range) return;
        await this.#advance(range);
        if (range.next >= range.end) this.ranges.shift();
        this.action.changed();
      }
    });
  }

  async #plan() {
    const { partition: only, from } = this.query;
    /** @type {Answer[]} */
    const partitions = (await this.api.call("topic/get", { name: this.name })).partitions ?? [];
    return partitions.flatMap(({ answers, start_offset: start = 0, stable_offset: end = 0 }, partition) => {
      if (only !== null && partition !== only) return [];
      if (!answers) this.silent.push(partition);
      const next = from > BigInt(start) ? from : BigInt(start);
      return next < BigInt(end) ? [{ partition, next, end: BigInt(end) }] : [];
    });
  }

  /** @param {{ partition: number, next: bigint }} range */
  async #advance(range) {
    const { partition } = range;
    const from = [{ partition, offset: String(range.next) }];
    const { records = [], gap_ends: gaps = [] } = await this.api.call("topic/read", { name: this.name, from });
    if (records.length === 0) range.next = BigInt(gaps[0]?.offset ?? range.next);
    for (const record of records) {
      if (this.found.length === MAX_MATCHES) return;
      range.next = BigInt(record.offset ?? 0) + 1n;
      this.read += 1;
      const parts = [record.key, record.value, ...(record.headers ?? []).flatMap(Object.values)];
      if (!parts.some((part) => atob(part ?? "").includes(this.needle))) continue;
      this.found.push({ ...toRecord(record), partition });
      this.matches += 1;
    }
  }
}
