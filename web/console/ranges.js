// Ranges of keys, as requests and permissions have them.

import { after, compare, fromBase64, prefixEnd, toBase64 } from "./bytes.js";

/**
 * A half-open range of keys. A null end means no upper bound.
 *
 * @typedef {{ from: Uint8Array, to: Uint8Array | null }} Range
 */

/** @type {Range} */
export const EVERYTHING = { from: new Uint8Array(1), to: null };

/**
 * @param {Uint8Array} prefix
 * @returns {Range}
 */
export function withPrefix(prefix) {
  return prefix.length === 0 ? EVERYTHING : { from: prefix, to: prefixEnd(prefix) };
}

/**
 * @param {Uint8Array} key
 * @returns {Range}
 */
export function single(key) {
  return { from: key, to: after(key) };
}

/**
 * The fields of a request.
 *
 * @param {Range} range
 */
export function toRequest({ from, to }) {
  return { key: toBase64(from), range_end: toBase64(to ?? new Uint8Array(1)) };
}

/**
 * The range of a permission.
 *
 * @param {{ key?: string, range_end?: string }} permission
 * @returns {Range}
 */
export function fromPermission(permission) {
  const from = fromBase64(permission.key);
  const end = fromBase64(permission.range_end);
  if (end.length === 0) return single(from);
  return { from, to: end.length === 1 && end[0] === 0 ? null : end };
}

/**
 * The same keys in as few ranges as possible, in order.
 *
 * @param {Range[]} ranges
 * @returns {Range[]}
 */
export function merge(ranges) {
  /** @type {Range[]} */
  const merged = [];
  for (const range of ranges.toSorted((a, b) => compare(a.from, b.from))) {
    // Kafka's ACLs are stored as ranges that contain no key.
    if (range.to && compare(range.from, range.to) >= 0) continue;
    const last = merged.at(-1);
    if (!last || (last.to && compare(range.from, last.to) > 0)) merged.push({ ...range });
    else if (last.to && (!range.to || compare(range.to, last.to) > 0)) last.to = range.to;
  }
  return merged;
}

/**
 * The intersection of `ranges` and `within`.
 *
 * @param {Range[]} ranges
 * @param {Range} within
 * @returns {Range[]}
 */
export function intersect(ranges, within) {
  return ranges.flatMap((range) => {
    const from = compare(range.from, within.from) > 0 ? range.from : within.from;
    const ends = [range.to, within.to].filter((end) => end !== null);
    const to = ends.toSorted(compare)[0] ?? null;
    return to && compare(from, to) >= 0 ? [] : [{ from, to }];
  });
}

/**
 * Returns true if the key is in one of the ranges.
 *
 * @param {Range[]} ranges
 * @param {Uint8Array} key
 */
export function covers(ranges, key) {
  return ranges.some(({ from, to }) => compare(from, key) <= 0 && (!to || compare(key, to) < 0));
}
