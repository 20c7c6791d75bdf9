// The console's views of the whole cluster, in Chromium, against five members with users. The tests build on each other.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";

import { Api } from "../console/api.js";
import { launch } from "./chromium.mjs";
import { end, members } from "./processes.mjs";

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
  await api.change("auth/enable", {});
  api.token = (await api.change("auth/authenticate", { name: "root", password: "r" })).token;
  page = await browser.newPage({ locale: "en", viewport: { width: 1366, height: 768 } });
  page.setDefaultTimeout(60_000);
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
  await page.getByRole("cell", { name: "alice" }).waitFor();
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
  await click(`Delete ${name}`);
  await click("Delete");
  await page.getByText("There are no objects here.").waitFor();
  await assert.rejects(api.call("files/object/read", request), { code: 5 });
});

test("a bucket shows its bytes", async () => {
  await go("Buckets");
  await page.getByRole("link", { name: "photos" }).click();
  await page.getByLabel("Files").setInputFiles({ name: "cat", mimeType: "", buffer: randomBytes(120_000) });
  await click("Upload");
  await page.getByRole("button", { name: "Download cat" }).waitFor();
  await go("Buckets");
  await rowOf("photos").getByRole("cell", { name: "120 kB" }).waitFor();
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

test("groups without a majority point to the recovery", async () => {
  await go("Cluster");
  for (const { process } of all.slice(3)) process.kill("SIGKILL");
  await page.getByText(/Unavailable: .*No majority.*d, e/u).waitFor();
  await page.getByText("“quorate recover” brings back what is left").waitFor();
});

test("without a quorum the page says what is down, and why", async () => {
  all[2]?.process.kill("SIGKILL");
  await page.reload();
  await page.getByText(/Unavailable: keyspace default.*No majority.*c, d, e/u).waitFor();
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
