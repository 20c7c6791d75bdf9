// The console in Chromium, as an operator uses it, against real clusters.
//
// CHROMIUM, ETCDCTL and QUORATE name the programs, if they are not on the path or not built as usual.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";

import { Api } from "../console/api.js";
import { fromText, spell } from "../console/bytes.js";
import { follow } from "../console/etcd/models/follow.js";
import { withPrefix } from "../console/ranges.js";
import { launch } from "./chromium.mjs";
import { ADMIN_TOKEN, AS_OPERATOR, dev, end, etcdctl, freePorts, members, quorate } from "./processes.mjs";

/** @import { Browser, BrowserContext, BrowserContextOptions, Page } from "playwright-core" */

const HOSTILE = "<img src=x onerror=document.title='hit'>";

const VIEWS = [
  "cluster", "map", "applications", "links", "events", "trash", "keyspaces", "keys", "watch", "leases", "users",
  "buckets", "access", "repairs", "topics", "caches",
];

/** Milliseconds that a test waits. After a slow refresh, the tree of keys pauses ten times as long as that took. */
const TIMEOUT = 60_000;

/** @type {Browser} */
let browser;
/** Where most pages are opened: it has the console's files after the first. @type {BrowserContext} */
let visitor;
let url = "";

/** What pages have reported as errors. @type {string[]} */
const errors = [];

before(async () => {
  [url, browser] = await Promise.all([dev(), launch()]);
  visitor = await browser.newContext({ locale: "en" });
});

// Open pages go on asking.
afterEach(() => Promise.all(browser.contexts().flatMap((context) => context.pages()).map((page) => page.close())));

after(async () => {
  await browser?.close();
  await end();
});

/**
 * @param {string} hash
 * @param {{ at?: string, options?: BrowserContextOptions, isOperator?: boolean }} [how]
 */
async function open(hash, { at = url, options, isOperator = false } = {}) {
  const context = options ? await browser.newContext(options) : visitor;
  const page = await context.newPage();
  page.setDefaultTimeout(TIMEOUT);
  page.on("pageerror", (error) => errors.push(String(error)));
  page.on("console", (message) => {
    if (/Content Security Policy|TrustedHTML/u.test(message.text())) errors.push(message.text());
  });
  if (isOperator) await page.setExtraHTTPHeaders(AS_OPERATOR);
  await page.goto(`${at}/console/${hash}`);
  return page;
}

/**
 * A request to a keyspace, as any program sends it.
 *
 * @param {string} path
 * @param {object} request
 * @param {string} token
 */
async function ask(path, request, token = "") {
  const headers = { "quorate-keyspace": "tenant-1", ...(token && { Authorization: token }) };
  const response = await fetch(`${url}/v3/${path}`, { method: "POST", headers, body: JSON.stringify(request) });
  assert.equal(response.status, 200, await response.clone().text());
  return response.json();
}

/** @param {string} text */
const base64 = (text) => Buffer.from(text).toString("base64");

/**
 * @param {Page} page
 * @param {string} name
 */
const click = (page, name) => page.getByRole("button", { name, exact: true }).click();

test("a key that etcdctl puts appears in the live watch", async () => {
  const page = await open("#watch");
  await page.getByText("Waiting for a change").waitFor();
  etcdctl(url, "put", "live/1", "seen");
  const row = page.getByRole("row").filter({ hasText: "live/1" });
  await row.getByText("seen").waitFor();
  etcdctl(url, "del", "live/1");
  await page.getByRole("row").filter({ hasText: "deleted" }).waitFor();
});

test("one stream has the changes of all ranges that a user may read", async () => {
  const ended = new AbortController();
  const timer = setTimeout(() => ended.abort(), TIMEOUT);
  const ranges = ["range-1/", "range-3/"].map((prefix) => withPrefix(fromText(prefix)));
  const seen = [];
  let answers = 0;
  for await (const { changes } of follow(new Api(url), ranges, 0, ended.signal)) {
    answers += 1;
    seen.push(...changes.map(({ key }) => spell(key)));
    // Each range has been answered: it is followed now.
    if (answers === ranges.length) for (const range of [3, 2, 1]) etcdctl(url, "put", `range-${range}/a`, "");
    if (seen.length === ranges.length) break;
  }
  clearTimeout(timer);
  ended.abort();
  assert.deepEqual(seen, ["range-3/a", "range-1/a"]);
});

test("names and values are text, whatever they contain", async () => {
  etcdctl(url, "put", HOSTILE, HOSTILE);
  const page = await open("#keys");
  await page.getByRole("link", { name: HOSTILE, exact: true }).click();
  await page.getByRole("heading", { name: HOSTILE, exact: true }).waitFor();
  await page.locator("pre.value", { hasText: HOSTILE }).waitFor();
  assert.equal(await page.locator("img").count(), 0);
  assert.equal(await page.title(), "Quorate console");
});

test("bytes that are not text are shown, and stay what they are", async () => {
  const key = Buffer.from([0x62, 0x69, 0x6e, 0xff, 0x00]).toString("base64");
  const put = { method: "POST", body: JSON.stringify({ key, value: "AP8NCg==" }) };
  assert.equal((await fetch(`${url}/v3/kv/put`, put)).status, 200);
  const page = await open("#keys");
  await page.getByRole("link", { name: "bin\\xff\\x00" }).click();
  await page.locator("pre.value", { hasText: "\\x00\\xff\\x0d\\x0a" }).waitFor();
  await click(page, "Hexadecimal");
  await page.locator("pre.value", { hasText: "00 ff 0d 0a" }).waitFor();
  await click(page, "Edit");
  assert.equal(await page.getByRole("textbox", { name: "Value" }).inputValue(), "00 ff 0d 0a");
  await page.getByRole("textbox", { name: "Value" }).fill("00 ff 0d 0b");
  await click(page, "Save");
  await page.getByText("Saved.").waitFor();
  const range = await fetch(`${url}/v3/kv/range`, { method: "POST", body: JSON.stringify({ key }) });
  assert.equal((await range.json()).kvs[0].value, "AP8NCw==");
});

test("a change of somebody else is never written over", async () => {
  etcdctl(url, "put", "shared", "first");
  const page = await open("#keys/shared");
  await page.locator("pre.value", { hasText: "first" }).waitFor();
  // Without its watch the page learns nothing of the change, until the store refuses.
  await page.route("**/v3/watch", (route) => route.abort());
  await page.reload();
  await click(page, "Edit");
  await page.getByRole("textbox", { name: "Value" }).fill("mine");
  etcdctl(url, "put", "shared", "theirs");
  await click(page, "Save");
  await page.getByText("Somebody else has changed this key").waitFor();
  assert.equal(etcdctl(url, "get", "shared"), "shared\ntheirs\n");
  await click(page, "Mine is to replace theirs");
  await click(page, "Save");
  await page.getByText("Saved.").waitFor();
  assert.equal(etcdctl(url, "get", "shared"), "shared\nmine\n");
});

test("a key's history goes back beyond its deletion", async () => {
  for (const value of ["one", "two"]) etcdctl(url, "put", "aged", value);
  etcdctl(url, "del", "aged");
  etcdctl(url, "put", "aged", "three");
  const page = await open("#keys/aged");
  await page.getByText("Here the key was created").waitFor();
  const history = await page.locator(".history li").allInnerTexts();
  const values = history.map((line) => line.split(/\s+/u).at(-1));
  assert.deepEqual(values, ["three", "deleted", "two", "one"]);
});

/** @param {Page} page */
const confirmation = (page) => page.getByRole("alertdialog").getByRole("button").first();

test("one gesture never deletes a key, and the question can be cancelled", async () => {
  etcdctl(url, "put", "twice", "kept");
  const page = await open("#keys/twice");
  /** @type {string[]} */
  const writes = [];
  page.on("request", (request) => request.postData()?.includes("request_delete_range") && writes.push(request.url()));
  // Wherever the question appears, the second tap may hit it as soon as it is drawn.
  await page.getByRole("button", { name: "Delete", exact: true }).evaluate(async (button) => {
    /** @type {HTMLElement} */ (button).click();
    await new Promise(requestAnimationFrame);
    /** @type {HTMLElement} */ (document.querySelector("button.danger")).click();
  });
  assert.equal(etcdctl(url, "get", "twice"), "twice\nkept\n");
  // The second click of a slow double click comes when the button is enabled.
  await confirmation(page).click({ trial: true });
  await confirmation(page).dispatchEvent("click", { detail: 2 });
  await click(page, "Cancel");
  await page.getByRole("alertdialog").waitFor({ state: "detached" });
  await click(page, "Delete");
  await click(page, "Edit");
  await page.getByRole("textbox", { name: "Value" }).waitFor();
  await click(page, "Cancel");
  await page.locator("pre.value", { hasText: "kept" }).waitFor();
  assert.deepEqual([await page.getByRole("alertdialog").count(), writes], [0, []]);
});

test("only the value that the user has seen is deleted", async () => {
  etcdctl(url, "put", "doomed", "seen");
  const page = await open("#keys/doomed");
  await click(page, "Delete");
  await page.locator("button.danger").waitFor();
  etcdctl(url, "put", "doomed", "watched");
  await page.locator("pre.value", { hasText: "watched" }).waitFor();
  assert.equal(await page.locator("button.danger").count(), 0);
  // Without its watch the page learns nothing of the change, until the store refuses.
  await page.route("**/v3/watch", (route) => route.abort());
  await page.reload();
  await click(page, "Delete");
  etcdctl(url, "put", "doomed", "unseen");
  await confirmation(page).click();
  await page.getByText("It was not deleted.").waitFor();
  await page.locator("pre.value", { hasText: "unseen" }).waitFor();
  await click(page, "Delete");
  await confirmation(page).click();
  await page.getByText("There is no such key now.").waitFor();
  assert.equal(etcdctl(url, "get", "doomed"), "");
});

test("a search leads to the history of a deleted key", async () => {
  for (const words of [["put", "late", "one"], ["del", "late"], ["put", "late", "two"], ["del", "late"]]) etcdctl(url, ...words);
  const page = await open("#keys");
  await page.getByRole("searchbox").fill("late");
  await page.getByRole("link", { name: "History of “late”" }).click();
  await page.locator(".history li").nth(3).waitFor();
  const history = await page.locator(".history li").allInnerTexts();
  assert.deepEqual(history.map((line) => line.split(/\s+/u).at(-1)), ["deleted", "two", "deleted", "one"]);
  await page.getByText("There is no such key now.").waitFor();
});

test("an object that was replaced after the question is not deleted", async () => {
  const page = await open("#buckets", { isOperator: true });
  await page.getByLabel("Bucket", { exact: true }).fill("replaced");
  await click(page, "Create bucket");
  await page.getByRole("link", { name: "replaced" }).click();
  const put = async (/** @type {string} */ text) => {
    const object = { bucket: "replaced", key: "a", size: text.length, data: base64(text), replace: true };
    const response = await fetch(`${url}/v3/files/object/put`, { method: "POST", body: JSON.stringify(object) });
    assert.match(await response.text(), /etag/u);
  };
  await put("seen");
  await click(page, "Delete a");
  await put("unseen");
  await confirmation(page).click();
  await page.getByText("Working …").waitFor({ state: "detached" });
  await page.getByRole("alertdialog").waitFor({ state: "detached" });
  assert.equal((await new Api(url).call("files/object/list", { bucket: "replaced" })).objects?.length, 1);
  await page.getByText("was not deleted").waitFor();
  await page.getByRole("cell", { name: "6 B" }).waitFor();
  await click(page, "Delete a");
  await confirmation(page).click();
  await page.getByRole("button", { name: "Delete a" }).waitFor({ state: "detached" });
});

test("an edit withdraws the question of its form", async () => {
  quorate(url, "vhost", "create", "edited");
  const page = await open("#vhosts/edited");
  /** @type {string[]} */
  const bodies = [];
  page.on("request", (request) => request.url().endsWith("/queue/publish") && bodies.push(request.postDataJSON().body));
  const body = page.getByLabel("Body", { exact: true });
  const publish = page.getByRole("form", { name: "Publish" }).getByRole("button");
  await body.fill("first");
  await publish.click();
  await page.getByRole("alertdialog").waitFor();
  await body.fill("corrected");
  await page.evaluate(() => new Promise(requestAnimationFrame));
  assert.equal(await page.getByRole("alertdialog").count(), 0);
  await publish.click();
  await confirmation(page).click();
  await page.getByText("no queue takes the message").waitFor();
  assert.deepEqual(bodies, [base64("corrected")]);
});

test("a cache's new password shows only on its own page", async () => {
  for (const name of ["left", "right"]) quorate(url, "cache", "create", name, "--memory=8MB", `--port=${await freePorts()}`);
  const page = await open("#caches/left", { isOperator: true });
  const go = async (/** @type {string} */ name) => {
    await page.evaluate((hash) => { location.hash = hash; }, `#caches/${name}`);
    await page.getByRole("button", { name: `Delete ${name}` }).waitFor();
  };
  await click(page, "New password");
  await confirmation(page).click();
  const password = await page.locator(".secret pre").innerText();
  await go("right");
  assert.equal(await page.locator(".secret").count(), 0);
  // It cannot be read again, so leaving the page must not lose it.
  await go("left");
  assert.equal(await page.locator(".secret pre").innerText(), password);
});

test("a level of the tree has its folders, however full they are", async () => {
  for (let folder = 0; folder < 3; folder += 1) {
    const success = Array.from({ length: 120 }, (_, at) => ({
      request_put: { key: base64(`many/${folder}/${at}`), value: "" },
    }));
    const response = await fetch(`${url}/v3/kv/txn`, { method: "POST", body: JSON.stringify({ success }) });
    assert.equal(response.status, 200);
  }
  const page = await open("#keys");
  await page.getByRole("button", { name: "many/" }).click();
  const inner = page.locator(".level .level > li");
  await inner.getByText("120 keys").nth(2).waitFor();
  assert.deepEqual(await inner.allInnerTexts().then((texts) => texts.map((text) => text.split(/\s/u)[0])), ["0/", "1/", "2/"]);
  await inner.getByRole("button", { name: "1/" }).click();
  await page.getByRole("button", { name: "Show more" }).waitFor();
  assert.equal(await inner.locator("a").count(), 100);
  await click(page, "Show more");
  await inner.locator("a").nth(119).waitFor();
});

test("keys that somebody else creates or deletes come and go", async () => {
  etcdctl(url, "put", "tree/a", "");
  const page = await open("#keys");
  const folder = page.getByRole("button", { name: "tree/" });
  await folder.click();
  await page.getByRole("link", { name: "a", exact: true }).waitFor();
  etcdctl(url, "put", "tree/b/c", "");
  await page.getByRole("button", { name: "b/ 1 key" }).waitFor();
  await folder.getByText("2 keys").waitFor();
  etcdctl(url, "del", "tree/a");
  await page.getByRole("link", { name: "a", exact: true }).waitFor({ state: "detached" });
  etcdctl(url, "del", "tree/", "--prefix");
  await folder.waitFor({ state: "detached" });
});

test("what somebody was writing is there when they come back", async () => {
  const page = await open("#keys/drafted");
  await click(page, "New key");
  await page.getByRole("textbox", { name: "Value" }).fill("half");
  await page.evaluate(() => { location.hash = "#cluster"; });
  await page.getByText("3 of 3 members answer").waitFor();
  await page.goBack();
  assert.equal(await page.getByRole("textbox", { name: "Value" }).inputValue(), "half");
  await click(page, "Save");
  await page.getByText("Saved.").waitFor();
  await page.getByRole("link", { name: "drafted", exact: true }).waitFor();
});

test("without users, a page that reaches objects asks for the admin token", async () => {
  await new Api(url).change("files/bucket/create", { name: "private" });
  const page = await open("#buckets", { options: { locale: "en" } });
  await page.getByRole("link", { name: "private" }).click();
  await page.getByText("admin token").waitFor();
  await page.getByLabel("User name").fill("root");
  await page.getByLabel("Password").fill(ADMIN_TOKEN);
  await click(page, "Log in");
  await page.getByText("private").first().waitFor();
  await page.reload();
  await page.getByRole("button", { name: "Log out" }).waitFor();
  await page.getByText("private").first().waitFor();
});

test("users log in, and see and change what they may", async () => {
  const allowed = { key: base64("app/"), range_end: base64("app0") };
  for (const key of ["app/a", "secret"]) await ask("kv/put", { key: base64(key), value: base64("x") });
  await ask("auth/user/add", { name: "root", password: "r" });
  await ask("auth/user/grant", { user: "root", role: "root" });
  await ask("auth/role/add", { name: "reader" });
  await ask("auth/role/grant", { name: "reader", perm: { permType: "READ", ...allowed } });
  await ask("auth/user/add", { name: "alice", password: "a" });
  await ask("auth/user/grant", { user: "alice", role: "reader" });
  await ask("auth/enable", {});
  const page = await open("#keyspaces");
  await click(page, "Open tenant-1");
  const login = async (/** @type {string} */ name, /** @type {string} */ password) => {
    await page.getByLabel("User name").fill(name);
    await page.getByLabel("Password").fill(password);
    await click(page, "Log in");
  };
  await login("alice", "wrong");
  await page.getByText("authentication failed").waitFor();
  await login("alice", "a");
  await page.getByRole("button", { name: "app/" }).click();
  await page.getByRole("link", { name: "a", exact: true }).click();
  await page.getByText("You may read this key, but not change it.").waitFor();
  assert.equal(await page.getByText("secret").count(), 0);
  assert.deepEqual(await page.evaluate(() => [Object.keys(localStorage), document.cookie]), [[], ""]);
  const { token } = await page.evaluate(() => JSON.parse(sessionStorage.getItem("login/tenant-1") ?? ""));
  const read = () => Object.assign(new Api(url), { token, keyspace: "tenant-1" }).call("kv/range", { key: base64("app/a") });
  await read();
  await click(page, "Log out");
  const isValid = () => read().then(() => true, () => false);
  for (const deadline = Date.now() + TIMEOUT; Date.now() < deadline && await isValid();) await page.waitForTimeout(50);
  await assert.rejects(read, /invalid auth token/u);
  await login("root", "r");
  await page.getByRole("link", { name: "secret" }).click();
  await page.getByRole("button", { name: "Edit" }).waitFor();
  await page.getByRole("searchbox").fill("secret");
  await page.getByText("1 key found").waitFor();
  await click(page, "Log out");
  // Nothing that root has read is left for alice.
  await login("alice", "a");
  await page.getByText("permission denied").waitFor();
  assert.deepEqual([await page.locator("pre.value").count(), await page.getByRole("link", { name: "secret" }).count()], [0, 0]);
});

test("a member that is killed is seen as down", async () => {
  const all = await members();
  const [first, , last] = all;
  assert(first && last);
  const page = await open("", { at: first.url });
  await page.getByText("3 of 3 members answer").waitFor();
  const card = page.getByRole("row").filter({ has: page.getByText(last.name, { exact: true }) });
  await card.getByText("up", { exact: true }).waitFor();
  last.process.kill("SIGKILL");
  await card.getByText("down", { exact: true }).waitFor();
  await page.getByText("2 of 3 members answer").waitFor();
  await page.getByRole("row").filter({ hasText: "up" }).getByText("leader", { exact: true }).waitFor();
});

test("every view fits a phone, in both languages", async () => {
  await Promise.all(["en", "zh-CN"].map(async (locale) => {
    const page = await open("", { options: { locale, viewport: { width: 360, height: 740 } } });
    for (const view of VIEWS) {
      await page.evaluate((name) => { location.hash = name; }, view);
      await page.locator(`nav a[href="#${view}"][aria-current]`).waitFor();
      await page.waitForFunction(() => !/Loading|正在加载/u.test(document.querySelector("main")?.innerText ?? ""));
      const width = await page.evaluate(() => document.documentElement.scrollWidth);
      assert.equal(width, 360, `${view} in ${locale}`);
    }
  }));
});

test("nothing was reported as an error", () => {
  assert.deepEqual(errors, []);
});
