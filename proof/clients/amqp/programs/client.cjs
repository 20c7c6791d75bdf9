// The check of amqplib for clients.py, which describes the variables.
// It is CommonJS, since modules ignore NODE_PATH.

const assert = require("node:assert/strict");
const { EventEmitter, on, once } = require("node:events");
const { connect } = require("amqplib");

const { AMQP_URL: url = "", PREFIX: name = "" } = process.env;

/** @typedef {import("amqplib").ConfirmChannel} Channel */

/**
 * Starts a consumer, and returns a function that waits for its next delivery, or for null if the server cancels it.
 * @param {Channel} channel
 * @param {string} queue
 * @param {import("amqplib").Options.Consume} [options]
 * @returns {Promise<() => Promise<import("amqplib").ConsumeMessage>>}
 */
async function consume(channel, queue, options) {
  const emitter = new EventEmitter();
  const deliveries = on(emitter, "delivery");
  await channel.consume(queue, (message) => emitter.emit("delivery", message), options);
  return async () => (await deliveries.next()).value?.[0];
}

/** @param {Channel} channel */
async function checkWorkQueue(channel) {
  await channel.assertQueue(name);
  const bodies = Array.from({ length: 2000 }, (_, at) => `${at}`.padEnd(1000));
  for (const body of bodies) channel.sendToQueue(name, Buffer.from(body), { persistent: true });
  await channel.waitForConfirms();
  assert.equal((await channel.checkQueue(name)).messageCount, bodies.length);

  // Without a prefetch count, more than a connection's credit of 1 MiB arrives unacknowledged.
  const next = await consume(channel, name);
  for (const body of bodies) assert.equal((await next()).content.toString(), body);
  channel.ackAll();
  await channel.deleteQueue(name);
  assert.equal(await next(), null);
}

/** @param {Channel} channel */
async function checkRouting(channel) {
  await channel.assertExchange(name, "direct");
  const { queue } = await channel.assertQueue("", { exclusive: true });
  await channel.bindQueue(queue, name, "copy");
  const headers = { ratio: 0.5, negative: -70000, nested: { list: [true, "text"] } };
  channel.publish(name, "nobody", Buffer.from("copied"), { headers, BCC: "copy" });
  const message = await (await consume(channel, queue, { noAck: true }))();
  assert.deepEqual([message.fields.routingKey, message.properties.headers], ["nobody", headers]);

  channel.publish(name, "nobody", Buffer.from("lost"), { mandatory: true });
  const [returned] = await once(channel, "return");
  assert.deepEqual([returned.fields.replyText, returned.content.toString()], ["NO_ROUTE", "lost"]);
}

/** @param {Channel} channel */
async function checkDirectReplyTo(channel) {
  const replyTo = "amq.rabbitmq.reply-to";
  const { queue } = await channel.assertQueue("", { exclusive: true });
  const nextRequest = await consume(channel, queue, { noAck: true });
  const nextReply = await consume(channel, replyTo, { noAck: true });
  channel.sendToQueue(queue, Buffer.from("ping"), { replyTo });
  channel.sendToQueue((await nextRequest()).properties.replyTo, Buffer.from("pong"));
  assert.equal((await nextReply()).content.toString(), "pong");
}

async function main() {
  const connection = await connect(url);
  for (const check of [checkWorkQueue, checkRouting, checkDirectReplyTo]) {
    const channel = await connection.createConfirmChannel();
    await check(channel);
    await channel.close();
  }
  await connection.close();
}

// Node.js also exits when a promise can never settle, so only the end of the checks counts as success.
process.exitCode = 1;
main().then(() => (process.exitCode = 0));
