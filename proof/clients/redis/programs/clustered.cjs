// ioredis, node-redis and BullMQ for cluster.py, which describes the variables.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { Queue, Worker } = require("bullmq");
const { Cluster } = require("ioredis");
const { createCluster } = require("redis");

const { HOST: host = "", PORT: port = "" } = process.env;

async function main() {
  const connect = () => new Cluster([{ host, port: Number(port) }]);
  const client = connect();
  const subscriber = connect();
  const other = await createCluster({ rootNodes: [{ url: `redis://${host}:${port}` }] }).connect();
  await subscriber.subscribe("news");
  for (const key of ["a", "b", "c"]) {
    await client.multi().set(key, 1).incr(key).exec();
    assert.equal(await other.get(key), "2");
    const [received] = await Promise.all([once(subscriber, "message"), other.publish("news", key)]);
    assert.deepEqual(received, ["news", key]);
  }
  const worker = new Worker("{jobs}", async () => "done", { connection: connect() });
  const queue = new Queue("{jobs}", { connection: client });
  await Promise.all([once(worker, "completed"), queue.add("job", {})]);
  process.exit(0);
}

main();
