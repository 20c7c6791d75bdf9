// Redis's wire format, version 2. Strings stay bytes.

import { fromText, spell } from "../bytes.js";

/** @typedef {(string | Uint8Array)[]} Command */

/** @param {Command[]} commands */
export function encode(commands) {
  const bulk = (/** @type {string | Uint8Array} */ word) => {
    const bytes = typeof word === "string" ? fromText(word) : word;
    return [...fromText(`$${bytes.length}\r\n`), ...bytes, 13, 10];
  };
  return Uint8Array.from(commands.flatMap((words) => [...fromText(`*${words.length}\r\n`), ...words.flatMap(bulk)]));
}

/**
 * Each reply is a status as text, bytes, a number, null, an `Error`, or an array of these.
 *
 * @param {Uint8Array} bytes
 */
export function decode(bytes) {
  let at = 0;
  /** @returns {any} */
  const next = () => {
    const end = bytes.indexOf(13, at);
    if (end < 0) throw new Error("the cache's reply is incomplete");
    const kind = String.fromCharCode(bytes[at] ?? 0);
    const line = spell(bytes.subarray(at + 1, end));
    const number = Number(line);
    at = end + 2;
    if (kind === "+") return line;
    if (kind === "-") return new Error(line);
    if (kind === ":") return number;
    if (number < 0) return null;
    if (kind === "*") return Array.from({ length: number }, next);
    at += number + 2;
    return bytes.subarray(end + 2, at - 2);
  };
  const replies = [];
  while (at < bytes.length) replies.push(next());
  return replies;
}
