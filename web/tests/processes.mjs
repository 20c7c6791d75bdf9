// Real clusters for tests in a browser: on ports of this machine, in folders of their own, ended by process id.

import { execFileSync, spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";

const QUORATE = process.env.QUORATE ?? fileURLToPath(new URL("../../target/debug/quorate", import.meta.url));

// Members, commands and requests of the tests share one admin token.
process.env.QUORATE_ADMIN_TOKEN_FILE = fileURLToPath(new URL("../../proof/harness/admin.token", import.meta.url));
export const ADMIN_TOKEN = readFileSync(process.env.QUORATE_ADMIN_TOKEN_FILE, "utf8").trim();
export const AS_OPERATOR = { "Grpc-Metadata-quorate-admin-token": ADMIN_TOKEN };
const plainFetch = fetch;
globalThis.fetch = (url, options) => {
  const headers = new Headers(options?.headers);
  if (String(url).includes("/v3/")) Object.entries(AS_OPERATOR).forEach(([name, value]) => headers.set(name, value));
  return plainFetch(url, { ...options, headers });
};

/** Milliseconds that a cluster may take to serve. */
const TIMEOUT = 60_000;

/** @type {import("node:child_process").ChildProcess[]} */
const started = [];

/** @type {string[]} */
const folders = [];

/**
 * The full path of a program: that of the variable, or the first on the path.
 *
 * @param {string} variable
 * @param {string} name
 */
export function program(variable, name) {
  const places = (process.env.PATH ?? "").split(delimiter).map((folder) => join(folder, name));
  const found = process.env[variable] ?? places.find((place) => existsSync(place));
  if (!found) throw new Error(`${name} is not installed; ${variable} can name it`);
  return found;
}

/** @param {number} port */
function isFree(port) {
  return new Promise((done) => {
    const server = createServer();
    server.once("error", () => done(false));
    server.listen(port, "127.0.0.1", () => server.close(() => done(true)));
  });
}

/** The first of five ports, ten apart, that are free, each with a free one after it. */
export async function freePorts() {
  for (let tries = 0; tries < 100; tries += 1) {
    const first = 20_000 + Math.floor(Math.random() * 10_000);
    const ports = [0, 1, 10, 11, 20, 21, 30, 31, 40, 41].map((distance) => first + distance);
    const free = await Promise.all(ports.map(isFree));
    if (free.every(Boolean)) return first;
  }
  throw new Error("no free ports");
}

/**
 * Start a process, and wait until it has printed a text.
 *
 * @param {string[]} words
 * @param {string} ready
 */
export function start(words, ready) {
  if (!existsSync(QUORATE)) throw new Error(`${QUORATE} is missing: run "cargo build", or let QUORATE name the binary`);
  const child = spawn(QUORATE, words, { stdio: ["ignore", "pipe", "pipe"] });
  started.push(child);
  let printed = "";
  return /** @type {Promise<typeof child>} */ (
    new Promise((done, failed) => {
      const timer = setTimeout(() => failed(new Error(`not ready: ${printed}`)), TIMEOUT);
      const take = (/** @type {Buffer} */ part) => {
        if (printed.includes(ready)) return;
        printed += part;
        if (!printed.includes(ready)) return;
        clearTimeout(timer);
        done(child);
      };
      child.stdout.on("data", take);
      child.stderr.on("data", take);
      child.once("exit", () => failed(new Error(`it ended: ${printed}`)));
    })
  );
}

/** A cluster in one process. Returns the URL of its first member. */
export async function dev() {
  const port = await freePorts();
  await start(["dev", "--client-port", String(port), "--keyspaces", "tenant-1"], "Ctrl-C ends it");
  return `http://127.0.0.1:${port}`;
}

/** Up to five members, each a process of its own. @param {string[]} more further flags */
export async function members(names = ["a", "b", "c"], more = []) {
  const port = await freePorts();
  const folder = mkdtempSync(join(tmpdir(), "quorate-console-"));
  folders.push(folder);
  const peer = (/** @type {number} */ at) => `http://127.0.0.1:${port + 10 * at + 1}`;
  const all = await Promise.all(
    names.map(async (name, at) => {
      const url = `http://127.0.0.1:${port + 10 * at}`;
      const flags = {
        ...{ name, "data-dir": join(folder, name), "listen-client-urls": url, "advertise-client-urls": url },
        ...{ "listen-peer-urls": peer(at), "initial-advertise-peer-urls": peer(at), "wal-segment-bytes": 4_194_304 },
        "initial-cluster": names.map((one, place) => `${one}=${peer(place)}`).join(","),
      };
      const words = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
      return { name, url, process: await start(["serve", ...words, ...more], "ready to serve client requests") };
    }),
  );
  return all;
}

/**
 * etcd's own client.
 *
 * @param {string} endpoint
 * @param {string[]} words
 */
export function etcdctl(endpoint, ...words) {
  const env = { ...process.env, ETCDCTL_API: "3" };
  const flags = ["--endpoints", endpoint, "--dial-timeout", "20s", "--command-timeout", "20s"];
  return execFileSync(program("ETCDCTL", "etcdctl"), [...flags, ...words], { env }).toString();
}

/**
 * Quorate's own client.
 *
 * @param {string} endpoint
 * @param {string[]} words
 */
export function quorate(endpoint, ...words) {
  const flags = ["--endpoints", endpoint, "--dial-timeout", "60s", "--command-timeout", "60s"];
  return execFileSync(QUORATE, [...flags, ...words], { stdio: "pipe" }).toString();
}

/** End what was started, and remove its data. */
export async function end() {
  const running = started.filter((child) => child.exitCode === null && child.signalCode === null);
  await Promise.all(
    running.map((child) => {
      const ended = new Promise((done) => child.once("exit", done));
      child.kill("SIGTERM");
      return ended;
    }),
  );
  for (const folder of folders) rmSync(folder, { recursive: true, force: true });
}
