// Worlds without a browser, for tests and for `tell.mjs`.

import { existsSync, readFileSync } from "node:fs";

import { parseActs } from "../lab/acts.js";
import { World } from "../lab/engine.js";
import { Run } from "../lab/run.js";
import { flags } from "../lab/settings.js";

/** @import { Settings } from "../lab/settings.js" */

const file = new URL("../lab/lab.wasm", import.meta.url);
if (!existsSync(file)) throw new Error("web/lab/lab.wasm is missing: docs/develop/web.md says how to build it");
const module = new WebAssembly.Module(readFileSync(file));

export const make = () => new World(module);

/**
 * @param {Settings} settings
 * @param {string[]} acts in the form of `acts.js`
 * @param {number} until
 */
export function play(settings, acts, until) {
  const run = new Run(make, flags(settings), parseActs(acts));
  run.reach(until);
  return run;
}
