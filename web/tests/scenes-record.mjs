// Records the scene "MapReduce and lineage" anew: a word count on three executors, of which one is killed in the second stage.
//   QUORATE_COMPUTE=compute/target/debug/quorate-compute node web/tests/scenes-record.mjs
// Other tasks are lost in each run, so `scenes.test.mjs` then needs their numbers.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { setTimeout as pause } from "node:timers/promises";

import { dev, end, program } from "./processes.mjs";

const PARTITIONS = 6;
const TEXT = "to be or not to be that is the question whether tis nobler in the mind to suffer the slings and arrows of outrageous fortune\n";

const compute = program("QUORATE_COMPUTE", "quorate-compute");
const folder = mkdtempSync(`${tmpdir()}/quorate-scene-`);
/** @type {import("node:child_process").ChildProcess[]} */
const children = [];

/** @param {() => boolean} holds */
async function until(holds) {
  for (let tries = 0; !holds(); tries += 1) {
    assert.ok(tries < 1200, `never: ${holds}`);
    await pause(100);
  }
}

/**
 * @param {string} ready what the process prints when it is ready
 * @param {string[]} words
 */
async function start(ready, ...words) {
  const child = spawn(compute, words, { stdio: ["ignore", "pipe", "pipe"] });
  children.push(child);
  let printed = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (part) => (printed += part));
  await until(() => printed.includes(ready));
  return child;
}

try {
  process.env.ETCDCTL_ENDPOINTS = await dev();
  await start("leads", "scheduler", "--folder", folder);
  for (let at = 0; at < 3; at += 1) await start("serves", "executor", "--cores", "1", "--scratch", folder, "--allow-commands");
  for (let at = 0; at < PARTITIONS; at += 1) writeFileSync(`${folder}/${at}.txt`, TEXT);
  // The commands are slow, so that all executors get tasks, and the last ones outlast the lease of the one that is killed.
  const job = await start("", "mapreduce", "--cluster", "--partitions", String(PARTITIONS), "--input", `${folder}/*.txt`,
    "--map", `echo $PPID >${folder}/map-$mapreduce_task_partition; sleep 1; tr -s ' ' '\\n'`,
    "--reduce", `touch ${folder}/reduce-$mapreduce_task_partition; sleep 8; uniq -c`, "--output", `${folder}/counts`);
  await until(() => existsSync(`${folder}/reduce-${PARTITIONS - 1}`));
  // The tour shows the lineage of map task 2.
  const victim = Number(readFileSync(`${folder}/map-2`, "utf8"));
  assert.ok(children.find(({ pid }) => pid === victim)?.kill("SIGKILL"));
  await until(() => job.exitCode !== null);
  assert.equal(job.exitCode, 0);
  const report = execFileSync(compute, ["lineage", "mapreduce-1"], { encoding: "utf8" });
  assert.match(report, /computed again.*stage 2.*computed again/s);
  writeFileSync(new URL("../lab/scenes/lineage.txt", import.meta.url), report);
} finally {
  for (const child of children) child.kill("SIGKILL");
  await end();
  rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
}
