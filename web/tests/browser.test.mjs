// The lab in Chromium, as a visitor uses it.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { after, before, test } from "node:test";
import { gzipSync } from "node:zlib";

import { STORIES, TEXTS } from "../lab/stories/index.js";
import { loadTour } from "../lab/tours/tour.js";
import { launch } from "./chromium.mjs";
import { make } from "./module.mjs";
import { serve } from "./server.mjs";

/** @import { Browser, BrowserContextOptions, Page } from "playwright-core" */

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

/**
 * Opens the lab, and fails if the page reports an error while it is used.
 * @param {string} hash
 * @param {(page: Page) => Promise<void>} use
 * @param {BrowserContextOptions} options
 */
async function visit(hash, use, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1200, height: 900 }, locale: "en", ...options });
  // A busy machine is no defect of the page.
  context.setDefaultTimeout(60_000);
  /** @type {string[]} */
  const errors = [];
  try {
    const page = await context.newPage();
    page.on("pageerror", (error) => errors.push(error.message));
    page.on("console", (message) => message.type() === "error" && errors.push(message.text()));
    await page.goto(`${server.address}lab/${hash}`);
    await page.waitForSelector("svg.nodes");
    await settle(page);
    await use(page);
  } finally {
    await context.close();
  }
  assert.deepEqual(errors, []);
}

/** Until the worlds have reached the moment that is shown. @param {Page} page */
async function settle(page) {
  await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
  await page.waitForSelector("#stage[aria-busy=false]", { state: "attached" });
}

/**
 * @param {Page} page
 * @param {number} ms
 */
async function seek(page, ms) {
  await page.evaluate((t) => {
    const time = /** @type {HTMLInputElement} */ (document.querySelector("#time"));
    time.value = String(t);
    time.dispatchEvent(new Event("input"));
  }, ms * 1000);
  await settle(page);
}

/** All that the page shows of the worlds. @param {Page} page */
const picture = (page) => page.evaluate(() => [...document.querySelectorAll(".node, .link, .flight, .entry")]
  .map((shape) => [shape.getAttribute("class"), shape.getAttribute("transform"), shape.textContent].join(" ")).sort().join("\n"));

const RUN = "#protocol=raft&nodes=5&seed=1&act=1500+put+leader+x+1";

test("a trace file is opened where its guarantee breaks, and a run can be checked", () => visit(RUN, async (page) => {
  const world = make();
  const lines = ["new --seed 7 --nodes 3", "run 900000"].flatMap((request) => world.ask(request));
  const end = { t: 900_000, kind: "end", property: "Durability", detail: "" };
  const buffer = Buffer.from([...lines, end].map((line) => `${JSON.stringify(line)}\n`).join(""));
  await page.setInputFiles("#file", { name: "run.jsonl", mimeType: "", buffer });
  await page.waitForFunction(() => document.querySelector("#clock")?.textContent === "0.800 s");
  assert.match(page.url(), /#flags=--seed\+7\+--nodes\+3$/);
  await page.click("#judge");
  assert.match(await page.locator("#now").innerText(), /every guarantee would hold/);
  await page.setInputFiles("#file", { name: "notes.txt", mimeType: "", buffer: Buffer.from("Dear all,\n") });
  await page.waitForFunction(() => document.querySelector("#now")?.textContent?.startsWith("This cannot be opened"));
}));

test("a leader crashes when it is clicked, and another one follows", () => visit(`${RUN}&at=1400`, async (page) => {
  await page.click(".node.leader");
  await seek(page, 4500);
  assert.equal(await page.locator(".node.down").count(), 1);
  assert.equal(await page.locator(".node.leader").count(), 1);
}));

test("a minority is cut off, and writes go on", () => visit(`${RUN}&at=1800`, async (page) => {
  for (const id of [1, 2]) await page.check(`#group input[value="${id}"]`);
  await page.click("#cut");
  await seek(page, 4500);
  await page.fill("#key", "y");
  await page.fill("#value", "7");
  await page.click("#write");
  await seek(page, 4900);
  assert.equal(await page.locator(".entry.committed", { hasText: "y=7" }).count(), 3);
}));

test("back and forward there is the same picture, and a link shows it to others", () => visit(`${RUN}&at=1550`, async (page) => {
  const first = await picture(page);
  await seek(page, 4000);
  assert.notEqual(await picture(page), first);
  await seek(page, 1550);
  assert.equal(await picture(page), first);
  await page.click("text=Crash leader");
  await seek(page, 2700);
  const second = await picture(page);
  const link = await page.evaluate(() => location.hash);
  await visit(`${link}&at=2700`, async (other) => assert.equal(await picture(other), second));
}));

test("who acts in the past changes the future", () => visit(`${RUN}&at=3000`, async (page) => {
  assert.equal(await page.locator(".entry", { hasText: "x=1" }).count(), 5);
  await seek(page, 1400);
  await page.click("text=Crash leader");
  await seek(page, 1600);
  assert.equal(await page.locator(".node.down").count(), 1);
  assert.equal(await page.locator(".entry", { hasText: "x=1" }).count(), 0);
}));

test("three protocols side by side commit the same write", () => visit(`${RUN.replace("raft", "all")}&at=2500`, async (page) => {
  assert.equal(await page.locator(".world").count(), 3);
  assert.equal(await page.locator(".entry.committed", { hasText: "x=1" }).count(), 15);
}));

test("money moves from one bank to another, and a bank that fails makes the other wait", () => visit("#protocol=two-phase&nodes=3&seed=1&at=200", async (page) => {
  const balances = () => page.locator(".money").allTextContents();
  await page.fill("#amount", "30");
  await page.click("button:text-is('Move')");
  await seek(page, 600);
  assert.deepEqual(await balances(), ["$70", "$130", "$100", "$300"]);
  await page.click("button:text-is('Move')");
  await seek(page, 660);
  await page.click(".node >> nth=0");
  await seek(page, 1500);
  assert.equal(await page.locator(".node.doubt").count(), 1);
  await page.click("text=Repair all");
  await seek(page, 4000);
  assert.deepEqual((await balances()).at(-1), "$300");
  assert.equal(await page.locator(".node.doubt").count(), 0);
}));

test("a ring is asked for a word, and a node joins and leaves", () => visit("#protocol=chord&nodes=9&seed=1&at=200", async (page) => {
  await page.fill("#word", "plum");
  await page.click("button:text-is('Look up')");
  await seek(page, 450);
  assert.match((await page.locator(".client").allTextContents()).join(""), /✓ node \d/);
  assert.equal(await page.isVisible(".key"), true);
  const members = () => page.locator(".pointers .id").allTextContents();
  assert.deepEqual((await members()).sort(), ["1", "2", "3", "4"]);
  await page.click(".node.down >> nth=0");
  await seek(page, 1600);
  assert.deepEqual((await members()).sort(), ["1", "2", "3", "4", "5"]);
  await page.selectOption("#by", "5");
  await page.click("text=Let it leave");
  await seek(page, 1700);
  assert.equal(await page.locator(".node", { hasText: "leaves" }).count(), 1);
}));

test("time stops and goes on, by the buttons and by the space bar", () => visit(`${RUN}&weather=busy&at=1400`, async (page) => {
  const isPlaying = async () => {
    await settle(page);
    return page.getAttribute("#play", "aria-pressed");
  };
  await page.click("#play");
  assert.equal(await isPlaying(), "true");
  await page.click("#pause");
  assert.equal(await isPlaying(), "false");
  const clock = await page.textContent("#clock");
  await settle(page);
  assert.equal(await page.textContent("#clock"), clock);
  await page.keyboard.press(" ");
  assert.equal(await isPlaying(), "true");
  await page.keyboard.press(" ");
  assert.equal(await isPlaying(), "false");
}));

// With reduced motion, each step shows its end at once.
const LAPTOP = /** @type {const} */ ({ viewport: { width: 1366, height: 768 }, reducedMotion: "reduce" });

/** The cards that the time bar or the edge of the window hides in part, or that scroll. @param {Page} page */
const outOfView = (page) => page.evaluate(() => {
  const bar = document.querySelector("#controls")?.getBoundingClientRect().top ?? 0;
  return [...document.querySelectorAll("main .card, #lesson .words, #legend")].filter((card) => {
    const { top, bottom, right } = card.getBoundingClientRect();
    const scrolls = card.scrollHeight > card.clientHeight + 1 || card.scrollWidth > card.clientWidth + 1;
    return scrolls || top < 0 || bottom > Math.min(bar, innerHeight) || right > innerWidth;
  }).map((card) => card.id || card.className);
});

/**
 * Until a lesson with this title is drawn.
 * @param {Page} page
 * @param {string | undefined} title
 */
async function lesson(page, title) {
  await page.waitForFunction((text) => document.querySelector("#lesson h2")?.textContent === text, title);
  await settle(page);
}

/**
 * The point of each tour. For some steps: the texts of the elements that a selector finds, joined by commas, in English
 * and, if they differ, in Chinese.
 * @type {Record<string, [string, RegExp, RegExp?][]>}
 */
const POINTS = {
  "raft 8": [["dfn", /split brain,quorum/, /脑裂,法定人数/], [".node.leader .name", /^1,3$/], [".entry.stored:not(.noop)", /^x=2,x=2$/]],
  "raft 10": [[".entry:not(.noop, .config)", /^(x=1,x=3,?){5}$/], [".legend", /heartbeat.*no-op/, /心跳.*空操作/]],
  "paxos 8": [["dfn", /majorities share/, /必有交集/], [".row.leader > *", /^2,.*y=2/]],
  "zab 8": [[".row.down .stored", /^z=3$/]],
  "zab 9": [["dfn", /TRUNC/, /截断/], [".entry:not(.noop, .config)", /^(x=1,y=2,?){3}$/]],
  "all 1": [[".node.leader .name", /^1,2,1$/], [".counters tr + tr th", /^19,20,23$/], [".counters td:nth-child(3)", /^912 ms,914 ms,1018 ms$/]],
  "two-phase 5": [["dfn", /blocking/, /阻塞/], [".role", /^coordinator,down,participant,in doubt/, /^协调者,停机,参与者,等待决定/]],
  "three-phase 2": [[".accounts .entry", /^pre-commit,pre-commit$/, /^预提交,预提交$/]],
  "three-phase 8": [[".accounts .entry", /^committed,aborted$/, /^已提交,已中止$/], ["caption", /\$30 have vanished/, /30 元消失了/]],
  "chord 4": [[".client", /✓ node 5/, /✓ 节点 5/], [".link.asked", /^[^,]+,[^,]+$/], [".key, .line", /9bd6.*af54/], ["th", /finger table/, /指针表/]],
};

for (const locale of /** @type {const} */ (["en", "zh"])) {
  test(`${locale}: each tour makes its point within a laptop's screen, and ends in free play`, () => visit("", async (page) => {
    for (const tour of ["raft", "paxos", "zab", "all", "two-phase", "three-phase", "chord"]) {
      await page.click(`[data-place=${tour}]`);
      for (const [at, step] of (await loadTour(tour)).entries()) {
        const name = `${tour} ${at + 1}`;
        await lesson(page, step[locale][0]);
        assert.deepEqual(await outOfView(page), [], name);
        for (const [selector, en, zh = en] of POINTS[name] ?? []) {
          assert.match((await page.locator(selector).allTextContents()).join(), { en, zh }[locale]);
        }
        await page.dispatchEvent("#next", "click");
      }
      await page.waitForURL(new RegExp(`#protocol=${tour}&`));
      assert.deepEqual(await outOfView(page), [], tour);
    }
    assert.ok(((await page.locator(".orbit").boundingBox())?.width ?? 0) > 300, "the ring is large");
  }, { ...LAPTOP, locale }));
}

test("a visitor who acts in a tour goes on in the same worlds", () => visit("#tour=all", async (page) => {
  await page.click(".node.down >> nth=0");
  await seek(page, 4000);
  assert.equal(await page.isVisible("#lesson"), false);
  assert.equal(await page.locator(".entry.committed", { hasText: "y=2" }).count(), 9);
}, LAPTOP));

test("every story can be read to its end, with the broken guarantee and the logs in view", () => visit("", async (page) => {
  for (const { id, moments } of STORIES) {
    await page.goto(`${server.address}lab/#story=${id}`);
    await lesson(page, TEXTS.en[id]?.title);
    for (let at = 1; at < moments.length; at++) await page.dispatchEvent("#next", "click");
    await settle(page);
    assert.ok(await page.textContent("#broken"), id);
    assert.equal(await page.isDisabled("#next"), true, id);
    assert.deepEqual(await outOfView(page), [], id);
    await page.waitForFunction(() => [...document.querySelectorAll("canvas")].every((one) => one.height === one.clientHeight));
  }
}, LAPTOP));

test("the first view plays without the simulator, and loads at most 90 kB with gzip", (context) => visit("", async (page) => {
  const loaded = await page.evaluate(() => performance.getEntriesByType("resource").map(({ name }) => new URL(name).pathname));
  const size = (/** @type {string} */ path) => gzipSync(readFileSync(new URL(`..${path}`, import.meta.url))).length;
  const all = loaded.reduce((sum, path) => sum + size(path), size("/lab/index.html"));
  context.diagnostic(`${all} bytes`);
  assert.ok(all > 30_000 && all <= 90_000, `${all} bytes`);
  assert.equal(await page.locator(".row.down .committed", { hasText: "x=1" }).count(), 1);
}, LAPTOP));

for (const [target, result] of Object.entries({ "#next": "#step:text-is('3 of 11')", ".node": "body:not(.telling) .node:not(.down)" })) {
  test(`clicks on ${target} count while the simulator is loading`, () => visit("", async (page) => {
    let release = () => {};
    const held = new Promise((resolve) => { release = () => resolve(undefined); });
    await page.route("**/lab.wasm", (route) => held.then(() => route.continue()));
    await page.dblclick(target);
    assert.match(await page.innerText("#download"), /Loading the simulator/);
    release();
    await page.waitForSelector(result);
    await settle(page);
    assert.equal(await page.isVisible("#download"), false);
    assert.doesNotMatch(await page.textContent("#now") ?? "", /Error/);
  }, LAPTOP));
}

test("a download that fails is named, and the next click tries again", () => visit("", async (page) => {
  await page.route("**/lab.wasm", (route) => route.fulfill({ body: "no module" }), { times: 1 });
  await page.dispatchEvent("#next", "click");
  await page.waitForSelector("#download:has-text('cannot start')");
  await page.click("#next");
  await page.waitForSelector("#step:text-is('2 of 11')");
}, LAPTOP));

test("the reader shows the files that the lab links to, and every chapter", () => visit("", async (page) => {
  await page.click(".references a >> nth=0");
  await page.waitForSelector("article h1");
  const named = readFileSync(new URL("../lab/stage.js", import.meta.url), "utf8").match(/[\w/]+\.(rs|md)\b/g) ?? [];
  const chapters = readdirSync(new URL("../../docs/learn", import.meta.url)).filter((name) => name.endsWith(".md"));
  for (const path of new Set([...named, ...chapters.map((name) => `docs/learn/${name}`)])) {
    await page.goto(`${server.address}lab/read.html#${path}`);
    await page.waitForSelector(`#path:text-is("${path}")`);
    assert.equal(await page.locator("article h1, #L1").count(), 1, path);
    assert.doesNotMatch((await page.locator("article p").allTextContents()).join(), /\]\(|```|\*\*|\|--/, path);
  }
}));

test("the reader renders Markdown, keeps links within the archive, and takes HTML as text", () => visit("", async (page) => {
  const body = [
    "# A `b`, c", "<b>x</b> [no](javascript:void) [up](../README.md#top) [lab](http://127.0.0.1:8931/#tour=2)",
    "3. one\n   *two*\n   - inner\n\n   ```sh\n   # code\n   ```\n4. **next**", "| h |\n|---|\n| `a\\|b` |", "![lab](images/lab.png)",
  ].join("\n\n");
  await page.route("**/files/docs/sample.md", (route) => route.fulfill({ body }));
  await page.goto(`${server.address}lab/read.html#docs/sample.md`);
  await page.waitForSelector("h1#a-b-c");
  assert.equal((await page.locator("article").evaluate((article) => article.getHTML())).replaceAll(server.address, "/"), [
    '<h1 id="a-b-c">A <code>b</code>, c</h1>',
    '<p>&lt;b&gt;x&lt;/b&gt; no <a href="/lab/read.html#README.md#top">up</a> <a href="/lab/#tour=2">lab</a></p>',
    '<ol start="3"><li><p>one\n<em>two</em></p><ul><li><p>inner</p></li></ul><pre># code\n</pre></li><li><p><strong>next</strong></p></li></ol>',
    "<table><tr><th>h</th></tr><tr><td><code>a|b</code></td></tr></table>",
    '<p><img src="/files/docs/images/lab.png" alt="lab"></p>',
  ].join(""));
  for (const path of ["../lab/app.js", "..%2flab/app.js"]) {
    await page.goto(`${server.address}lab/read.html#${path}`);
    await page.waitForSelector(`main:has(#path:text-is("${path}")) article .alarm`);
  }
}));

test("the keyboard is enough", () => visit(`${RUN}&at=1400`, async (page) => {
  await page.focus(".node.leader");
  await page.keyboard.press("Enter");
  await settle(page);
  assert.equal(await page.locator(".node.down").count(), 1);
  await page.focus(".link");
  await page.keyboard.press(" ");
  await settle(page);
  assert.equal(await page.locator(".link.cut").count(), 1);
  await page.evaluate(() => /** @type {HTMLElement} */ (document.activeElement).blur());
  const clock = () => page.textContent("#clock");
  const start = await clock();
  await page.keyboard.press("ArrowRight");
  await settle(page);
  assert.notEqual(await clock(), start);
  await page.click("text=Mistakes");
  await page.waitForSelector("#gallery[open]");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await page.waitForFunction(() => location.hash.startsWith("#story="));
}));

test("what a visitor writes is text", () => visit(`${RUN}&at=1800`, async (page) => {
  await page.fill("#key", "<img/src=x/onerror=alert(1)>");
  await page.click("#write");
  await seek(page, 2100);
  assert.equal(await page.locator(".entry.committed", { hasText: "<img/src=x" }).count(), 5);
  assert.equal(await page.locator("img").count(), 0);
}));

test("a planted bug of the simulator is opened from its flags", () => visit(
  `#${encodeURI("flags=--seed 1 --plant vote-without-leader")}&at=300`, async (page) => {
    assert.equal(await page.locator("#band .violation").count(), 0);
    await seek(page, 500);
    assert.equal(await page.locator("#band .violation").count(), 1);
  }));

test("flags that make no sense are named", () => visit("#flags=--seed+nonsense", async (page) => {
  assert.match(await page.textContent("#now") ?? "", /--seed nonsense/);
}));

for (const [colorScheme, locale] of /** @type {const} */ ([["light", "en"], ["dark", "zh-CN"]])) {
  test(`in ${colorScheme} and ${locale}, text is readable, and nothing is wider than a phone`, async () => {
    const phone = { colorScheme, locale, viewport: { width: 360, height: 740 } };
    const others = ["#protocol=two-phase&nodes=5&act=200+transfer+1+2+3&at=400", "#protocol=chord&nodes=9&act=200+look-up+1+ff&at=400"];
    for (const hash of ["", `${RUN}&at=1600`, `${RUN.replace("raft", "all")}&at=1600`, "#story=figure-8", ...others]) {
      await visit(hash, async (page) => {
        assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), hash);
      }, phone);
    }
    await visit(RUN, async (page) => {
      const pairs = ["ink page", "ink card", "soft page", "soft card", "quiet card", "alarm page", "alarm card", "good card"];
      const tints = [0, 1, 2, 3, 4, 5, 6, 7, 8].flatMap((hue) => [`on-tint hue-${hue}`, `hue-${hue} card`]);
      for (const pair of [...pairs, ...tints]) assert.ok(await contrast(page, pair) >= 4.5, `${pair}: ${await contrast(page, pair)}`);
    }, phone);
  });
}

/**
 * The contrast of two colours of the style sheet, as WCAG 2 defines it.
 * @param {Page} page
 * @param {string} pair
 */
const contrast = (page, pair) => page.evaluate((names) => {
  const probe = document.body.appendChild(document.createElement("span"));
  const [a = 0, b = 0] = names.split(" ").map((name) => {
    probe.style.color = `var(--${name})`;
    const parts = getComputedStyle(probe).color.match(/[\d.]+/g)?.slice(0, 3).map((part) => Number(part) / 255) ?? [];
    const [red = 0, green = 0, blue = 0] = parts.map((part) => (part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4));
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  });
  probe.remove();
  return (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
}, pair);
