// Connects the controls with the page.

import { keyOf } from "./acts.js";
import { button, find, input } from "./dom.js";
import { first, format, worldOf } from "./link.js";
import { Page } from "./page.js";
import { Preferences } from "./preferences.js";

/** @import { ProtocolName } from "./settings.js" */

/**
 * @param {Element} element
 * @param {string} event
 * @param {(event: Event) => void} act
 */
const on = (element, event, act) => element.addEventListener(event, act);

/** @param {string} id */
const choice = (id) => find(`#${id}`, HTMLSelectElement).value;

/** @param {Page} page */
function connectTime(page) {
  on(button("play"), "click", () => page.play(true));
  on(button("pause"), "click", () => page.play(false));
  on(button("earlier"), "click", () => page.step(-1));
  on(button("later"), "click", () => page.step(1));
  on(input("time"), "input", () => page.seek(input("time").valueAsNumber));
  on(input("speed"), "input", () => { page.player.speed = input("speed").valueAsNumber; });
  addEventListener("keydown", (event) => {
    const isUsed = event.target instanceof Element && event.target.matches("input, select, button, a, [role=button]");
    if (isUsed || find("#gallery", HTMLDialogElement).open) return;
    const key = { " ": () => page.play(!page.player.isPlaying), ArrowLeft: () => page.step(-1), ArrowRight: () => page.step(1) }[event.key];
    if (!key) return;
    event.preventDefault();
    key();
  });
  // A user who clicks does not want the space bar to click again.
  addEventListener("click", ({ detail, target }) => {
    const pressed = detail > 0 && target instanceof Element ? target.closest("button, [role=button]") : null;
    if (pressed instanceof HTMLElement || pressed instanceof SVGElement) pressed.blur();
  });
}

/**
 * @param {string} world
 * @param {() => void} act
 */
function onSubmit(world, act) {
  on(find(`#acts [data-world=${world}]`, HTMLFormElement), "submit", (event) => {
    event.preventDefault();
    act();
  });
}

/** @param {Page} page */
function connectActs(page) {
  // The simulator's requests are separated by spaces.
  const word = (/** @type {string} */ id) => input(id).value.replaceAll(/\s/g, "") || "0";
  onSubmit("consensus", () => {
    page.act(`put leader ${word("key")} ${word("value")}`);
    const next = input("value").valueAsNumber || Number(input("value").value);
    if (Number.isInteger(next)) input("value").value = String(next + 1);
  });
  onSubmit("sites", () => {
    const [from, to] = [choice("from"), choice("to")];
    if (from !== to) page.act(`transfer ${from} ${to} ${Math.max(1, Math.round(input("amount").valueAsNumber) || 1)}`);
  });
  onSubmit("ring", () => page.act(`look-up ${choice("by")} ${keyOf(input("word").value)}`));
  on(button("leave"), "click", () => page.act(`leave ${choice("by")}`));
  on(button("read"), "click", () => page.act(`get leader ${word("key")}`));
  on(button("crash"), "click", () => page.act("crash leader"));
  on(button("isolate"), "click", () => page.cutOff(["leader"]));
  on(button("repair"), "click", () => page.repair());
  on(button("cut"), "click", () => page.cutOff(page.controls.group()));
}

/** @param {Page} page */
function connectShow(page) {
  const gallery = find("#gallery", HTMLDialogElement);
  on(find("#protocol", HTMLSelectElement), "change", () => page.open(other(page, /** @type {ProtocolName | "all"} */ (choice("protocol")))));
  on(button("close"), "click", () => gallery.close());
  on(button("next"), "click", () => page.turn(1));
  on(button("back"), "click", () => page.turn(-1));
  on(button("again"), "click", () => page.tell(page.lesson.turn));
  on(button("another"), "click", () => page.open({ ...own(page), seed: Math.floor(Math.random() * 10_000) }));
  on(input("seed"), "change", () => page.open({ ...own(page), seed: Math.max(0, input("seed").valueAsNumber || 0) }));
  for (const name of /** @type {const} */ (["nodes", "weather"])) {
    const select = find(`#${name}`, HTMLSelectElement);
    on(select, "change", () => page.open({ ...own(page), [name]: name === "nodes" ? Number(select.value) : select.value }));
  }
  on(button("judge"), "click", () => page.judge());
  on(button("trace"), "click", () => input("file").click());
  on(input("file"), "change", () => {
    const file = input("file").files?.[0];
    // The same file can be opened again.
    input("file").value = "";
    if (file) void page.openTrace(file);
  });
  on(button("copy"), "click", async () => {
    const at = page.show.story ? undefined : page.player.t;
    const acts = page.player.runs[0]?.acts ?? [];
    await navigator.clipboard.writeText(new URL(format({ ...page.show, acts, at }), location.href).href);
    button("copy").textContent = page.preferences.words.copied;
    setTimeout(() => { button("copy").textContent = page.preferences.words.copy; }, 1500);
  });
}

/**
 * The settings of the visitor's own run: another seed, say, keeps the acts.
 * @param {Page} page
 */
function own({ show, player }) {
  const isOwn = !show.tour && !show.story && show.flags === undefined;
  return isOwn ? { ...show, acts: player.runs[0]?.acts ?? [], at: undefined } : first(show.protocol);
}

/**
 * The same under another protocol, if it has the same kind of world.
 * @param {Page} page
 * @param {ProtocolName | "all"} protocol
 */
function other(page, protocol) {
  const now = own(page);
  return worldOf(now.protocol) === worldOf(protocol) ? { ...now, protocol } : first(protocol);
}

async function start() {
  try {
    const page = new Page();
    for (const event of ["pointerdown", "keydown"]) addEventListener(event, () => page.simulator.load(), { once: true });
    connectTime(page);
    connectActs(page);
    connectShow(page);
    on(button("language"), "click", () => { page.preferences.switchLanguage(); page.label(); });
    on(button("theme"), "click", () => { page.preferences.switchTheme(); page.label(); });
    addEventListener("resize", () => page.resize());
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => page.resize());
    addEventListener("hashchange", () => page.follow());
    page.label();
    await page.follow();
    page.frame(performance.now());
  } catch (error) {
    find("#now", HTMLElement).textContent = `${new Preferences().words.failed} ${error}`;
  }
}

await start();
