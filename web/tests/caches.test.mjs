// The console's view of caches, in Chromium, against one member. The tests build on each other.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { Api } from "../console/api.js";
import { toBase64 } from "../console/bytes.js";
import { encode } from "../console/redis/resp.js";
import { launch } from "./chromium.mjs";
import { AS_OPERATOR, end, freePorts, members, quorate } from "./processes.mjs";

const MARKUP = "<img src=x onerror=alert(1)>";

/** @type {import("playwright-core").Browser} */
let browser;
/** @type {import("playwright-core").Page} */
let page;
/** @type {string[]} */
const errors = [];
const api = new Api();

/** @param {string} name */
const card = (name) => page.getByRole("region", { name, exact: true });

/** The cells of the row with this text. @param {string} name @param {string} hasText */
async function cells(name, hasText) {
  const row = card(name).locator("tbody tr", { hasText });
  await row.waitFor();
  return row.locator("td").allInnerTexts();
}

before(async () => {
  const [[member], launched] = await Promise.all([members(["a"]), launch()]);
  browser = launched;
  api.origin = member?.url ?? "";
  quorate(api.origin, "cache", "create", "jobs", "--memory", "16MB", "--port", String(await freePorts()));
  const { caches } = await api.call("cache/list");
  const requests = encode([
    ["SET", Uint8Array.of(255, 0), "long".repeat(1000)], ["RPUSH", "queue", "a", "b"], ["LLEN", "queue"], ["GET", "missing"],
    ["CONFIG", "SET", "slowlog-log-slower-than", "0"], ["SET", MARKUP, MARKUP], ["CONFIG", "SET", "slowlog-log-slower-than", "-1"],
    ["SELECT", "1"], ...Array.from({ length: 300 }, (_, number) => ["SET", `key-${number}`, ""]),
  ]);
  await api.change("cache/execute", { id: caches[0].id, requests: toBase64(requests) });
  page = await browser.newPage({ locale: "en", viewport: { width: 1366, height: 768 } });
  await page.setExtraHTTPHeaders(AS_OPERATOR);
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => errors.push(error.message));
  await page.goto(`${api.origin}/console/#caches`);
});

after(async () => {
  await browser?.close();
  await end();
});

test("a cache shows its leader and its figures", async () => {
  const row = await cells("Caches", "50%");
  assert.deepEqual([row[0], row[2], row[3], row[5]], ["jobs", "a", "a", "303"]);
});

test("slow commands, keys and values are shown as short texts", async () => {
  await page.getByRole("link", { name: "jobs" }).click();
  assert.equal((await cells("Slow commands", MARKUP))[2], `SET ${MARKUP} ${MARKUP}`);
  await page.getByRole("button", { name: "List keys" }).click();
  assert.deepEqual(await cells("Keys", "queue"), ["queue", "list", "2", "–", ""]);
  assert.match((await cells("Keys", "long")).join(), /^\\xff\\x00,string,4000,–,[long]{1,256}…$/u);
  assert.equal((await cells("Keys", MARKUP))[4], MARKUP);
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/cache.png`, fullPage: true });
});

test("keys come in pages, and can be searched", async () => {
  await page.getByLabel("Database").fill("1");
  await page.getByRole("button", { name: "List keys" }).click();
  await page.getByRole("button", { name: "Next page" }).click();
  await page.getByLabel("Pattern").fill("*-299");
  await page.getByRole("button", { name: "List keys" }).click();
  await card("Keys").locator("tbody tr:only-child", { hasText: "key-299" }).waitFor();
  assert.deepEqual(errors, []);
});

test("a sharded cache shows its shards, and is resharded", async () => {
  quorate(api.origin, "cache", "create", "carts", "--shards", "2", "--memory", "24MB", "--port", String(await freePorts()));
  await page.goto(`${api.origin}/console/#caches/carts`);
  assert.deepEqual(await cells("Shards", "carts.2"), ["carts.2", "a", "a", "12MB", "8192–16383"]);
  await card("Change cache").getByLabel("Shards").fill("3");
  await card("Change cache").getByRole("button", { name: "Change cache" }).click();
  assert.equal((await cells("Shards", "carts.3"))[3], "8MB");
  assert.deepEqual(errors, []);
});
