// The live watch.

import { h } from "../../dom.js";
import { button, keyLink, preview, problem, table } from "../../views/parts.js";
import { Live } from "../models/live.js";

/**
 * @param {import('../text.js').Words} words
 * @param {import('../models/live.js').Live} live
 */
function liveView(words, live) {
  const { live: text, key, locale } = words;
  const { seen, prefix } = live;
  const start = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const [input] = /** @type {HTMLFormElement} */ (event.target).elements;
    live.start(/** @type {HTMLInputElement} */ (input).value);
  };
  const rows = seen.map((change) => ({
    key: `${change.revision} ${change.key.join()}`,
    cells: [
      new Date(change.time).toLocaleTimeString(locale),
      keyLink(change.key),
      change.isPut ? h("code", {}, preview(change.value)) : h("span.alarm", {}, key.deleted),
      change.revision,
    ],
  }));
  return h(
    "section.card",
    {},
    h("h2", {}, text.title),
    h(
      "form.bar",
      { onsubmit: start },
      h("label", {}, `${text.prefix} `, h("input", { value: prefix, placeholder: text.all, autocomplete: "off", spellcheck: "false" })),
      h("button.main", {}, text.go),
      !live.isPaused && button(text.pause, () => live.pause()),
      seen.length > 0 && button(text.clear, () => live.clear()),
    ),
    problem(words, live.error),
    live.error === "" && h("p.soft", { role: "status" }, status(words, live)),
    seen.length > 0 && table([text.time, text.key, text.value, text.revision], rows),
  );
}

/**
 * @param {import('../text.js').Words} words
 * @param {import('../models/live.js').Live} live
 */
function status({ live: text, key, loading }, { isPaused, isOpen, ranges, count }) {
  if (isPaused) return text.paused;
  if (ranges.length === 0) return key.noneForYou;
  if (!isOpen) return loading;
  return count === 0 ? text.waiting : text.seen(count);
}

/**
 * @param {import('../../services.js').Context} context
 * @returns {import('../../services.js').Page<import('../text.js').Words>}
 */
export function watchPage({ api, session, changed }) {
  const live = new Live(api, session, changed);
  return { enter: () => live.start(), leave: () => live.stop(), view: (words) => liveView(words, live) };
}
