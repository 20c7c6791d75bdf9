// The console's pages for virtual hosts and queues, in Chromium. The member's answers are made up, and each test
// checks what the page shows and sends.

import assert from "node:assert/strict";
import { after, afterEach, before, beforeEach, test } from "node:test";

import { Failure } from "../console/api.js";
import { fromText, toBase64 } from "../console/bytes.js";
import { keyHash } from "../console/route.js";
import { launch } from "./chromium.mjs";
import { serve } from "./server.mjs";

/** @typedef {import("../console/api.js").Answer} Answer */

const MARKUP = "<img src=x onerror=alert(1)>";
const ODD_NAME = `/a//../b %41 #?& 队列 ${MARKUP}/`;

/** What a member generates from its registry. */
const FOLDERS = ["etcd", "s3", "kafka", "redis", "amqp", "operations"];
const SERVICES = [
  ...FOLDERS.map((folder) => `import { service as ${folder} } from "./${folder}/pages.js";`),
  `export const services = [${FOLDERS.join()}];`,
].join("\n");

const MEMBERS = [{ id: "18446744073709551615", name: "a", state: "UP" }, { id: "2", name: "b", state: "UP" }];

const SHOP = {
  name: "shop",
  settings: { quota_bytes: "1073741824", replicas: 2 },
  replicas: MEMBERS.map(({ id }) => id),
  usage: { queues: "3", messages: "1200", bytes: "1536", connections: "4", consumers: "5" },
  urls: ["amqp://127.0.0.1:5672/shop"],
};

const JOBS = { name: "jobs", ready: "1200", unacknowledged: "7", consumers: "2", oldest_age_ms: "310000", durable: true, auto_delete: true };

/** @type {import("playwright-core").Browser} */
let browser;
/** @type {Awaited<ReturnType<typeof serve>>} */
let server;
/** @type {import("playwright-core").Page} */
let page;
/** The answer for each path of the API, a `Failure`, or a function of the request. @type {Record<string, Answer>} */
let answers;
/** @type {{ path: string, request: Answer }[]} */
let requests;
/** @type {string[]} */
let errors;

/** @param {string} name */
const click = (name) => page.getByRole("button", { name, exact: true }).click();
/** @param {string} name */
const card = (name) => page.getByRole("region", { name, exact: true });
/** @param {string | RegExp} text */
const see = (text) => page.getByText(text).first().waitFor();
/** @param {string} path @param {string} name of the page */
const go = (path, name = "vhosts") => page.goto(`${server.address}console/${keyHash(fromText(path), name)}`);
/** @param {string} path */
const sent = (path) => requests.filter((one) => one.path === path).map(({ request }) => request);

/** The cells of the row with this text. @param {string} name of the card @param {string} hasText */
async function cells(name, hasText) {
  const row = card(name).locator("tbody tr", { hasText });
  await row.waitFor();
  return row.locator("td").allInnerTexts();
}

/** Waits until the page has drawn the end of its work. */
async function settled() {
  await page.evaluate(() => new Promise(requestAnimationFrame));
  await page.getByText("Working …").waitFor({ state: "detached" });
}

/** @param {string} name of the form @param {Record<string, string>} values by label */
async function submit(name, values) {
  const form = page.getByRole("form", { name, exact: true });
  for (const [label, value] of Object.entries(values)) await form.getByLabel(label, { exact: true }).fill(value);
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

/** Checks that the page fits a phone. With SCREENSHOTS, a picture goes into that folder. @param {string} name */
async function look(name) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png`, fullPage: true });
  await page.setViewportSize({ width: 360, height: 740 });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360, name);
  await page.setViewportSize({ width: 1366, height: 768 });
}

/** @param {import("playwright-core").Route} route */
function answer(route) {
  const path = route.request().url().split("/v3/")[1] ?? "";
  const request = route.request().postDataJSON();
  requests.push({ path, request });
  const given = answers[path] ?? new Failure(`no answer for ${path}`, 12);
  const json = typeof given === "function" ? given(request) : given;
  if (json instanceof Failure) return route.fulfill({ status: 400, json: { message: json.message, code: json.code } });
  return route.fulfill({ json });
}

before(async () => {
  [browser, server] = await Promise.all([launch(), serve()]);
});

beforeEach(async () => {
  requests = [];
  errors = [];
  answers = {
    "maintenance/status": { header: { member_id: "2" } },
    "cluster/status": { members: MEMBERS },
    "vhost/list": { virtual_hosts: [SHOP] },
    "queue/list": { queues: [JOBS] },
    "queue/get": { queue: JOBS },
  };
  page = await browser.newPage({ locale: "en", viewport: { width: 1366, height: 768 } });
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => errors.push(error.message));
  await page.route("**/console/services.js", (route) => route.fulfill({ contentType: "text/javascript", body: SERVICES }));
  await page.route("**/console/base.css", (route) => route.continue({ url: `${server.address}style/base.css` }));
  await page.route("**/v3/**", answer);
});

afterEach(async () => {
  const images = await page.locator("img").count();
  await page.close();
  assert.deepEqual({ errors, images }, { errors: [], images: 0 });
});

after(async () => {
  await browser?.close();
  server?.close();
});

test("virtual hosts show their usage and their URL, and why they do not serve", async () => {
  answers["vhost/list"].virtual_hosts.push(
    { name: "idle", usage: {} },
    { name: "full", usage: { blocked: `too many ${MARKUP}` } },
    { name: "lost" },
    { name: "saved", usage: { restoring: true } },
  );
  await go("");
  const shop = ["shop", "amqp://127.0.0.1:5672/shop", "3", "1,200", "4", "5", "1.5KB / 1GB", "a, b", "Delete"];
  assert.deepEqual(await cells("Virtual hosts", "shop"), shop);
  assert.deepEqual((await cells("Virtual hosts", "idle")).slice(0, 7), ["idle", "–", "0", "0", "0", "0", "0B"]);
  assert.deepEqual((await cells("Virtual hosts", "lost")).slice(0, 4), ["lost no answer", "–", "–", "–"]);
  assert.equal((await cells("Virtual hosts", "full"))[0], "full blocked");
  assert.deepEqual(await page.getByRole("alert").allInnerTexts(), [
    `The publishers of full are blocked: too many ${MARKUP}.`,
    "saved refuses clients until its restore has ended.",
  ]);
  assert.deepEqual(sent("vhost/list")[0], { usage: true });
  await look("vhosts");
});

test("a virtual host is created, and deleted after a question", async () => {
  Object.assign(answers, { "vhost/create": {}, "vhost/delete": {}, "trash/list": { retention_ms: "3600000" } });
  await go("");
  await submit("Create virtual host", { "Virtual host": "mail", "Quota": "50" });
  await see("“50” is not a size");
  await submit("Create virtual host", { Quota: "2GB" });
  assert.deepEqual(sent("vhost/create"), [{ name: "mail", settings: { quota_bytes: "2147483648", replicas: 0 } }]);
  await click("Delete shop");
  await page.getByRole("alertdialog").waitFor();
  assert.deepEqual(sent("vhost/delete"), []);
  answers["vhost/list"] = {};
  await agree(/virtual host shop .* from the trash for 1 hour/u);
  assert.deepEqual(sent("vhost/delete"), [{ name: "shop" }]);
  await see("No virtual host was found.");
});

test("a change keeps the other current settings, also while the queues are unavailable", async () => {
  Object.assign(answers, { "vhost/set": {}, "queue/list": new Failure("no leader", 14) });
  const current = { ...SHOP, settings: { quota_bytes: "9007199254740993", replicas: 5 } };
  answers["vhost/list"] = (/** @type {Answer} */ { usage }) => ({ virtual_hosts: [usage ? SHOP : current] });
  await go("shop");
  await card("Queues").getByText("no leader").waitFor();
  await submit("Change virtual host", { Replicas: "0" });
  await see("Saved.");
  await submit("Change virtual host", { Quota: "0" });
  assert.deepEqual(sent("vhost/set"), [
    { name: "shop", settings: { quota_bytes: "9007199254740993", replicas: 0 } },
    { name: "shop", settings: { quota_bytes: "0", replicas: 5 } },
  ]);
});

test("queues come in pages, and deleting the only one of the last page turns back", async () => {
  let queues = ["a", "b", "c", "d", "e"].map((name) => ({ name }));
  answers["queue/list"] = (/** @type {Answer} */ request) => {
    const rest = queues.filter(({ name }) => name > request.after);
    return { queues: rest.slice(0, 2), more: rest.length > 2 };
  };
  answers["queue/delete"] = (/** @type {Answer} */ request) => {
    queues = queues.filter(({ name }) => name !== request.name);
    return {};
  };
  const shows = async (/** @type {string[]} */ names, /** @type {string[]} */ buttons) => {
    await card("Queues").getByRole("link", { name: names[0], exact: true }).waitFor();
    assert.deepEqual(await card("Queues").getByRole("link").allInnerTexts(), names);
    assert.deepEqual(await card("Queues").getByRole("button", { name: "page" }).allInnerTexts(), buttons);
  };
  await go("shop");
  await shows(["a", "b"], ["Next page"]);
  await click("Next page");
  await shows(["c", "d"], ["Previous page", "Next page"]);
  await click("Next page");
  await shows(["e"], ["Previous page"]);
  await click("Delete e");
  await agree(/“e” \(messages: 0, consumers: 0\)/u);
  // The queue was shown as empty and unused, so it must survive if it no longer is.
  assert.deepEqual(sent("queue/delete"), [{ virtual_host: "shop", name: "e", force: false }]);
  await shows(["c", "d"], ["Previous page"]);
  await click("Previous page");
  await shows(["a", "b"], ["Next page"]);
});

test("any name of a queue survives its link and a reload", async () => {
  const names = [ODD_NAME, "\ufeffnul\0", "队".repeat(85)];
  answers["queue/list"] = { queues: [JOBS, ...names.map((name) => ({ name }))] };
  await go("shop");
  assert.deepEqual(await cells("Queues", "jobs"), ["jobs", "1,200", "7", "2", "5 minutes", "durable, auto-delete", "Delete"]);
  await look("vhost");
  const crumbs = page.getByRole("navigation", { name: "Path" });
  for (const [at, shown] of [ODD_NAME, "\\xef\\xbb\\xbfnul\\x00", "队".repeat(85)].entries()) {
    await card("Queues").getByRole("link", { name: shown, exact: true }).click();
    await card("Bindings").waitFor();
    await page.reload();
    await card("Bindings").waitFor();
    assert.deepEqual(sent("queue/get").at(-1), { virtual_host: "shop", name: names[at], messages: 20 });
    assert.equal(await crumbs.locator(".key").innerText(), shown);
    await crumbs.getByRole("link", { name: "shop" }).click();
  }
});

test("a queue shows its arguments, its bindings and its first messages as text", async () => {
  const long = fromText("消息".repeat(10_000));
  answers["queue/get"] = {
    queue: { ...JOBS, arguments: [{ name: "x-max-length", value: "5000" }, { name: MARKUP }], defaults: [{ name: "x-expires", value: "9" }] },
    bindings: [{ exchange: "amq.topic", routing_key: "orders.#" }, { exchange: MARKUP, arguments: [{ name: "x-match", value: "all" }] }],
    messages: [
      { routing_key: "jobs", body: toBase64(fromText(MARKUP)), size: "28", headers: [{ name: "h", value: MARKUP }] },
      { exchange: "bytes", body: toBase64(Uint8Array.of(255, 0, 65)), size: "3", redelivered: true },
      { exchange: "large", body: toBase64(long), size: "2000000" },
      { exchange: "empty" },
    ],
  };
  await go("shop/jobs");
  assert.deepEqual(await cells("Queue", "1,200"), [
    "1,200", "7", "2", "5 minutes", "durable, auto-delete", `x-max-length=5000\n${MARKUP}=`, "x-expires=9",
  ]);
  assert.deepEqual(await cells("Bindings", "amq.topic"), ["amq.topic", "orders.#", "–"]);
  assert.deepEqual(await cells("Bindings", "x-match"), [MARKUP, "", "x-match=all"]);
  assert.deepEqual(await cells("First messages", "jobs"), ["1", "default exchange", "jobs", MARKUP, `h=${MARKUP}`]);
  assert.deepEqual(await cells("First messages", "bytes"), ["2 redelivered", "bytes", "", "\\xff\\x00A", "–"]);
  assert.deepEqual(await cells("First messages", "empty"), ["4", "empty", "", "", "–"]);
  assert.match((await cells("First messages", "large"))[3] ?? "", /^[消息]{53}…\s2 MB$/u);
  await page.locator("summary").click();
  assert.match(await page.locator("details pre").innerText(), /^[消息]{5461}…$/u);
  await look("queue");
});

test("a message is published to a queue after a question, and bad input sends nothing", async () => {
  answers["queue/publish"] = {};
  await go(`shop/${ODD_NAME}`);
  await submit("Publish", { Headers: "oops", Body: " 你好\nthere\n" });
  await agree(/to the queue “\/a\/\/\.\.\/b %41/u);
  await see("“oops” is not a header");
  await submit("Publish", { Headers: "a=b=c\n\nempty=\n" });
  assert.deepEqual(sent("queue/publish"), []);
  await agree(/to the queue/u);
  await see("Published.");
  assert.deepEqual(sent("queue/publish"), [{
    virtual_host: "shop",
    exchange: "",
    routing_key: ODD_NAME,
    headers: [{ name: "a", value: "b=c" }, { name: "empty", value: "" }],
    body: toBase64(fromText(" 你好\nthere\n")),
  }]);
});

test("bytes are published to an exchange, and a refusal keeps what was typed", async () => {
  answers["queue/publish"] = new Failure("no queue takes the message", 9);
  await go("shop");
  await page.getByLabel("The body is hexadecimal").check();
  await submit("Publish", { "Exchange": "amq.topic", "Routing key": "orders.new", "Body": "ff 0" });
  await agree(/exchange “amq.topic” with the key “orders.new”/u);
  await see("Write pairs of hexadecimal digits");
  await submit("Publish", { Body: "ff 00" });
  await agree(/exchange/u);
  await see("no queue takes the message");
  const expected = { virtual_host: "shop", exchange: "amq.topic", routing_key: "orders.new", headers: [], body: "/wA=" };
  assert.deepEqual(sent("queue/publish"), [expected]);
  assert.equal(await page.getByLabel("Body", { exact: true }).inputValue(), "ff 00");
});

test("a queue is purged and deleted, and no question outlives its page", async () => {
  Object.assign(answers, { "queue/purge": { messages: "1201" }, "queue/delete": {} });
  await go("shop/other");
  await click("Delete");
  await page.getByRole("alertdialog").waitFor();
  await go("shop/jobs");
  await page.getByRole("alertdialog").waitFor({ state: "detached" });
  await click("Purge");
  await agree(/“jobs”, at present 1,200\?/u);
  await see("Messages discarded: 1,201");
  assert.deepEqual(sent("queue/purge"), [{ virtual_host: "shop", name: "jobs" }]);
  await click("Delete");
  await agree(/“jobs” \(messages: 1,207, consumers: 2\)/u);
  await page.waitForURL(/#vhosts\/shop$/u);
  assert.deepEqual(sent("queue/delete"), [{ virtual_host: "shop", name: "jobs", force: true }]);
});

test("a user other than root sees queues, and is offered no change of a virtual host", async () => {
  Object.assign(answers, {
    "maintenance/status": new Failure("user name is empty", 3),
    "auth/authenticate": () => {
      answers["maintenance/status"] = { header: {} };
      return { token: "t" };
    },
    "auth/status": {},
    "auth/user/get": {},
    "cluster/member/list": { header: {} },
    "queue/get": new Failure("permission denied", 7),
  });
  await go("");
  await page.getByLabel("User name").fill("ann");
  await page.getByLabel("Password").fill("p");
  await click("Log in");
  await card("Virtual hosts").getByRole("link", { name: "shop" }).waitFor();
  assert.equal(await card("Virtual hosts").getByRole("button").count(), 0);
  await card("Virtual hosts").getByRole("link", { name: "shop" }).click();
  await card("Publish").waitFor();
  assert.equal(await card("Change virtual host").count(), 0);
  await page.getByRole("link", { name: "jobs" }).click();
  await see("You may not read this.");
});

test("the first page names a blocked virtual host in both languages", async () => {
  const refusals = [{ cause: "at-limit", failure: true }];
  const groups = [{ name: "shop", refusals }, { name: "default" }, { name: "old~7" }];
  answers["cluster/status"].groups = groups.map((group) => ({ kind: "vhost", state: "HEALTHY", ...group }));
  await go("", "cluster");
  await see("the size limit is nearly reached: virtual host shop.");
  assert.match(await card("Virtual hosts").innerText(), /1 of 2 served\s+shop\s+default$/u);
  await click("中文");
  await see("因接近容量上限而拒绝请求：虚拟主机 shop。");
  await card("虚拟主机").getByRole("link", { name: "shop" }).click();
  assert.deepEqual(await cells("队列", "jobs"), ["jobs", "1,200", "7", "2", "5分钟", "持久, 自动删除", "删除"]);
});

test("an application is granted a virtual host, whose bytes count as stored", async () => {
  const resources = [{ kind: "vhost", name: "shop", bytes: "2048", measured: true }];
  Object.assign(answers, { "app/get": { application: { state: "ready" }, resources }, "app/grant": {} });
  await go("shop", "applications");
  assert.deepEqual(await cells("Usage", "vhost/shop"), ["vhost/shop", "2KB", "–"]);
  await page.getByLabel("Kind").selectOption("vhost");
  await submit("Grant", { "Name, or prefix with *": "mail" });
  assert.deepEqual(sent("app/grant"), [{ name: "shop", grant: { kind: "vhost", name: "mail", privilege: "read" } }]);
});
