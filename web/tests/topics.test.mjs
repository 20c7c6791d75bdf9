// The console's views of topics, in Chromium, against one member. The tests build on each other.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { Api } from "../console/api.js";
import { launch } from "./chromium.mjs";
import { end, members } from "./processes.mjs";

/** Milliseconds that a condition may take. */
const TIMEOUT = 60_000;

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

/** The cells of a card's table, once it has this many rows. @param {string} name @param {number} count */
async function rows(name, count) {
  const all = card(name).locator("tbody tr");
  await all.nth(count - 1).waitFor();
  await all.nth(count).waitFor({ state: "detached" });
  return all.evaluateAll((found) => found.map((row) => [...row.querySelectorAll("td")].map((cell) => cell.innerText.trim())));
}

/** @param {string} name @param {number} partition @param {object[]} records */
const write = (name, partition, records) => api.change("topic/write", { name, partition, records });

/** With SCREENSHOTS, a picture goes into that folder. @param {string} name */
async function picture(name) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png`, fullPage: true });
}

before(async () => {
  const [[member], launched] = await Promise.all([members(["a"]), launch()]);
  browser = launched;
  api.origin = member?.url ?? "";
  page = await browser.newPage({ locale: "en", viewport: { width: 1366, height: 768 } });
  page.setDefaultTimeout(TIMEOUT);
  page.on("pageerror", (error) => errors.push(error.message));
  await page.goto(`${api.origin}/console/#topics`);
});

after(async () => {
  await browser?.close();
  await end();
});

test("looking at the topics creates no shards", async () => {
  await page.getByText("There are no topics").waitFor();
  const { groups } = await api.change("cluster/status", { all_groups: true });
  assert.equal(groups.length, 1);
});

test("topics show their records, and consumer groups their lag", async () => {
  await api.change("topic/create", { name: "orders", partitions: 3, settings: [{ name: "retention.ms", value: "86400000" }] });
  await api.change("topic/create", { name: "secret" });
  await write("orders", 1, Array.from({ length: 30 }, (_, number) => ({ key: btoa(`order-${number}`), value: btoa(`{"id":${number}}`) })));
  await write("orders", 2, [
    { key: btoa(MARKUP), value: btoa(MARKUP), headers: [{ name: btoa("<b>"), value: btoa("\x00") }] },
    { key: btoa("gone"), is_tombstone: true },
    { value: btoa("long ".repeat(100)) },
  ]);
  await api.change("topic/groups/reset", { name: MARKUP, topic: "orders", to: [{ partition: 1, offset: 5 }, { partition: 2, offset: 1 }] });
  await page.reload();
  assert.deepEqual((await rows("Topics", 2)).map((cells) => cells.slice(0, 3)), [["orders", "3", "33"], ["secret", "1", "0"]]);
  assert.deepEqual(await rows("Consumer groups", 1), [[MARKUP, "Empty", "0", "27", "orders"]]);
  await card("Consumer groups").locator("summary").click();
  await page.getByText("orders/1: offset 5, lag 25").waitFor();
  await picture("topics");
});

test("a topic shows its partitions and its newest records, also those that come later", async () => {
  await page.getByRole("link", { name: "orders", exact: true }).click();
  assert.deepEqual((await rows("Partitions", 3)).map((cells) => cells[3]), ["0", "30", "3"]);
  await page.getByText("retention.ms=86400000").waitFor();
  const offsets = async () => (await rows("Newest records of partition 1", 20)).map((cells) => Number(cells[0]));
  assert.deepEqual(await offsets(), Array.from({ length: 20 }, (_, at) => 29 - at));
  await write("orders", 1, [{ value: btoa("later") }]);
  await page.getByText("later").waitFor();
  assert.equal((await offsets())[0], 30);
});

test("what users have written stays text, also on a phone", async () => {
  await card("Partitions").getByRole("link", { name: "2", exact: true }).click();
  const [, tombstone, markup] = (await rows("Newest records of partition 2", 3)).map((cells) => cells.slice(2));
  assert.deepEqual([tombstone, markup], [["gone", "none", ""], [MARKUP, MARKUP, "<b>=\\x00"]]);
  await card("Newest records of partition 2").locator("summary").click();
  assert.equal(await page.locator("pre.value").textContent(), "long ".repeat(100));
  assert.equal(await page.locator("main img").count(), 0);
  await picture("topic");
  await page.setViewportSize({ width: 360, height: 740 });
  await picture("topic-phone");
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
  await page.setViewportSize({ width: 1366, height: 768 });
});

test("of large records the newest is shown", async () => {
  for (const letter of "abcdefgh") await write("secret", 0, [{ key: btoa(letter), value: btoa(letter.repeat(700_000)) }]);
  await page.goto(`${api.origin}/console/#topics/secret`);
  await card("Newest records of partition 0").locator("tbody tr").first().getByText("h", { exact: true }).waitFor();
});

test("a producer sees its topic, but no records, no other topic and no consumer group", async () => {
  await api.change("auth/role/add", { name: "producer" });
  const acl = { permType: "WRITE", key: btoa("kafka/topic/orders"), range_end: btoa("acl:literal") };
  await api.change("auth/role/grant", { name: "producer", perm: acl });
  for (const [name, role] of [["root", "root"], ["ann", "producer"]]) {
    await api.change("auth/user/add", { name, password: "p" });
    await api.change("auth/user/grant", { user: name, role });
  }
  await api.change("auth/enable", {});
  await page.reload();
  await page.getByLabel("User name").fill("ann");
  await page.getByLabel("Password").fill("p");
  await page.getByRole("button", { name: "Log in" }).click();
  await page.getByText("You have no right to this topic.").waitFor();
  await page.getByRole("navigation", { name: "Path" }).getByRole("link").click();
  assert.equal((await rows("Topics", 1))[0]?.[0], "orders");
  await page.getByText("There are no consumer groups that you may see.").waitFor();
  await page.getByRole("link", { name: "orders" }).click();
  await page.getByText("You may not read the records of this topic.").waitFor();
  assert.deepEqual(errors, []);
});
