// The console's forms, in Chromium, against one member with users and protected metrics. The tests build on each other.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { Api } from "../console/api.js";
import { launch } from "./chromium.mjs";
import { end, freePorts, members, quorate } from "./processes.mjs";

/** @type {import("playwright-core").Browser} */
let browser;
/** @type {import("playwright-core").Page} */
let page;
/** The port of S3. Caches get the ports ten and twenty above it. */
let port = 0;
/** @type {string[]} */
const errors = [];
const api = new Api();

/** @param {string} name */
const click = (name) => page.getByRole("button", { name, exact: true }).click();
/** @param {string} name */
const card = (name) => page.getByRole("region", { name, exact: true });
/** @param {string | RegExp} text */
const see = (text) => page.getByText(text).first().waitFor();
/** @param {string} name */
const gone = (name) => page.getByRole("button", { name, exact: true }).waitFor({ state: "detached" });
/** @param {string} hash */
const go = (hash) => page.goto(`${api.origin}/console/#${hash}`);
const secret = () => page.locator(".secret pre").innerText();

/** Waits until the page has drawn the end of its work. */
async function settled() {
  await page.evaluate(() => new Promise(requestAnimationFrame));
  await page.getByText("Working …").waitFor({ state: "detached" });
}

/** @param {string} name of the form @param {Record<string, string | number | true>} values by label */
async function submit(name, values = {}) {
  const form = page.getByRole("form", { name, exact: true });
  for (const [label, value] of Object.entries(values)) {
    const input = form.getByLabel(label, { exact: true });
    if (value === true) await input.check();
    else if (await input.evaluate(({ tagName }) => tagName === "SELECT")) await input.selectOption(String(value));
    else await input.fill(String(value));
  }
  await form.getByRole("button").click();
  await settled();
}

/** @param {RegExp} question */
async function agree(question) {
  const dialog = page.getByRole("alertdialog");
  assert.match(await dialog.innerText(), question);
  await dialog.getByRole("button").first().click();
  await settled();
}

/** @param {string} name */
async function login(name) {
  await page.getByLabel("User name").fill(name);
  await page.getByLabel("Password").fill("p");
  await click("Log in");
  await see("Log out");
}

/** Checks that the page fits a phone. With SCREENSHOTS, a picture goes into that folder. @param {string} name */
async function look(name) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png`, fullPage: true });
  await page.setViewportSize({ width: 360, height: 740 });
  const width = await page.evaluate(() => document.documentElement.scrollWidth);
  await page.setViewportSize({ width: 1366, height: 768 });
  assert.equal(width, 360, name);
}

/** @param {string} password */
async function isCachePassword(password) {
  const socket = connect(port + 10, "127.0.0.1");
  socket.write(`AUTH ${password}\r\n`);
  const [reply] = await once(socket, "data");
  socket.destroy();
  return String(reply) === "+OK\r\n";
}

before(async () => {
  port = await freePorts();
  const flags = [`--listen-s3-urls=http://127.0.0.1:${port}`, "--protect-metrics"];
  browser = await launch();
  api.origin = (await members(["a"], flags))[0]?.url ?? "";
  await api.change("auth/user/add", { name: "root", password: "p" });
  await api.change("auth/user/grant", { user: "root", role: "root" });
  quorate(api.origin, "auth", "enable", "--all-keyspaces");
  api.token = (await api.change("auth/authenticate", { name: "root", password: "p" })).token;
  page = await browser.newPage({ locale: "en", viewport: { width: 1366, height: 768 } });
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => errors.push(error.message));
  await go("");
  await login("root");
});

after(async () => {
  await browser?.close();
  await end();
});

test("a page's modules are loaded on demand, and a failure to load them is explained", async () => {
  await card("Last backup").getByText("None is recorded").waitFor();
  await page.route("**/operations/trash.js", (route) => route.abort(), { times: 1 });
  await page.getByRole("group", { name: "Operations" }).getByRole("link", { name: "Trash" }).click();
  await see("This page could not be loaded.");
  await click("Reload");
  await see("can be restored for 24 hours");
});

test("an application is created, and gets quotas and grants", async () => {
  await go("applications");
  await submit("Create application", { Application: "shop" });
  await look("applications");
  await page.getByRole("link", { name: "shop" }).click();
  await see("64MB of memory");
  await submit("Set quotas", { Bytes: "50" });
  await see("“50” is not a size");
  await submit("Set quotas", { Bytes: "1GB", Buckets: 0, "Requests/s": 500 });
  await submit("Grant", { Privilege: "write", "Name, or prefix with *": "orders*" });
  const { quota, grants } = (await api.call("app/get", { name: "shop" })).application;
  assert.deepEqual(quota, { bytes: String(2 ** 30), partitions: 1000, rate: 500 });
  assert.deepEqual(grants, [{ kind: "topic", name: "orders*", privilege: "write" }]);
  await click("Revoke topic/orders*");
  await agree(/from shop/u);
  await gone("Revoke topic/orders*");
});

test("an application's secret is rotated, and leaves the screen with its page", async () => {
  await submit("Show variables");
  const old = await secret();
  await click("Rotate secret");
  await see("Both logins work");
  await submit("Show variables");
  assert.notEqual(await secret(), old);
  await look("application");
  await click("Finish rotation");
  await agree(new RegExp(/AWS_ACCESS_KEY_ID=(.*)/u.exec(old)?.[1] ?? "no login", "u"));
  await see("Rotate secret");
  await submit("Show variables");
  await go("links");
  await card("Links").waitFor();
  await page.goBack();
  await card("Credentials").waitFor();
  assert.equal(await page.locator(".secret").count(), 0);
});

test("a shared link reads an object with an odd name", async () => {
  const name = "照片 (1)+*%.txt";
  const made = await api.change("files/key/create", { name: "links", grants: [{ bucket: "shop" }] });
  await go("buckets/shop/");
  await page.getByLabel("Files").setInputFiles({ name, mimeType: "text/plain", buffer: Buffer.from("hello") });
  await click("Upload");
  await click(`Share ${name}`);
  await submit("Create link", { "URL of the S3 port": `http://127.0.0.1:${port}`, "Access key id": made.key.id, Secret: made.secret });
  assert.equal(await (await fetch(await secret())).text(), "hello");
  await look("share");
});

test("a topic is created and changed", async () => {
  await go("topics");
  await submit("Create topic", { Topic: "orders", Partitions: 2, Settings: "retention" });
  await see("Write NAME=VALUE");
  await submit("Create topic", { Settings: "retention.ms=7200000" });
  await page.getByRole("link", { name: "orders" }).click();
  await see("retention.ms=7200000");
  await submit("Change topic", { Partitions: 3, Settings: "retention.ms= retention.bytes=90000000" });
  assert.deepEqual(await card("Partitions").locator("code").allInnerTexts(), ["retention.bytes=90000000"]);
  assert.equal(await card("Partitions").locator("tbody tr").count(), 3);
});

test("records are searched in steps", async () => {
  const wanted = Buffer.from("订单").toString("base64");
  const records = Array.from({ length: 104 }, (_, at) => ({ value: at % 2 === 0 ? wanted : btoa("other") }));
  await api.change("topic/write", { name: "orders", partition: 2, records });
  await api.change("topic/write", { name: "orders", records: [{ key: wanted }, { headers: [{ name: btoa("h"), value: wanted }] }] });
  await page.getByLabel("Key, value or header contains").fill("单");
  await click("Search");
  await see("Matches: 50.");
  await click("Continue the search");
  await see("Matches: 54. Records read: 106. The search is complete.");
  await card("Search records").getByLabel("From offset").fill("100");
  await click("Search");
  await see("Matches: 2. Records read: 4.");
});

test("offsets are reset", async () => {
  const lag = () => card("Consumer groups").locator("[data-head=Lag]").innerText();
  await submit("Reset offsets", { Group: "billing" });
  await agree(/billing to the start of orders\?/u);
  assert.equal(await lag(), "106");
  await submit("Reset offsets", { Group: "billing", Partition: 2, To: "offset", Offset: 100 });
  await agree(/the offset 100 of orders\/2/u);
  assert.equal(await lag(), "6");
  await look("topic-forms");
});

test("a cache is created and changed, and gets a new password", async () => {
  await go("caches");
  await submit("Create cache", { Cache: "jobs", Memory: "16MB", Port: port + 10, Durability: "async" });
  const first = await secret();
  await see("/ 16MB");
  await look("caches");
  await page.getByRole("link", { name: "jobs" }).click();
  await submit("Change cache", { Memory: "32MB", Eviction: "allkeys-lru" });
  await see("/ 32MB");
  for (const now of ["async", "allkeys-lru"]) await page.locator(`option[label="unchanged (${now})"]`).waitFor({ state: "attached" });
  assert(await isCachePassword(first));
  await click("New password");
  await agree(/password of jobs/u);
  assert.deepEqual([await isCachePassword(first), await isCachePassword(await secret())], [false, true]);
  await look("cache-forms");
});

test("roles are edited", async () => {
  await go("users");
  await submit("Create user", { "User name": "ann", Password: "p" });
  for (const role of ["all", "old"]) {
    await submit("Create role", { "New role": role });
    await submit("Give role", { User: "ann", Role: role });
    await agree(/Give ann the role/u);
  }
  await submit("Grant permission", { Role: "all", May: "READWRITE" });
  await see("Either enter a key");
  await submit("Grant permission", { "Applies to": "all" });
  await submit("Grant permission", { Role: "old", Key: "a/" });
  await submit("Grant permission", { Role: "old", "Applies to": "key", Key: "b" });
  await look("users");
  await click("Revoke old: read: b");
  await agree(/from old/u);
  assert.deepEqual((await api.call("auth/role/get", { role: "old" })).perm, [{ key: btoa("a/"), range_end: btoa("a0") }]);
  await click("Revoke ann: old");
  await agree(/old from ann/u);
  assert.deepEqual((await api.call("auth/user/get", { name: "ann" })).roles, ["all"]);
  await click("Delete old");
  await agree(/role old/u);
  await gone("Delete old");
});

test("the first page has all services, the last backup and the warnings", async (context) => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-console-"));
  context.after(() => rmSync(folder, { recursive: true }));
  quorate(api.origin, "--user", "root:p", "backup", folder);
  await api.change("balance/switch", { off: true });
  await go("no-such-page");
  for (const [title, name] of Object.entries({ Applications: "shop", Topics: "orders", Caches: "jobs" })) {
    await card(title).getByRole("link", { name }).waitFor();
  }
  await card("Last backup").getByText(/\d:\d\d/u).waitFor();
  await page.getByRole("figure", { name: "Kafka requests/s" }).getByText("0", { exact: true }).waitFor();
  await see((await api.call("cluster/status")).warnings[0]);
  await look("first");
});

test("a deletion says whether it can be undone", async () => {
  await api.change("trash/set", { retention_ms: 0 });
  await go("topics");
  await click("Delete orders");
  await see("The trash is off, so this cannot be undone.");
  await api.change("trash/set", { retention_ms: 24 * 3_600_000 });
  await go("applications");
  await click("Delete shop");
  await agree(/restored from the trash for 24 hours/u);
  await go("trash");
  await submit("Set retention", { "Hours for future deletions (0 for off)": 2 });
  await go("keyspaces");
  await submit("Create keyspace", { Keyspace: "blog", Quota: "1GB" });
  await see("/ 1GB");
  await look("keyspaces");
  for (const [hash, name] of Object.entries({ keyspaces: "blog", topics: "orders", caches: "jobs" })) {
    await go(hash);
    await click(`Delete ${name}`);
    await agree(/restored from the trash for 2 hours/u);
    await page.getByRole("row", { name }).waitFor({ state: "detached" });
  }
});

test("the trash restores and purges", async () => {
  await api.change("topic/create", { name: "orders" });
  await go("trash");
  await click("Restore topic/orders");
  await submit("Restore");
  await page.getByRole("alert").waitFor();
  await look("trash");
  await submit("Restore", { "Move what has the name now to the trash": true });
  assert.equal((await api.call("topic/list")).topics[0].records, "106");
  await click("Restore cache/jobs");
  await submit("Restore", { "Another port": port + 20 });
  assert.equal((await api.call("cache/list")).caches[0].settings.port, port + 20);
  await click("Restore app/shop");
  await submit("Restore");
  assert.equal((await api.call("app/list")).applications[0].state, "ready");
  for (const item of ["topic/orders", "keyspace/blog"]) {
    await click(`Purge ${item}`);
    await agree(/for good/u);
  }
  await see("The trash is empty.");
});

test("events name the user, and can be filtered", async () => {
  await go("events");
  await see("trash empty");
  await look("events");
  await page.getByLabel("Filter").fill("App Delete");
  await page.locator("tbody tr:only-child", { hasText: /root.*app delete.*shop/u }).waitFor();
});

test("a user who may read neither metrics nor the trash is told nothing false", async () => {
  for (const resource of ["topic/*", "admin/*"]) {
    quorate(api.origin, "--user", "root:p", "role", "grant-acl", "all", "readwrite", resource);
  }
  await go("cluster");
  await click("Log out");
  await login("ann");
  await see("Disks, charts and services need");
  await see("Everything is served.");
  await go("topics");
  await click("Delete orders");
  await see("unless the trash is on");
  await go("applications");
  await see("You may not see this.");
  assert.deepEqual(errors, []);
});
