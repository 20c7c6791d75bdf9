// The texts of the page in the visitor's language. A language is a file beside this one, with the same keys as `en.js`.

import { protocolOf } from "../settings.js";
import { words as en } from "./en.js";
import { words as zh } from "./zh.js";

/** @import { Told } from "../history.js" */

/** @typedef {typeof en} Words */
/** @typedef {{ title: string, mistake: string, rule: string, steps: string[] }} StoryText */
/** @typedef {Record<string, StoryText>} StoryTexts */

/** The fields of a message. @typedef {{ [field: string]: string | number | boolean }} Fields */

/**
 * A message in words, for its sender, its receivers and its fields: a sentence, and a remark for the diagram.
 * @typedef {(node: number, to: number[], fields: Fields) => [string, string]} Tell
 */

/** An event in words, by its kind. @typedef {(event: Told) => [string, string] | null} TellEvent */

/** @type {Record<string, Words>} */
export const LANGUAGES = { en, zh };

/** @type {(words: Words, protocol: string) => string} */
export const nameOf = (words, protocol) => words.names[/** @type {keyof Words["names"]} */ (protocol)] ?? protocolOf(protocol).name;

/**
 * An event as a sentence or, if `isShort`, as a remark. Empty if it is not worth telling.
 * @param {Words} words
 * @param {Told} event
 * @param {boolean} isShort
 */
export function tell(words, event, isShort = false) {
  const { world = "consensus" } = event;
  const pair = event.kind === "send"
    ? words.messages[world][event.name ?? ""]?.(event.node ?? 0, event.all ?? [], event.message ?? {})
    : words.events[world][event.kind]?.(event);
  return pair?.[isShort ? 1 : 0] ?? "";
}
