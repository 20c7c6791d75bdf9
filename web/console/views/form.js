// Forms and buttons that change something, with what has come of it.

import { h } from "../dom.js";
import { button, duration, problem } from "./parts.js";

/** @typedef {import('./parts.js').Words} Words */
/** @typedef {import('../models/action.js').Action<any>} Action */
/** @typedef {(name: string) => string} Values */

/**
 * @param {string} label
 * @param {string} name
 * @param {Record<string, unknown>} [props]
 */
export function field(label, name, props = {}) {
  return h("label", {}, label, h("input", { name, autocomplete: "off", spellcheck: "false", ...props }));
}

/**
 * A form in one line. It is emptied once it has succeeded, unless it was edited meanwhile. An edit withdraws its question.
 *
 * @param {Words} words
 * @param {Action} action
 * @param {string} verb
 * @param {import('../dom.js').Child[]} fields
 * @param {(value: Values) => Promise<unknown>} work
 * @param {(value: Values) => string} [question] what must be confirmed first
 */
export function form(words, action, verb, fields, work, question) {
  const onsubmit = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const element = /** @type {HTMLFormElement} */ (event.target);
    const data = new FormData(element);
    const value = (/** @type {string} */ name) => String(data.get(name) ?? "");
    const submit = async () => {
      const result = await work(value);
      if (JSON.stringify([...new FormData(element)]) === JSON.stringify([...data])) element.reset();
      return result;
    };
    if (question) action.ask(question(value), verb, submit);
    else await action.run(submit);
  };
  const props = { key: verb, onsubmit, oninput: question && (() => action.withdraw()), "aria-label": verb };
  return [
    h("form.create", props, fields, h("button.main", { disabled: action.isBusy }, verb)),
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
  // The second click of a double click never confirms, however slow the user's setting for it is.
  const onclick = (/** @type {Event} */ event) => /** @type {UIEvent} */ (event).detail < 2 && action.confirm(asked);
  const confirm = button(asked.verb, onclick, { class: "danger", disabled: !asked.isArmed });
  return h(
    "div.bar.question",
    { key: "question", role: "alertdialog", "aria-label": asked.question },
    ...[h("span.text", {}, asked.question), confirm, close(words.cancel)],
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

/**
 * @param {string} label
 * @param {string} name
 * @param {string[] | Record<string, string>} options the values, or the text of each
 */
export function choice(label, name, options) {
  const pairs = Array.isArray(options) ? options.map((value) => [value, value]) : Object.entries(options);
  const items = pairs.map(([value, text]) => h("option", { key: value, value, label: text }));
  return h("label", {}, label, h("select", { name, "aria-label": label }, items));
}

/** @param {string} label @param {string} name */
export function checkbox(label, name) {
  return h("label.check", {}, h("input", { type: "checkbox", name }), label);
}

/**
 * Shows a secret until the user closes it.
 *
 * @param {Words} words
 * @param {Action} action whose result has the secret
 * @param {string} warning
 * @param {string} text
 * @param {import('../dom.js').Child[]} buttons
 */
export function secretBox(words, action, warning, text, ...buttons) {
  const bar = h("div.bar", {}, buttons, button(words.close, () => action.clear()));
  return h("div.secret", { key: "secret", role: "status" }, h("b", {}, warning), h("pre.value", {}, text), bar);
}

/**
 * Asks whether to delete something that the trash takes, and says whether that can be undone.
 *
 * @param {Words} words
 * @param {import('../api.js').Api} api
 * @param {Action} action
 * @param {string} question
 * @param {() => Promise<unknown>} work
 * @param {number} keptMs how long it is kept even if the trash is off
 */
export async function askDeletion(words, api, action, question, work, keptMs = 0) {
  const { hash } = location;
  // Only `root` may read the retention.
  if (!(await action.run(() => api.call("trash/list").catch(() => null)))) return;
  const trash = action.result;
  action.clear();
  if (hash !== location.hash) return;
  const retention = Number(trash?.retention_ms ?? 0) || keptMs;
  const known = retention > 0 ? words.restorable(duration(words, retention)) : words.final;
  const unknown = keptMs > 0 ? "" : words.perhapsFinal;
  action.ask(`${question} ${trash ? known : unknown}`, words.delete, work);
}
