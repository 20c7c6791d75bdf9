// The form to log in.

import { h } from "../dom.js";
import { button, problem } from "./parts.js";

/**
 * @param {import('./parts.js').Words} words
 * @param {import('../models/session.js').Session} session
 */
export function loginView(words, session) {
  const { login: text } = words;
  const login = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const [name, password] = /** @type {HTMLFormElement} */ (event.target).elements;
    const value = (/** @type {Element | undefined} */ input) => /** @type {HTMLInputElement} */ (input).value;
    void session.login(value(name), value(password));
  };
  const leave = () => {
    session.wantsAdminToken = false;
    location.hash = "";
    session.changed();
  };
  return h(
    "form.card.login",
    { onsubmit: login },
    h("h2", {}, text.title),
    h("p.soft", {}, session.hasUsers ? text.why : text.whyAdminToken),
    problem(words, session.error),
    h("label", {}, text.name, h("input", { autocomplete: "username", required: true, spellcheck: "false" })),
    h("label", {}, text.password, h("input", { type: "password", autocomplete: "current-password" })),
    h("button.main", {}, text.submit),
    !session.hasUsers && button(text.leave, leave),
  );
}
