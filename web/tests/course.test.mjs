// The script with which the chapters of the course start three members.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const SCRIPT = fileURLToPath(new URL("../../docs/learn/three.sh", import.meta.url));

test("a chapter's commands do not reach a cluster that already has the ports", async (context) => {
  const other = createServer((socket) => socket.destroy()).listen(12379, "127.0.0.1");
  context.after(() => other.close());
  await once(other, "listening");
  // Every call of this `quorate` succeeds, as the health check of the other cluster would.
  const run = spawnSync("bash", ["-c", 'quorate() { :; }; export -f quorate; echo "echo written" | "$0"', SCRIPT], { encoding: "utf8" });
  assert.deepEqual([run.status, run.stdout], [1, ""]);
  assert.match(run.stderr, /port 12379 is in use/);
});
