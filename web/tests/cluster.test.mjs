// The console's views of the whole cluster, in Chromium, against five members with users. The tests build on each other.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { Api } from "../console/api.js";
import { size } from "../console/views/parts.js";
import { launch } from "./chromium.mjs";
import { AS_OPERATOR, end, members, quorate } from "./processes.mjs";

/** @typedef {import("../console/api.js").Answer} Answer */

/** Milliseconds that a condition may take. */
const TIMEOUT = 60_000;

/** @type {import("playwright-core").Browser} */
let browser;
/** @type {import("playwright-core").Page} */
let page;
/** @type {Awaited<ReturnType<typeof members>>} */
let all = [];
const api = new Api();

/** @param {string} name */
const click = (name) => page.getByRole("button", { name, exact: true }).click();
/** @param {string} name */
const go = (name) => page.getByRole("navigation", { name: "Sections" }).getByRole("link", { name, exact: true }).click();
/** @param {string} label @param {string} text */
const fill = (label, text) => page.getByLabel(label, { exact: true }).fill(text);
/** @param {string} name */
const rowOf = (name) => page.getByRole("row").filter({ has: page.getByText(name, { exact: true }) });
const firstLine = () => page.getByRole("status", { name: "What is served" }).locator("p").first();
/** @param {string[]} words */
const command = (...words) => quorate(api.origin, "--auth-jwt-token", api.token, ...words);
/** @returns {Promise<Answer[]>} */
const nodes = async () => (await api.change("node/list", {})).nodes;
/** @param {string} name */
const node = async (name) => (await nodes()).find((one) => one.name === name);

/** @param {() => Promise<unknown>} condition */
async function until(condition) {
  const deadline = Date.now() + TIMEOUT;
  while (!(await condition())) {
    assert(Date.now() < deadline, `never true: ${condition}`);
    await sleep(100);
  }
}

/** The texts of the badges in a row that are drawn in red. @param {string} name */
function redBadges(name) {
  return rowOf(name).locator(".badge").evaluateAll((badges) =>
    badges.flatMap((badge) => {
      const [red = 0, green = 0, blue = 0] = getComputedStyle(badge).backgroundColor.match(/\d+/gu)?.map(Number) ?? [];
      return red > 2 * Math.max(green, blue) ? [badge.textContent] : [];
    }));
}

/** @param {string} name */
async function drain(name) {
  await click(`Drain ${name}`);
  await click("Drain");
}

/** Press the button that deletes something, and confirm. @param {string} name */
async function remove(name) {
  await click(`Delete ${name}`);
  await click("Delete");
}

/** Two members, not the page's own, that have a majority of both `photos` and `shop`. `shop` is moved if there are none. */
async function sharedHolders() {
  /** @type {string[]} */
  let shared = [];
  await until(async () => {
    const listed = await nodes();
    const { groups } = await api.change("cluster/status", { all_groups: true });
    const [photos, shop] = ["photos", "shop"].map((name) => groups.find((/** @type {Answer} */ group) => group.name === name));
    if (listed.some(({ moving }) => moving) || [photos, shop].some(({ current }) => current?.length !== 3)) return false;
    const holders = listed.filter(({ id, name }) => name !== "a" && photos.current.includes(id) && shop.current.includes(id));
    shared = holders.map(({ name }) => name).toSorted().slice(0, 2);
    if (shared.length < 2) await api.change("keyspace/move", { name: "shop", members: photos.current });
    return shared.length === 2;
  });
  return shared;
}

/** @param {string} name @param {string} password */
async function login(name, password) {
  await fill("User name", name);
  await fill("Password", password);
  await click("Log in");
}

/** With SCREENSHOTS, a picture goes into that folder. @param {string} name */
async function picture(name) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` });
}

function pageSize() {
  const { scrollWidth, scrollHeight } = document.documentElement;
  return [scrollWidth, scrollHeight];
}

before(async () => {
  [all, browser] = await Promise.all([members(["a", "b", "c", "d", "e"]), launch()]);
  api.origin = all[0]?.url ?? "";
  await api.change("auth/user/add", { name: "root", password: "r" });
  await api.change("auth/user/grant", { user: "root", role: "root" });
  await api.change("keyspace/access/set", { closed: false });
  await api.change("auth/enable", {});
  api.token = (await api.change("auth/authenticate", { name: "root", password: "r" })).token;
  page = await browser.newPage({ locale: "en", viewport: { width: 1366, height: 768 } });
  await page.setExtraHTTPHeaders(AS_OPERATOR);
  page.setDefaultTimeout(TIMEOUT);
  await page.goto(`${api.origin}/console/`);
  await login("root", "r");
});

after(async () => {
  await browser?.close();
  await end();
});

test("forms create a keyspace, a bucket, an access key and a user", async () => {
  await go("Keyspaces");
  await fill("Keyspace", "shop");
  await click("Create keyspace");
  await page.getByRole("button", { name: "Open shop" }).waitFor();
  await go("Buckets");
  await fill("Bucket", "photos");
  await click("Create bucket");
  await page.getByRole("link", { name: "photos" }).waitFor();
  await go("Access keys");
  await fill("Name", "app");
  await fill("Buckets", "photos");
  await click("Create access key");
  await page.getByText("Copy the secret now").waitFor();
  assert.deepEqual((await api.call("files/key/list")).keys[0].grants, [{ bucket: "photos" }]);
  await go("Users");
  await fill("User name", "alice");
  await fill("Password", "a");
  await click("Create user");
  await page.getByRole("cell", { name: "alice", exact: true }).waitFor();
});

test("an object with an odd name is uploaded, downloaded and deleted", async () => {
  const name = "<b>照片 1.html";
  const buffer = randomBytes(3_500_000);
  await go("Buckets");
  await page.getByRole("link", { name: "photos" }).click();
  await page.getByLabel("Files").setInputFiles({ name, mimeType: "text/html", buffer });
  await fill("Into the subfolder", "a//..");
  await click("Upload");
  await page.getByText("uploaded").waitFor();
  for (const folder of ["a/", "/", "../"]) await page.getByRole("table").getByRole("link", { name: folder, exact: true }).click();
  const [download] = await Promise.all([page.waitForEvent("download"), click(`Download ${name}`)]);
  assert(readFileSync(await download.path()).equals(buffer));
  await picture("objects");
  const request = { bucket: "photos", key: `a//../${name}` };
  assert.equal((await api.call("files/object/read", request)).object.size, "3500000");
  await remove(name);
  await page.getByText("There are no objects here.").waitFor();
  await assert.rejects(api.call("files/object/read", request), { code: 5 });
});

test("a bucket shows its bytes and its quota", async () => {
  await api.change("files/bucket/quota", { name: "photos", bytes: 5 * 2 ** 30 });
  await go("Buckets");
  await page.getByRole("link", { name: "photos" }).click();
  await page.getByLabel("Files").setInputFiles({ name: "cat", mimeType: "", buffer: randomBytes(120_000) });
  await click("Upload");
  await page.getByRole("button", { name: "Download cat" }).waitFor();
  await go("Buckets");
  await rowOf("photos").getByRole("cell", { name: "120 kB" }).waitFor();
  await rowOf("photos").getByText("quota 5GB").waitFor();
});

test("repairs show the figures of the command", async () => {
  await go("Repairs");
  // Blocks are still copied and counted, so the two agree only once that has ended.
  await until(async () => {
    /** @type {Answer[]} */
    const reports = JSON.parse(command("files", "status", "-w", "json")).members;
    const expected = reports.map(({ name, volumes, blocks, bytes, missing, damaged, fetched, swept, state, counted }) => {
      const figures = [name, volumes, blocks, size(bytes ?? 0), `${missing}${counted ? "" : "?"}`, damaged, fetched, swept];
      return [...figures, state.replace("unknown (counting)", "may lack more blocks")].join("\t");
    });
    const shown = await page.locator("tbody tr").allInnerTexts();
    return reports.some(({ bytes }) => bytes >= 120_000) && shown.length === 5 && isDeepStrictEqual(shown, expected);
  });
  await picture("repairs");
});

test("a drain is refused while a replica has no other place", async () => {
  await api.change("keyspace/create", { name: "wide", settings: { replicas: 5 } });
  await go("Cluster");
  await drain("e");
  assert.match(await page.getByRole("region", { name: "Members" }).getByRole("alert").innerText(), /keyspace wide/u);
  await picture("refusal");
  assert(!(await node("e")).settings.drained);
  await click("Close");
});

test("a keyspace and a user are deleted", async () => {
  await api.change("auth/user/add", { name: "bob", options: { no_password: true } });
  await go("Keyspaces");
  await click("Open wide");
  await page.getByText("There are no keys yet.").waitFor();
  await go("Keyspaces");
  await remove("wide");
  await rowOf("wide").waitFor({ state: "detached" });
  assert.equal(await page.getByRole("button", { name: /^(Leave|Delete default)$/u }).count(), 0);
  assert.deepEqual((await api.change("keyspace/list", {})).keyspaces.map((/** @type {Answer} */ { name }) => name), ["shop"]);
  await go("Users");
  await remove("bob");
  await rowOf("bob").waitFor({ state: "detached" });
  assert.equal(await rowOf("root").getByRole("button").count(), 0);
  assert.deepEqual((await api.change("auth/user/list", {})).users, ["alice", "root"]);
});

test("the table of members shows their zones", async () => {
  await go("Cluster");
  await api.change("node/set", { id: (await node("e")).id, settings: { zone: "west" } });
  await rowOf("e").getByText("zone west").waitFor();
});

test("a member is drained and undrained", async () => {
  await go("Cluster");
  await drain("e");
  await rowOf("e").getByText("drained", { exact: true }).waitFor();
  assert.equal(await rowOf("e").locator("[data-head=Replicas]").innerText(), "1", "only the default keyspace is left");
  const { replicas = 0, moving = 0 } = await node("e");
  assert.deepEqual([replicas, moving], [0, 0]);
  await picture("drained");
  await click("Undrain e");
  await page.getByRole("button", { name: "Drain e", exact: true }).waitFor();
  assert.equal(await rowOf("e").getByText(/^drain(ed|ing)$/u).count(), 0);
  await until(async () => (await node("e")).replicas > 0);
});

test("keyspaces show whether they are open or closed", async () => {
  await go("Cluster");
  await page.getByText("Open to every client: keyspace shop.").waitFor();
  await go("Keyspaces");
  await rowOf("shop").locator(".badge.warn", { hasText: "open to all" }).waitFor();
  await rowOf("default").getByText("own users").waitFor();
  await api.change("keyspace/access/set", { closed: true });
  await rowOf("shop").getByText("closed").waitFor();
});

test("the cluster's users log in to a closed keyspace, with their rights", async () => {
  await api.change("auth/role/add", { name: "reader" });
  await api.change("auth/role/grant", { name: "reader", perm: { key: btoa("app/"), range_end: btoa("app0") } });
  await api.change("auth/user/grant", { user: "alice", role: "reader" });
  const shop = Object.assign(new Api(api.origin), { token: api.token, keyspace: "shop" });
  for (const key of ["app/a", "secret"]) await shop.change("kv/put", { key: btoa(key) });
  await go("Keyspaces");
  await click("Open shop");
  await login("alice", "a");
  await page.getByRole("button", { name: "app/" }).waitFor();
  assert.equal(await page.getByText("secret").count(), 0);
  await click("Log out");
  await login("root", "r");
  await page.getByRole("link", { name: "secret" }).waitFor();
  await go("Users");
  await page.getByText("This keyspace is closed").waitFor();
});

test("logging out leaves no token of any keyspace in the tab", async () => {
  await click("Leave");
  await go("Cluster");
  // The default keyspace gets a fresh login, beside that of the closed one.
  await page.evaluate(() => sessionStorage.removeItem("login/"));
  await page.reload();
  await login("root", "r");
  await page.getByRole("heading", { name: "Members" }).waitFor();
  await page.reload();
  await click("Log out");
  await page.getByRole("button", { name: "Log in" }).waitFor();
  assert.deepEqual(await page.evaluate(() => Object.keys(sessionStorage)), []);
  await login("root", "r");
  await page.getByRole("heading", { name: "Members" }).waitFor();
});

test("after a reload the user is still there, the charts have points, and five members fit", async () => {
  await go("Cluster");
  await page.reload();
  await page.getByText("Everything is served.").waitFor();
  await page.locator("polyline[points*=' ']").first().waitFor({ state: "attached" });
  await picture("cluster");
  assert.deepEqual(await page.evaluate(pageSize), [1366, 768]);
});

test("the memory is shown by group and by budget", async () => {
  const summary = page.getByText("Who holds the memory");
  await summary.click();
  await rowOf("bucket photos").getByRole("cell", { name: /^[\d.]+ k?B$/u }).first().waitFor();
  await rowOf("index_bytes").getByRole("cell", { name: /B \/ [\d.]+ [MG]B$/u }).nth(all.length - 1).waitFor();
  await picture("memory");
  await summary.click();
});

test("the table of members has disks, levels and alarms", async () => {
  const { release, level, maxLevel } = await api.call("maintenance/status");
  for (const { name } of all) {
    await rowOf(name).getByRole("cell", { name: /^[\d.]+ [kMGT]?B used, [\d.]+ [kMGT]B free/u }).waitFor();
    await rowOf(name).getByRole("cell", { name: `${release}, level ${maxLevel}`, exact: true }).waitFor();
  }
  await page.getByText(`The cluster is at level ${level}`).waitFor();
  const alarm = { memberID: (await node("b")).id, alarm: "NOSPACE" };
  command("upgrade", "hold");
  await api.change("maintenance/alarm", { action: "ACTIVATE", ...alarm });
  await page.getByText(`The cluster is held at level ${level}`).waitFor();
  await rowOf("b").getByText("NOSPACE").waitFor();
  assert.equal(await page.getByRole("table").getByText("NOSPACE").count(), 1);
  await firstLine().filter({ hasText: "refuses writes because of an alarm: NOSPACE" }).waitFor();
  await picture("alarm");
  await api.change("maintenance/alarm", { action: "DEACTIVATE", ...alarm });
  command("upgrade", "resume");
});

test("with two members down, the first line names what is unavailable, and why", async () => {
  const lost = await sharedHolders();
  for (const { name, process } of all) if (lost.includes(name)) process.kill("SIGKILL");
  // Other groups are without a leader for a moment, and the default keyspace would then come first.
  const why = `No majority of the replicas is left\\. Those on ${lost.join(", ")} are missing\\.$`;
  const expected = new RegExp(`^Unavailable: bucket photos, keyspace shop(, \\d+ volumes? of objects)?\\. ${why}`, "u");
  await firstLine().filter({ hasText: expected }).waitFor();
  await page.getByText("“quorate recover” brings back what is left").waitFor();
  await until(() => api.change("kv/put", { key: btoa("served") }).catch(() => null));
  await picture("two-down");
  for (const [section, name] of /** @type {const} */ ([["Buckets", "photos"], ["Keyspaces", "shop"]])) {
    await go(section);
    await firstLine().filter({ hasText: expected }).waitFor();
    await rowOf(name).getByText("no quorum").waitFor();
    assert.deepEqual(await redBadges(name), ["no quorum", "down", "down"]);
  }
  await until(async () => (await redBadges("default")).join() === "down,down");
  await picture("two-down-keyspaces");
});

test("a member whose replicas cannot leave is not shown as drained", async () => {
  const name = all.find(({ process }) => process.killed)?.name ?? "";
  await go("Cluster");
  await drain(name);
  assert.equal(await rowOf(name).getByText(/^drain(ed|ing)$/u).innerText(), "draining");
  await page.waitForResponse("**/v3/node/list");
  await go("Keyspaces");
  await page.getByRole("columnheader", { name: `${name} (draining)` }).waitFor();
  const { replicas = 0, moving = 0 } = await node(name);
  assert(replicas + moving > 0);
});

test("without a quorum the page says what is down, and why", async () => {
  all.findLast(({ process }) => !process.killed)?.process.kill("SIGKILL");
  const lost = all.filter(({ process }) => process.killed).map(({ name }) => name);
  await go("Cluster");
  await page.reload();
  await firstLine().filter({ hasText: "This member reaches no majority" }).waitFor();
  await page.getByText(new RegExp(`^Unavailable: keyspace default.*No majority.*${lost.join(", ")}`, "u")).waitFor();
  await page.getByText("S3 is down").waitFor();
  await page.getByText("see “A lost majority”").waitFor();
  await picture("down");
  await go("Keyspaces");
  const row = page.getByRole("row").filter({ hasText: "default" });
  await row.locator(".badge.down", { hasText: "no quorum" }).waitFor();
  assert.equal(await row.locator(".badge.down", { hasText: /^down$/u }).count(), 3);
  await click("Log out");
  await page.getByText("This member knows no leader").waitFor();
});
