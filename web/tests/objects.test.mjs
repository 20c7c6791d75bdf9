// A page of another origin uses the object store, in Chromium: it posts a form, and fetches an image that it shows.

import assert from "node:assert/strict";
import { createHash, createHmac } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, test } from "node:test";

import { launch } from "./chromium.mjs";
import { end, freePorts, start } from "./processes.mjs";

const IMAGE = '<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7"/>';

// The page needs a real server: Playwright turns the browser's cache off when it intercepts requests.
const site = createServer((_, response) => response.setHeader("content-type", "text/html; charset=utf-8").end());

/** @type {import("playwright-core").Browser} */
let browser;
/** @type {import("playwright-core").Page} */
let page;
let origin = "";
let store = "";

/** A signature of version 2, with the secret of `quorate dev`. @param {string} text */
const sign = (text) => createHmac("sha1", "quorate-dev-secret").update(text).digest("base64");

/** @param {string} path */
async function put(path, body = "", type = "text/plain") {
  const date = new Date().toUTCString();
  const digest = createHash("md5").update(body).digest("base64");
  const authorization = `AWS quorate:${sign(["PUT", digest, type, date, path].join("\n"))}`;
  const headers = { authorization, date, "content-md5": digest, "content-type": type, "cache-control": "max-age=3600" };
  const response = await fetch(store + path, { method: "PUT", headers, body });
  assert.ok(response.ok, await response.text());
}

/** Shows a signed form in which a file is chosen. @param {string} name @param {Record<string, string>} more */
async function fillForm(name, more) {
  const conditions = [{ bucket: "site" }, ["starts-with", "$key", "up/"], more];
  const policy = btoa(JSON.stringify({ expiration: new Date(Date.now() + 3_600_000), conditions }));
  const fields = { key: "up/${filename}", AWSAccessKeyId: "quorate", policy, signature: sign(policy), ...more };
  const inputs = Object.entries(fields).map(([field, value]) => `<input type="hidden" name="${field}" value="${value}">`);
  await page.setContent(`<form action="${store}/site" method="post" enctype="multipart/form-data">
    ${inputs.join("")}<input type="file" name="file"><input type="submit" name="submit"></form>`);
  await page.setInputFiles("[name=file]", { name, mimeType: "text/plain", buffer: Buffer.from(name.repeat(10_000)) });
}

before(async () => {
  const port = await freePorts();
  store = `http://127.0.0.1:${port + 10}`;
  origin = `http://127.0.0.1:${port + 20}`;
  await once(site.listen(port + 20, "127.0.0.1"), "listening");
  await start(["dev", "--nodes=1", `--client-port=${port}`, `--s3-port=${port + 10}`], "Ctrl-C ends it");
  const statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::site/*" };
  await put("/site/");
  await put("/site/?policy", JSON.stringify({ Version: "2012-10-17", Statement: [statement] }));
  await put("/site/?cors", `<CORSConfiguration><CORSRule><AllowedOrigin>${origin}</AllowedOrigin>
    <AllowedMethod>GET</AllowedMethod><AllowedMethod>POST</AllowedMethod><ExposeHeader>Location</ExposeHeader>
    </CORSRule></CORSConfiguration>`);
  browser = await launch();
  page = await browser.newPage();
  page.setDefaultTimeout(60_000);
  await page.goto(origin);
});

after(async () => {
  await browser?.close();
  site.close();
  await end();
});

test("an image that the browser has cached can be fetched", async () => {
  await put("/site/a.svg", IMAGE, "image/svg+xml");
  const url = `${store}/site/a.svg`;
  await page.setContent(`<img src="${url}">`);
  assert.equal(await page.$eval("img", (image) => image.naturalWidth), 7);
  assert.equal(await page.evaluate(async (address) => (await fetch(address)).text(), url), IMAGE);
});

test("a script posts a form, and finds the file at the address in the answer", async () => {
  await fillForm("a+b c.txt", { success_action_status: "201" });
  const [status, text] = await page.$eval("form", async (form) => {
    const posted = await fetch(form.action, { method: "POST", body: new FormData(form) });
    return [posted.status, await (await fetch(posted.headers.get("location") ?? "")).text()];
  });
  assert.equal(status, 201);
  assert.ok(text === "a+b c.txt".repeat(10_000));
});

test("a submitted form leads back to the site, with the key that was stored", async () => {
  const name = "Smith; Zoë.txt";
  await fillForm(name, { success_action_redirect: `${origin}/done` });
  await page.click("[type=submit]");
  await page.waitForURL((url) => url.pathname !== "/");
  assert.equal(new URL(page.url()).searchParams.get("key"), `up/${name}`, await page.content());
  const stored = await fetch(`${store}/site/up/${encodeURIComponent(name)}`);
  assert.ok((await stored.text()) === name.repeat(10_000));
});
