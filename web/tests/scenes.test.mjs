// The scenes of the lab in Chromium: each tour makes its point in both languages, and fits the screen.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";

import { World } from "../lab/engine.js";
import { texts as en } from "../lab/scenes/text/en.js";
import { texts as zh } from "../lab/scenes/text/zh.js";
import { launch } from "./chromium.mjs";
import { serve } from "./server.mjs";

/** @import { Browser, Page } from "playwright-core" */
/** @import { Texts } from "../lab/scenes/parts.js" */

/** @type {Browser} */
let browser;
/** @type {Awaited<ReturnType<typeof serve>>} */
let server;
before(async () => {
  [browser, server] = await Promise.all([launch(), serve()]);
});
after(async () => {
  await browser.close();
  server.close();
});

/** @type {(page: Page, selector: string) => Promise<string[]>} */
const read = (page, selector) => page.locator(selector).allTextContents();
/** @type {(page: Page, selector: string) => Promise<number>} */
const number = async (page, selector) => parseInt(await page.locator(`${selector} b`).innerText());
/** @type {(page: Page, act: string) => Promise<void>} */
const press = (page, act) => page.locator(`[data-act="${act}"]`).first().click();

/** @typedef {(page: Page, texts: Texts, reach: (step: number) => Promise<void>) => Promise<void>} Check */

/** @type {Check} */
async function synod(page, { synod: words }, reach) {
  const isChosen = async (/** @type {string[]} */ ...values) => assert.deepEqual(await read(page, ".verdict"), [words.chosen(values)]);
  await reach(4);
  await isChosen();
  await reach(7);
  assert.deepEqual(await read(page, ".waiting.accept .pill"), Array(3).fill(words.tea), "B adopts the chosen value");
  await reach(8);
  await isChosen(words.coffee, words.tea);
  await reach(10);
  assert.equal(await page.locator(".refused").count(), 6, "every acceptor refuses both proposers");
  await isChosen();
  await reach(11);
  await isChosen(words.tea);
  for (const act of ["reset", "begin B", "lose 1", "deliver 2", "deliver", "deliver", "deliver"]) await press(page, act);
  await isChosen(words.coffee);
  await page.click("#undo");
  await isChosen();
}

/** @type {Check} */
async function cap(page, { cap: words }, reach) {
  const answers = async (row = 1) => (await read(page, `tbody tr:nth-last-child(${row}) td`)).map((text) => text.split("(")[0]);
  await reach(2);
  assert.deepEqual(await answers(), ["x = 1", "x = 1", "x = 1"]);
  await reach(5);
  assert.deepEqual(await answers(), [words.unavailable, `x = 1${words.stale}`, `x = 1${words.stale}`]);
  await reach(7);
  assert.deepEqual(await answers(2), [words.unavailable, words.acknowledged]);
  assert.deepEqual(await answers(), ["x = 2", "x = 2", `x = 2${words.stale}`]);
  await reach(9);
  assert.deepEqual(await read(page, ".network .pill"), Array(5).fill(["x = 2", "x = 3"]).flat());
  for (const act of ["split 4", "write 1", "read 5"]) await press(page, act);
  assert.deepEqual(await answers(), [words.unavailable, `x = 2${words.stale}`, `x = 3${words.stale}`]);
}

/** @type {Check} */
async function hashing(page, _, reach) {
  const changed = async () => (await read(page, ".ring .load small")).map(Boolean);
  await reach(4);
  assert.deepEqual(await changed(), [false, true, false, false, true]);
  assert.ok(await number(page, ".ring .peak") > 180);
  await reach(5);
  assert.deepEqual(await changed(), [false, false, false, true]);
  await reach(7);
  assert.ok(Math.abs(await number(page, ".modulo .moved") - 800) < 30);
  assert.ok(Math.abs(await number(page, ".ring .moved") - 200) < 30);
  assert.ok(await number(page, ".ring .peak") < 115);
  await reach(8);
  assert.deepEqual(await changed(), [true, true, true, true]);
  await reach(9);
  assert.equal(await number(page, ".ring .peak"), 105);
  await press(page, "bound 0");
  assert.ok(await number(page, ".ring .peak") > 105);
}

/** @type {Check} */
async function detection(page, _, reach) {
  await reach(3);
  assert.equal(await number(page, ".slow .suspicions"), 0);
  assert.ok(await number(page, ".crash .outage") < 1000);
  await reach(5);
  assert.ok(await number(page, ".slow .suspicions") >= 2);
  assert.ok(await number(page, ".slow .outage") > 4000);
  await reach(6);
  assert.ok(await number(page, ".slow .outage") < 1000);
  assert.ok(await number(page, ".crash .outage") > 3000);
  await reach(7);
  assert.equal(await number(page, ".slow .suspicions"), 0);
  await reach(8);
  assert.ok(await number(page, ".slow .suspicions") > 0);
  await press(page, "timeout 3000");
  assert.equal(await number(page, ".slow .suspicions"), 0);
}

/** @type {Check} */
async function erasure(page, { erasure: words }, reach) {
  const pixels = (/** @type {string} */ selector) => page.locator(`${selector} canvas`)
    .evaluateAll((all) => all.map((canvas) => /** @type {HTMLCanvasElement} */ (canvas).toDataURL()));
  const report = () => read(page, ".answer .report > *");
  const block = await pixels(".block");
  assert.deepEqual([block.length, await pixels(".disk")], [1, []]);
  assert.deepEqual([await number(page, ".space"), await number(page, ".copies")], [150, 300]);
  await reach(3);
  const stripe = await pixels(".disk");
  assert.equal(new Set(stripe).size, 6);
  assert.deepEqual(await report(), [words.fetched("D1 D2 D3 D4"), words.matches]);
  await reach(4);
  assert.deepEqual(await report(), [words.fetched("D1 D3 P1 P2"), words.computed("D2 D4"), words.matches]);
  assert.deepEqual(await pixels(".answer"), block);
  await reach(5);
  assert.deepEqual(await pixels(".rebuilt"), [stripe[1]]);
  await reach(6);
  assert.deepEqual([await read(page, ".verdict"), await pixels(".answer")], [[words.tooFew(3, 4)], []]);
  await reach(8);
  assert.deepEqual((await report()).slice(1, 3), [words.differs("P1"), words.rejected("D2")]);
  assert.notDeepEqual(await pixels(".rejected"), [stripe[1]]);
  assert.deepEqual(await pixels(".answer"), block);
  await reach(9);
  assert.deepEqual(await pixels(".disk"), stripe);
  await reach(10);
  assert.deepEqual([await number(page, ".space"), (await pixels(".disk")).length], [137, 11]);
  for (const act of ["data 2", "parity 1", "write", "corrupt 1", "lose 3", "rebuild 3"]) {
    await press(page, act);
  }
  assert.deepEqual(await read(page, ".verdict"), [words.mismatch]);
  assert.deepEqual(await read(page, ".lost h3"), ["P1"], "nothing is rebuilt from a wrong block");
}

/** @type {Check} */
async function mapreduce(page, { mapreduce: words }, reach) {
  assert.match(await page.innerText("#stage .note"), /recording|记录/);
  await reach(6);
  assert.deepEqual(await read(page, ".task.traced small"), [words.fates.stored, words.fates.lost]);
  await reach(8);
  assert.deepEqual(await read(page, ".task.again b"), ["map 2", "map 4", "reduce 0", "reduce 3", "reduce 5"]);
  assert.deepEqual(await read(page, ".costs b"), ["5", "12"]);
  await press(page, "trace reduce 3");
  assert.equal(await page.locator(".task.traced").count(), 13);
}

const CHECKS = { synod, cap, hashing, detection, erasure, mapreduce };

for (const [locale, texts] of Object.entries({ en, zh })) {
  /** @type {Promise<Page> | undefined} */
  let opened;
  for (const name of /** @type {(keyof typeof CHECKS)[]} */ (Object.keys(CHECKS))) {
    test(`the scene ${name} makes its point in ${locale}`, async () => {
      const page = await (opened ??= browser.newPage({ locale, reducedMotion: "reduce" }));
      await page.setViewportSize({ width: 1366, height: 768 });
      /** @type {Error[]} */
      const errors = [];
      page.on("pageerror", (error) => errors.push(error));
      await page.goto(`${server.address}lab/scenes/#scene=${name}`);
      await page.waitForSelector(`#stage.${name} > *`);
      const { steps } = texts[name];
      let step = 1;
      const reach = async (/** @type {number} */ wanted) => {
        for (; step < wanted; step += 1) {
          await page.dispatchEvent("#next", "click");
          const [heading, text = ""] = await read(page, "#telling > *");
          assert.equal(heading, steps[step]?.[0]);
          assert.doesNotMatch(text, /undefined|null|[{*]/);
          assert.ok(await page.evaluate(() => document.documentElement.scrollHeight <= innerHeight), `${heading} fits`);
        }
      };
      await CHECKS[name](page, texts, reach);
      await reach(steps.length);
      await page.setViewportSize({ width: 390, height: 800 });
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
      await page.goto(`${server.address}lab/scenes/#scene=${name}&acts=fly`);
      await page.getByText('"fly" is impossible').waitFor();
      assert.deepEqual(errors, []);
    });
  }
}

const instantiate = () =>
  new World(new WebAssembly.Module(readFileSync(new URL("../lab/scenes.wasm", import.meta.url))));

test("a block is read if and only if as many fragments are sound as it has parts", () => {
  const world = instantiate();
  for (let lost = 0; lost < 2 ** 5; lost += 1) {
    const losses = [1, 2, 3, 4, 5].filter((disk) => lost & (1 << (disk - 1)));
    for (const corrupt of [[], ...[1, 2, 3, 4, 5].filter((it) => !losses.includes(it)).map((it) => [it])]) {
      const acts = [...losses.map((disk) => `lose ${disk}`), ...corrupt.map((disk) => `corrupt ${disk}`)];
      const [state] = /** @type {any[]} */ (world.ask(["erasure,data 3,write", ...acts, "read"].join()));
      assert.deepEqual(state.outcome.block, acts.length <= 2 ? state.block : null, acts.join());
    }
  }
  const refused = ["read", "lose 1", "data 9", "write,lose 7", "write,rebuild 1", "write,lose 1,corrupt 1"];
  for (const acts of [...refused, "write,corrupt 1,corrupt 2"]) {
    assert.throws(() => world.ask(`erasure,${acts}`), /is impossible$/, acts);
  }
});

test("the module plays or refuses any acts, and never panics", () => {
  const world = instantiate();
  let seed = 1;
  const pick = (/** @type {string[]} */ list) => list[(seed = (seed * 48_271) % 2_147_483_647) % list.length];
  const values = ["", "", "0", "1", "2", "3", "4", "5", "A", "B", "A 12", "200", "3000", "-1", "4294967295", "茶"];
  const verbs = {
    synod: "begin deliver lose toggle quorum", cap: "write read split heal",
    hashing: "add remove virtual bound", detection: "timeout delay",
    erasure: "data parity", "erasure,write": "write read lose corrupt rebuild",
  };
  for (const [name, known] of Object.entries(verbs)) {
    let request = name;
    for (let round = 0; round < 50; round += 1) {
      const longer = `${request},${pick(known.split(" "))} ${pick(values)}`;
      try {
        world.ask(longer);
        request = longer;
      } catch (error) {
        assert.match(String(error), /is impossible$/, longer);
      }
    }
    assert.notEqual(request, name);
  }
});
