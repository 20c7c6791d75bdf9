// What a tour is: steps, each of which plays a part of a run beside a text. A tour is loaded when it is opened.

/** @import { Settings } from "../settings.js" */
/** @import { Moment } from "../stories/story.js" */

/** @typedef {{ settings: Settings, acts: string[] }} Plot */

/**
 * `happens`, `never` and `ends` repeat what the text claims, in a form that `tests/tours.test.mjs` checks.
 * @typedef {object} Step
 * @property {Plot} plot
 * @property {[number, number]} plays from when until when, in milliseconds
 * @property {Moment[]} [happens] in this order; side by side, `protocol` restricts a moment to one run
 * @property {Moment[]} [never]
 * @property {string} [ends] the state of the nodes, as `describe` in the test writes it
 * @property {[string, string]} en title and text, with the textbook's terms between asterisks
 * @property {[string, string]} zh
 */

/**
 * @param {string} name a protocol, or `all`
 * @returns {Promise<Step[]>}
 */
export const loadTour = async (name) => (await import(`./${name}.js`)).STEPS;

/**
 * One act for each link between two groups of nodes.
 * @param {string} act such as `1800 cut`
 * @param {number[]} some
 * @param {number[]} others
 */
export const between = (act, some, others) => some.flatMap((a) => others.map((b) => `${act} ${a} ${b}`));

/** @type {(node: number, name: string, fields?: Omit<Moment, "kind">) => Moment} */
export const sends = (node, name, fields) => ({ kind: "send", node, name, ...fields });

/** The client gets a reply. @param {string} name */
export const hears = (name) => ({ kind: "reply", name });
