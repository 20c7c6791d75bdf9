// What a scene is, and the elements that all scenes are drawn with.

import { make } from "../dom.js";

/** @typedef {typeof import("./text/en.js").texts} Texts */

/**
 * @template State
 * @typedef {object} Scene
 * @property {string} page its page in the manual
 * @property {string[]} sources the files that play
 * @property {string[]} tour the acts that each step adds, separated by commas; `reset` discards all earlier ones
 * @property {(acts: string[]) => Promise<State>} [replay] gives the state from a recording instead of the module
 * @property {(state: State, texts: Texts) => Element[]} draw
 */

/**
 * @param {string} className
 * @param {(Node | string)[]} children
 */
export function box(className, ...children) {
  const element = make("div", "", className);
  element.append(...children);
  return element;
}

/**
 * Sets custom properties, from which the style sheet takes places and sizes.
 * @param {HTMLElement} element
 * @param {Record<string, number>} values
 */
export function place(element, values) {
  for (const [name, value] of Object.entries(values)) element.style.setProperty(`--${name}`, String(value));
  return element;
}

/**
 * A button that adds an act to the scene.
 * @param {string} text
 * @param {string} act
 * @param {Partial<Pick<HTMLButtonElement, "className" | "disabled" | "ariaPressed" | "title">>} properties
 */
export function control(text, act, properties = {}) {
  const button = Object.assign(make("button", text), properties);
  button.dataset.act = act;
  if (properties.title) button.ariaLabel = properties.title;
  return button;
}

/**
 * A setting with a few values.
 * @param {string} label
 * @param {string} verb the act, without its value
 * @param {number[]} values
 * @param {number} current
 * @param {(value: number) => string} show
 */
export function choice(label, verb, values, current, show = String) {
  const buttons = values.map((value) => control(show(value), `${verb} ${value}`, { ariaPressed: String(value === current) }));
  return Object.assign(box("setting", label, box("choice", ...buttons)), { role: "group", ariaLabel: label });
}

/**
 * A large number with its meaning.
 * @param {string} className
 * @param {string | number} value
 * @param {string} label
 */
export const figure = (className, value, label) => box(`figure ${className}`, make("b", String(value)), make("span", label));

/** @param {Record<string, string>} meanings by the class that has the colour */
export const legend = (meanings) => box("legend", ...Object.entries(meanings).map(([name, text]) => make("span", text, name)));
