// What a story is: a world, what is done in it, and the moments at which it stops to explain. The texts are in
// `text/stories-*.js`, under the same id, one for each moment.

/** @import { Told } from "../history.js" */
/** @import { Settings } from "../settings.js" */

/**
 * Describes an event by some of its fields, or of those of its message, request or reply. `to` is one of the receivers,
 * `text` the beginning of a text.
 * @typedef {{ kind: string, [field: string]: string | number | boolean }} Moment
 */

/**
 * @typedef {object} Story
 * @property {string} id
 * @property {Settings} settings with the planted bug
 * @property {string[]} acts in the form of `acts.js`
 * @property {string} violates the property that is violated first
 * @property {Moment[]} moments in the order in which they happen
 */

/**
 * @param {Moment} moment
 * @param {Told} event
 */
export function matches(moment, event) {
  /** @type {Record<string, unknown>} */
  const fields = { ...event.message, ...event.request, ...event.reply, ...event };
  return Object.entries(moment).every(([field, value]) => {
    if (field === "to") return event.all?.includes(Number(value)) ?? false;
    if (field === "text") return String(fields.text).startsWith(String(value));
    return String(fields[field]) === String(value);
  });
}

/**
 * The time of each moment: that of the first event that fits, after the one of the moment before. `undefined` if there
 * is none.
 * @param {Moment[]} moments
 * @param {Told[]} events
 * @returns {(number | undefined)[]}
 */
export function times(moments, events) {
  let from = -1;
  return moments.map((moment) => {
    if (from === events.length) return undefined;
    const next = events.findIndex((event, at) => at > from && matches(moment, event));
    from = next < 0 ? events.length : next;
    return events[from]?.t;
  });
}
