// The console's map, in Chromium. A real member serves the page; the status of larger clusters is made up.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { launch } from "./chromium.mjs";
import { AS_OPERATOR, end, members, quorate } from "./processes.mjs";

/** @type {import("playwright-core").Browser} */
let browser;
let origin = "";

/** A status with three zones, in which m2 is down and m3 gets volumes from m1. @param {number} count */
function statusOf(count) {
  const all = Array.from({ length: count }, (_, at) => {
    const member = { id: String(at + 1), name: `m${at + 1}`, is_observer: at >= 5, usage: { replicas: 12, volumes: 30 } };
    const used = 400e9 + ((at * 37) % 55) * 10e9;
    const usage = { ...member.usage, leaders: 4, is_measured: true, stored_bytes: String(used), cpu_millicores: String(250 + (at % 7) * 300) };
    return at === 1 ? member : { ...member, state: "UP", usage, data_disk: { used_bytes: String(used), free_bytes: String(1e12 - used) } };
  });
  const zones = ["a", "b", "c"].map((name, zone) =>
    ({ name, at_risk: Number(zone === 0), members: all.filter((_, at) => at % 3 === zone).map(({ id }) => id) }));
  const moves = all.map(({ id }) =>
    ({ kind: "volume", name: id, leaving: ["1"], joining: ["3"], done_bytes: "1000000", total_bytes: "4000000" }));
  return { members: all, zones, moves };
}

/** @param {object} [status] replaces the member's own */
async function open(status) {
  const page = await browser.newPage({ locale: "en", viewport: { width: 1366, height: 768 } });
  await page.setExtraHTTPHeaders(AS_OPERATOR);
  page.setDefaultTimeout(60_000);
  if (status) await page.route("**/v3/cluster/status", (route) => route.fulfill({ json: status }));
  await page.goto(`${origin}/console/#map`);
  return page;
}

/** @param {import("playwright-core").Page} page @param {string} name */
async function textOf(page, name) {
  return (await page.getByRole("listitem", { name, exact: true }).innerText()).replaceAll(/\s+/gu, " ").trim();
}

before(async () => {
  browser = await launch();
  origin = (await members(["a"]))[0]?.url ?? "";
});

after(async () => {
  await browser?.close();
  await end();
});

test("a member is shown in its zone, with its share", async () => {
  await quorate(origin, "node", "zone", "a", "north");
  await quorate(origin, "keyspace", "create", "shop");
  const page = await open();
  await page.getByRole("region", { name: "zone north" }).getByText(/^leader$/u).waitFor();
  await page.getByRole("listitem").filter({ hasText: /CPU.*Leads2/u }).waitFor();
  assert.match(await textOf(page, "a"), /^a leader Disk \d+ % CPU \d+ % Replicas 1 Leads 2 Volumes 0 Data [\d.]+ .?B$/u);
  await page.getByText("Nothing is moving.").waitFor();
});

for (const { count, screens } of [{ count: 3, screens: 0.5 }, { count: 100, screens: 2 }]) {
  test(`${count} members fit into ${screens} screens`, async () => {
    const page = await open(statusOf(count));
    assert.equal(await textOf(page, "m1"), `m1 voter Disk 40 % CPU 25 % Replicas 12 Leads 4 Volumes 30 Data 400 GB ↑${count}`);
    assert.equal(await textOf(page, "m2"), "m2 voter Replicas 12 Leads – Volumes 30 Data – down");
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/map-${count}.png`, fullPage: true });
    assert.equal(await page.getByText("observer", { exact: true }).count(), Math.max(0, count - 5));
    await page.getByRole("region", { name: "zone a" }).getByText("needed for a quorum").waitFor();
    await page.getByText(`${count} MB of ${4 * count} MB`).waitFor();
    assert.equal(await page.getByRole("row", { name: "m1 m3 1 MB of 4 MB" }).count(), Math.min(count, 20));
    const height = await page.locator(".map").evaluate((map) => map.clientHeight);
    assert(height <= screens * 768, `${height} pixels`);
    await page.setViewportSize({ width: 360, height: 640 });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
  });
}
