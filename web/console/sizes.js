// Quotas and limits, in the units of the command line: KB, MB, GB and TB are powers of 1024.

import { Failure } from "./api.js";

const UNITS = ["B", "KB", "MB", "GB", "TB"];

/**
 * Returns the bytes as the API takes them. Only 0 needs no unit, so that a forgotten one sets no tiny quota.
 *
 * @param {import('./views/parts.js').Words} words
 * @param {string} text such as `256MB`, `2GiB` or `64Mi`
 */
export function parseQuota(words, text) {
  if (text.trim() === "0") return "0";
  const [, digits, prefix = ""] = /^(\d+) *(?:B|([KMGT])(?:B|IB?))$/u.exec(text.trim().toUpperCase()) ?? [];
  const bytes = digits === undefined ? null : BigInt(digits) << BigInt(10 * UNITS.indexOf(`${prefix}B`));
  if (bytes === null || bytes >= 2n ** 64n) throw new Failure(words.badSize(text), 3);
  return String(bytes);
}

/** Formats a limit exactly. @param {number | string} bytes */
export function formatQuota(bytes) {
  let amount = BigInt(bytes);
  let at = 0;
  for (; amount > 0n && amount % 1024n === 0n && at < UNITS.length - 1; at += 1) amount /= 1024n;
  return `${amount}${UNITS[at]}`;
}

/** Formats a measured size in the same units, and its limit unless that is 0. @param {number} bytes */
export function formatUsage(bytes, limit = 0) {
  const at = Math.max(0, UNITS.findLastIndex((_, power) => bytes >= 1024 ** power));
  return `${Number((bytes / 1024 ** at).toFixed(1))}${UNITS[at]}${limit > 0 ? ` / ${formatQuota(limit)}` : ""}`;
}
