// Node's clients for clients.py, jobs.py and benches/redis/loads.py, which describe the arguments.
// It is CommonJS, since modules ignore NODE_PATH.

const assert = require("node:assert/strict");
const { EventEmitter, once } = require("node:events");
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");
const { WatchError, createClient } = require("redis");

const { REDIS_URL: url = "", PREFIX: name = "" } = process.env;
const connection = { url };

async function checkNodeRedis() {
  const client = await createClient({ url }).connect();
  const other = await createClient({ url }).connect();
  const keys = Array.from({ length: 300 }, (_, at) => `${name}:${at}`);
  await Promise.all(keys.map((key) => client.hSet(key, { key })));
  const scanned = [];
  for await (const page of client.scanIterator({ MATCH: `${name}:*` })) scanned.push(...page);
  assert.deepEqual(new Set(scanned), new Set(keys));
  assert.deepEqual({ ...(await other.hGetAll(`${name}:7`)) }, { key: `${name}:7` });
  assert.equal(await client.unlink(keys), keys.length);

  await client.watch(name);
  assert.deepEqual(await other.multi().set(name, "1").incr(name).exec(), ["OK", 2]);
  await assert.rejects(client.multi().del(name).exec(), WatchError);

  const messages = new EventEmitter();
  const received = once(messages, "message");
  await other.pSubscribe(`${name}:*`, (message) => messages.emit("message", message));
  await client.publish(`${name}:news`, "hello");
  assert.deepEqual(await received, ["hello"]);
}

async function checkBullmq() {
  const queue = new Queue(name, { connection });
  const events = new QueueEvents(name, { connection, lastEventId: "0" });
  const children = [2, 3].map((number) => ({ name: "child", queueName: name, data: { number } }));
  const flow = { name: "parent", queueName: name, data: { number: 1 }, children };
  const jobs = [
    (await new FlowProducer({ connection }).add(flow)).job,
    await queue.add("delayed", { number: 7 }, { delay: 300 }),
    await queue.add("prioritized", { number: 8 }, { priority: 5 }),
    await queue.add("flaky", { number: 9 }, { attempts: 2, backoff: 50 }),
  ];
  const failing = await queue.add("flaky", { number: 0 });
  /** @param {import("bullmq").Job} job */
  const add = async (job) => {
    if (job.name === "flaky" && job.attemptsMade === 0) throw new Error("on purpose");
    return Object.values(await job.getChildrenValues()).reduce((sum, it) => sum + it, job.data.number);
  };
  const worker = new Worker(name, add, { connection });
  assert.deepEqual(await Promise.all(jobs.map((job) => job.waitUntilFinished(events))), [6, 7, 8, 9]);
  await assert.rejects(failing.waitUntilFinished(events), /on purpose/);
  assert.deepEqual(await queue.getJobCounts("completed", "failed"), { completed: 6, failed: 1 });
  await worker.close();
  await queue.obliterate();
}

async function produce() {
  const queue = new Queue(name, { connection }).on("error", console.error);
  for await (const job of createInterface({ input: process.stdin })) {
    while (!(await queue.add(job, {}, { removeOnComplete: true }).catch(console.error))) await sleep(100);
    console.log(job);
  }
}

async function work() {
  // A job whose reply was lost counts as stalled. These settings return it soon, however often that happens.
  const stalling = { lockDuration: 5000, stalledInterval: 2000, maxStalledCount: 1000, runRetryDelay: 1000 };
  const options = { connection, concurrency: 4, autorun: false, ...stalling };
  await new Worker(name, async (job) => console.log(job.name), options).on("error", console.error).run();
}

/** Prints how many jobs a second are added and completed. Each completed job makes room for a new one. */
async function rate() {
  const ms = 1000 * Number(process.argv[3]);
  const queue = new Queue(name, { connection });
  const add = () => queue.add("job", { text: "x".repeat(100) }, { removeOnComplete: 1000 });
  let completed = 0;
  new Worker(name, async () => {}, { connection, concurrency: 50 }).on("completed", async () => {
    completed += 1;
    await add();
  });
  await queue.drain();
  await Promise.all(Array.from({ length: 500 }, add));
  await sleep(ms / 6);
  const before = completed;
  await sleep(ms);
  console.log((1000 * (completed - before)) / ms);
}

/** @type {Record<string, () => Promise<void>>} */
const roles = { "node-redis": checkNodeRedis, bullmq: checkBullmq, produce, work, rate };
// Node also exits when nothing is left that could settle a promise.
process.exitCode = 1;
roles[process.argv[2] ?? ""]?.().then(() => process.exit(0));
