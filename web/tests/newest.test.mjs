// The console finds the newest records of a partition whose offsets have gaps.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Api } from "../console/api.js";
import { Topic } from "../console/kafka/models/topics.js";

const PAGE_RECORDS = 100;

/** @param {number} first @param {number} count */
const sequence = (first, count) => Array.from({ length: count }, (_, at) => first + at);

/** Returns the offsets that are shown of a partition with these records. @param {number[]} offsets @param {number} end */
async function shown(offsets, end) {
  const api = new Api();
  api.call = (path, request) => {
    if (path !== "topic/read") return Promise.resolve({ partitions: [{ answers: true, stable_offset: end, end_offset: end }] });
    const from = Number(/** @type {{ from: { offset: string }[] }} */ (request).from[0]?.offset);
    const records = offsets.filter((offset) => offset >= from).slice(0, PAGE_RECORDS).map((offset) => ({ offset }));
    return Promise.resolve({ records, gap_ends: records.length > 0 ? [] : [{ offset: end }] });
  };
  const { list } = new Topic(api, () => undefined, "t", 0);
  await list.load();
  return list.content?.newest.records.map(({ offset }) => Number(offset)).toReversed();
}

test("the newest records are shown across a restore and aborted records", async () => {
  const restored = 3_700_000_000_000_000;
  const offsets = [...sequence(0, 10_000), ...sequence(restored, 3)];
  assert.deepEqual(await shown(offsets, restored + 3), offsets.slice(-20));
  assert.deepEqual(await shown(offsets, restored + 500), offsets.slice(-20));
  assert.deepEqual(await shown([0, 700], 1_000), [0, 700]);
});
