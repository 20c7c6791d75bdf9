// The console's views of versions and metadata, in Chromium, against one member. The tests build on each other.

import assert from "node:assert/strict";
import { createHash, createHmac } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { Api } from "../console/api.js";
import { launch } from "./chromium.mjs";
import { AS_OPERATOR, end, freePorts, members, quorate } from "./processes.mjs";

/** @type {import("playwright-core").Browser} */
let browser;
/** @type {import("playwright-core").Page} */
let page;
let store = "";
/** @type {import("../console/api.js").Answer} */
let access;
/** The id of the first of the 40 versions of `a.txt`. The last is a delete marker. */
let oldest = "";
const api = new Api();
const folder = mkdtempSync(join(tmpdir(), "quorate-console-"));
const object = { bucket: "docs", key: "a.txt" };

/** @param {string} name */
const button = (name) => page.getByRole("button", { name, exact: true });
/** @param {string} name */
const card = (name) => page.getByRole("region", { name, exact: true });

/** Returns the version id. @param {string} path @param {Record<string, string>} more headers, without `x-amz-` */
async function put(path, body = "", more = {}) {
  const date = new Date().toUTCString();
  const digest = createHash("md5").update(body).digest("base64");
  const own = Object.entries(more).map(([name, value]) => [`x-amz-${name}`, value]).sort();
  const signed = ["PUT", digest, "text/plain", date, ...own.map((pair) => pair.join(":")), path].join("\n");
  const authorization = `AWS ${access.key.id}:${createHmac("sha1", access.secret).update(signed).digest("base64")}`;
  const headers = { authorization, date, "content-md5": digest, "content-type": "text/plain", ...Object.fromEntries(own) };
  const response = await fetch(store + path, { method: "PUT", headers, body });
  assert.ok(response.ok, await response.text());
  return response.headers.get("x-amz-version-id") ?? "";
}

before(async () => {
  store = `http://127.0.0.1:${await freePorts()}`;
  const keyFile = join(folder, "master.key");
  quorate(store, "files", "master-key", "generate", keyFile);
  api.origin = (await members(["a"], [`--listen-s3-urls=${store}`, `--s3-master-key-file=${keyFile}`]))[0]?.url ?? "";
  access = await api.change("files/key/create", { name: "writer", grants: [{ bucket: "docs", access: "ADMIN" }] });
  await put("/docs/", "", { "bucket-object-lock-enabled": "true" });
  oldest = await put("/docs/a.txt", "first", {
    "meta-author": "<b>Ann</b>",
    "tagging": "team=blue",
    "server-side-encryption": "AES256",
    "object-lock-mode": "GOVERNANCE",
    "object-lock-retain-until-date": "2090-06-15T00:00:00Z",
    "object-lock-legal-hold": "ON",
  });
  await Promise.all(Array.from({ length: 38 }, () => put("/docs/a.txt", "later")));
  await api.change("files/object/delete", object);
  await put("/docs/a.txt.bak", "other");
  browser = await launch();
  page = await browser.newPage({ locale: "en", viewport: { width: 360, height: 740 } });
  await page.setExtraHTTPHeaders(AS_OPERATOR);
  page.setDefaultTimeout(60_000);
  await page.goto(`${api.origin}/console/#buckets/docs/`);
});

after(async () => {
  await browser?.close();
  await end();
  rmSync(folder, { recursive: true });
});

test("a deleted object is found among the versions of its folder", async () => {
  await button("Details a.txt.bak").click();
  await card("Metadata").getByText("text/plain").waitFor();
  await button("Back to the folder").click();
  await page.getByLabel("Show versions").check();
  const marker = page.getByRole("row", { name: "latest delete marker" });
  await marker.waitFor();
  assert.deepEqual(await marker.getByRole("button").allInnerTexts(), ["Details"]);
  await marker.getByRole("button").click();
  await card("Metadata").getByText("delete marker").waitFor();
});

test("an object's versions are paged, and an old one is downloaded", async () => {
  await button("Next page").click();
  const [download] = await Promise.all([page.waitForEvent("download"), button(`Download ${oldest}`).click()]);
  assert.equal(readFileSync(await download.path(), "utf8"), "first");
  assert.equal(await card("Versions").locator("tbody tr").count(), 20);
  assert.ok(await button("Next page").isDisabled());
});

test("a version's metadata are shown as text, without its key", async () => {
  await button(`Metadata ${oldest}`).click();
  const head = await api.call("files/object/head", { ...object, version: oldest });
  for (const text of ["author: <b>Ann</b>", "team: blue", "SSE-S3", /GOVERNANCE until .*2090/u, /^on$/u, head.object.etag]) {
    await card("Metadata").getByText(text).waitFor();
  }
  assert.deepEqual(head.headers.map((/** @type {{ name: string }} */ { name }) => name).sort(), ["content-type", "x-amz-meta-author"]);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/versions.png`, fullPage: true });
});

test("the trash marks an interrupted command", async () => {
  const items = [{ kind: "app", name: "shop", id: "1", state: "restoring" }];
  await page.route("**/trash/list", (route) => route.fulfill({ json: { items } }));
  await page.goto(`${api.origin}/console/#trash`);
  await page.getByRole("row", { name: /app\/shop restoring.*repeat/u }).waitFor();
  await page.getByRole("button", { name: /Restore.*app\/shop/u }).click();
  await page.getByLabel("Adopt what has its names").check();
  await page.route("**/trash/restore", (route) => route.fulfill({ json: {} }));
  const sent = page.waitForRequest("**/trash/restore");
  await page.getByRole("button", { name: "Restore", exact: true }).click();
  assert.equal((await sent).postDataJSON().adopt, true);
});

test("wrong version ids and users other than root are refused", async () => {
  for (const [version, code] of Object.entries({ "12": 3, "+000000000000001": 3, "ffffffffffffffff": 5, "null": 5 })) {
    await assert.rejects(api.call("files/object/head", { ...object, version }), { code });
  }
  for (const name of ["root", "ann"]) await api.change("auth/user/add", { name, password: "p" });
  await api.change("auth/user/grant", { user: "root", role: "root" });
  quorate(api.origin, "auth", "enable", "--all-keyspaces");
  api.token = (await api.change("auth/authenticate", { name: "ann", password: "p" })).token;
  for (const path of ["head", "version/list", "version/read"]) await assert.rejects(api.call(`files/object/${path}`), { code: 7 });
});
