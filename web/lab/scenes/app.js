// The page of the scenes. The address is the whole state: `#scene=cap&step=4&acts=read+1` is a step of the tour and what
// the visitor has done since. The module (`proof/scenes`) turns the acts into a state, which the scene draws.

import { button, fill, find, make } from "../dom.js";
import { load } from "../engine.js";
import { drawNavigation } from "../navigation.js";
import { Preferences } from "../preferences.js";
import { references } from "../references.js";
import { cap } from "./cap.js";
import { detection } from "./detection.js";
import { erasure } from "./erasure.js";
import { hashing } from "./hashing.js";
import { mapreduce } from "./mapreduce.js";
import { synod } from "./synod.js";
import { texts as en } from "./text/en.js";
import { texts as zh } from "./text/zh.js";

/** @import { Scene, Texts } from "./parts.js" */

const SCENES = { synod, cap, hashing, detection, erasure, mapreduce };

/** @typedef {keyof typeof SCENES} Name */
/** @typedef {{ name: Name, step: number, acts: string[] }} Address */

const preferences = new Preferences();
const element = (/** @type {string} */ selector) => find(selector, HTMLElement);
const split = (/** @type {string} */ acts) => acts.split(",").filter(Boolean);
/** @type {ReturnType<typeof load> | undefined} */
let loading;

/** @returns {Address} */
function address() {
  const fields = new URLSearchParams(location.hash.slice(1));
  const name = /** @type {Name} */ (Object.keys(SCENES).find((known) => known === fields.get("scene")) ?? "synod");
  const step = Math.min(Math.max(parseInt(fields.get("step") ?? "") || 1, 1), SCENES[name].tour.length);
  return { name, step, acts: split(fields.get("acts") ?? "") };
}

/**
 * @param {number} step
 * @param {string[]} acts
 */
function go(step, acts = []) {
  const own = acts.length > 0 ? `&acts=${acts.join().replaceAll(" ", "+")}` : "";
  history.replaceState(null, "", `#scene=${address().name}&step=${step}${own}`);
  void show();
}

/**
 * @param {Address} address
 * @returns {Promise<unknown>}
 */
async function stateAt({ name, step, acts }) {
  const { tour, replay } = SCENES[name];
  const all = [...tour.slice(0, step).flatMap(split), ...acts];
  const current = all.slice(all.lastIndexOf("reset") + 1);
  if (replay) return replay(current);
  const instantiate = await (loading ??= load(new URL("../scenes.wasm", import.meta.url)));
  return instantiate().ask([name, ...current].join())[0];
}

/**
 * A paragraph of a tour. `*term*` is a word of the textbook, and `{ring.peak}` a field of the state.
 * @param {string} text
 * @param {unknown} state
 */
function paragraph(text, state) {
  const field = (/** @type {string} */ path) => String(path.split(".").reduce((value, key) => Object(value)[key], state));
  const parts = text.replace(/\{([\w.]+)\}/g, (_, path) => field(path)).split("*");
  const root = make("p");
  root.append(...parts.map((part, at) => (at % 2 ? make("strong", part) : part)));
  return root;
}

/**
 * @param {Address} address
 * @param {Texts} texts
 * @param {unknown} state
 */
function drawLesson({ name, step, acts }, texts, state) {
  const { title, steps, terms, help } = texts[name];
  const [heading, text = ""] = acts.length > 0 || !state ? [texts.experiment, `${help} ${texts.resume}`] : steps[step - 1] ?? [];
  document.title = `${title} · Quorate`;
  element("#lesson h2").textContent = title;
  element("#telling").replaceChildren(make("h3", heading), paragraph(text, state));
  element("#steps").replaceChildren(...steps.map(([label], at) =>
    Object.assign(make("a", "", at < step ? "reached" : ""), { href: `#scene=${name}&step=${at + 1}`, title: label, ariaLabel: label })));
  element("#step").textContent = `${step} / ${steps.length}`;
  button("back").disabled = step === 1 && acts.length === 0;
  button("next").disabled = step === steps.length;
  Object.assign(button("undo"), { textContent: texts.undo, hidden: acts.length === 0 });
  const { page, sources } = SCENES[name];
  element("#terms").replaceChildren(
    make("h2", texts.terms), ...terms.map((term) => paragraph(term, state)), references(preferences.language, page, ...sources));
}

/**
 * @param {Name} name
 * @param {Texts} texts
 * @param {unknown} state
 */
function drawStage(name, texts, state) {
  const stage = element("#stage");
  const focused = document.activeElement?.getAttribute("data-act");
  stage.className = `card ${name}`;
  stage.replaceChildren(...(state ? /** @type {Scene<unknown>} */ (SCENES[name]).draw(state, texts) : []));
  for (const list of stage.querySelectorAll(".scroll")) list.scrollTop = list.scrollHeight;
  [...stage.querySelectorAll("button")].find(({ dataset }) => dataset.act === focused)?.focus({ preventScroll: true });
}

async function show() {
  const { hash } = location;
  const shown = address();
  const { language, words, theme, other } = preferences;
  fill(words);
  drawNavigation(language, shown.name);
  Object.assign(button("language"), { textContent: other === "zh" ? "中文" : "English", lang: other });
  button("theme").textContent = words.themes[theme];
  let failure = "";
  const state = await stateAt(shown).catch((error) => void (failure = error.message));
  if (hash !== location.hash) return;
  const texts = language === "zh" ? zh : en;
  Object.assign(element("#failure"), { textContent: texts.failed + failure, hidden: Boolean(state) });
  element("main").hidden = false;
  drawLesson(shown, texts, state);
  drawStage(shown.name, texts, state);
}

element("#stage").addEventListener("click", ({ target }) => {
  const act = target instanceof Element && target.closest("[data-act]")?.getAttribute("data-act");
  if (act) go(address().step, [...address().acts, act]);
});
button("next").addEventListener("click", () => go(address().step + 1));
button("back").addEventListener("click", () => go(address().step - (address().acts.length > 0 ? 0 : 1)));
button("undo").addEventListener("click", () => go(address().step, address().acts.slice(0, -1)));
button("language").addEventListener("click", () => {
  preferences.switchLanguage();
  void show();
});
button("theme").addEventListener("click", () => {
  preferences.switchTheme();
  void show();
});
addEventListener("hashchange", show);
await show();
