// Makes the pictures of README: `npm run screenshots` in `web`. With the argument `lab`, only that of the lab.
//
// It takes a minute, in which the console's plots get something to show. It needs the lab's module (`docs/develop/web.md`), the binary
// (`cargo build`), Chromium and pngquant. CHROMIUM, PNGQUANT and QUORATE name them, if they are elsewhere.

import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { launch } from "./chromium.mjs";
import { AS_OPERATOR, dev, end, freePorts, program, quorate } from "./processes.mjs";
import { serve } from "./server.mjs";
import { client, fill, visit } from "./shop.mjs";

/** @import { Page } from "playwright-core" */

const FOLDER = fileURLToPath(new URL("../../docs/images/", import.meta.url));

/** README is loaded over slow lines, too. */
const MOST_BYTES = 150_000;

/** Milliseconds: the console's plots have room for as much at first. */
const LOAD = 60_000;

const pngquant = program("PNGQUANT", "pngquant");
const browser = await launch();

/**
 * @param {string} name
 * @param {string} address
 * @param {[number, number]} size of the picture
 * @param {(page: Page) => Promise<unknown>} prepare
 */
async function take(name, address, [width, height], prepare) {
  const viewport = { width, height };
  const page = await browser.newPage({ locale: "en", colorScheme: "light", reducedMotion: "reduce", deviceScaleFactor: 2400 / width, viewport });
  await page.setExtraHTTPHeaders(AS_OPERATOR);
  await page.goto(address);
  await prepare(page);
  const picture = execFileSync(pngquant, ["--strip", "--speed", "1", "64", "-"], { input: await page.screenshot() });
  await page.close();
  if (picture.length > MOST_BYTES) throw new Error(`${name} has ${picture.length} bytes`);
  writeFileSync(`${FOLDER}${name}`, picture);
  console.log(`docs/images/${name}: ${Math.round(picture.length / 1000)} kB`);
}

/** A mistake of the gallery, at the end of its story. */
async function takeLab() {
  const { address, close } = await serve();
  await take("lab.png", `${address}lab/#story=figure-8`, [1366, 768], async (page) => {
    await page.waitForSelector("svg.nodes");
    while (await page.isEnabled("#next")) await page.click("#next");
    await page.waitForFunction(() => document.querySelector("#broken")?.textContent);
  });
  close();
}

/** The members of a busy cluster. */
async function takeConsole() {
  const url = await dev();
  await fill(url);
  await client(url)("files/bucket/create", { name: "photos" });
  await client(url)("topic/create", { name: "orders" });
  quorate(url, "cache", "create", "sessions", "--memory", "16MB", "--port", String(await freePorts()));
  const port = Number(new URL(url).port);
  const ended = new AbortController();
  const load = visit([0, 10, 20].map((distance) => `http://127.0.0.1:${port + distance}`), ended.signal);
  await take("console.png", `${url}/console/`, [1280, 680], (page) => page.waitForTimeout(LOAD));
  ended.abort();
  await load;
}

mkdirSync(FOLDER, { recursive: true });
try {
  await takeLab();
  if (process.argv[2] !== "lab") await takeConsole();
} finally {
  await browser.close();
  await end();
}
