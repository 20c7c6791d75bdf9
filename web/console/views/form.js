// Forms and buttons that change something, with what has come of it.

import { h } from "../dom.js";
import { button, problem } from "./parts.js";

/** @typedef {import('./parts.js').Words} Words */
/** @typedef {import('../models/action.js').Action<any>} Action */

/**
 * @param {string} label
 * @param {string} name
 * @param {Record<string, unknown>} [props]
 */
export function field(label, name, props = {}) {
  return h("label", {}, label, h("input", { name, autocomplete: "off", spellcheck: "false", ...props }));
}

/**
 * A form in one line. It is emptied once it has succeeded.
 *
 * @param {Words} words
 * @param {Action} action
 * @param {string} verb
 * @param {import('../dom.js').Child[]} fields
 * @param {(value: (name: string) => string) => Promise<unknown>} work
 */
export function form(words, action, verb, fields, work) {
  const onsubmit = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const element = /** @type {HTMLFormElement} */ (event.target);
    const data = new FormData(element);
    if (await action.run(() => work((name) => String(data.get(name) ?? "")))) element.reset();
  };
  return [
    h("form.create", { onsubmit, "aria-label": verb }, fields, h("button.main", { disabled: action.isBusy }, verb)),
    h("div.sticky", { key: `outcome ${verb}` }, outcome(words, action)),
  ];
}

/**
 * The question that waits for an answer, the work in progress, or its refusal.
 *
 * @param {Words} words
 * @param {Action} action
 */
export function outcome(words, action) {
  const { asked, error } = action;
  const close = (/** @type {string} */ text) => button(text, () => action.clear());
  if (action.isBusy) return h("p.soft", { key: "busy", role: "status" }, words.working);
  if (error !== "") return h("div.bar.refusal", { key: "refusal" }, problem(words, error), close(words.close));
  if (!asked) return null;
  const confirm = button(asked.verb, () => void action.run(asked.work), { class: "danger" });
  return h(
    "div.bar.question",
    { key: "question", role: "alertdialog", "aria-label": asked.question },
    ...[h("span.text", {}, asked.question), confirm, close(words.key.cancel)],
  );
}

/**
 * A button in the row of `name`.
 *
 * @param {string} verb
 * @param {string} name
 * @param {() => void} onclick
 */
export function rowButton(verb, name, onclick) {
  return button(verb, onclick, { class: "small", "aria-label": `${verb} ${name}` });
}
