// kafkajs for clients.py, which describes the arguments. It is CommonJS, since modules ignore NODE_PATH.

const { text } = require("node:stream/consumers");
const { CompressionTypes, Kafka } = require("kafkajs");

const [role, brokers = "", topic = "", argument = ""] = process.argv.slice(2);
// Its default logger would write among the records.
const kafka = new Kafka({ brokers: brokers.split(","), logCreator: () => (entry) => console.error(entry.log) });

/** @param {string} codec */
async function produce(codec) {
  const compression = codec === "gzip" ? CompressionTypes.GZIP : CompressionTypes.None;
  const producer = kafka.producer();
  await producer.connect();
  let rest = "";
  for await (const chunk of process.stdin) {
    const lines = `${rest}${chunk}`.split("\n");
    rest = lines.pop() ?? "";
    const messages = lines.map((line) => line.split("\t")).map(([key, value = ""]) => ({ key, value }));
    await producer.send({ topic, compression, messages });
  }
  await producer.disconnect();
}

/** @param {string} name */
async function consume(name) {
  const consumer = kafka.consumer({ groupId: topic });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => console.log(`${name}\t${message.key}\t${message.value}`) });
  await text(process.stdin);
  await consumer.disconnect();
}

(role === "produce" ? produce : consume)(argument);
