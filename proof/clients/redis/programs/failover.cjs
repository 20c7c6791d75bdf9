// Node's clients for sentinel.py, which describes the variables.

const { readFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { Redis } = require("ioredis");
const { createSentinel } = require("redis");

const TIMEOUT_MS = 1000;
const { MASTER_NAME: name = "", REDIS_USER: username = "", REDIS_PASSWORD: password = "" } = process.env;
const { SENTINELS: addresses = "", SSL_CERT_FILE: authority = "" } = process.env;
const ca = readFileSync(authority);

function sentinels() {
  const urls = addresses.split(",").map((address) => new URL(`rediss://${address}`));
  return urls.map((url) => ({ host: url.hostname, port: Number(url.port) }));
}

/**
 * @param {string} setup
 * @param {() => Promise<unknown>} request
 */
async function repeat(setup, request) {
  for (;;) {
    const reported = request().then(
      () => console.log(setup),
      (error) => console.error(`${setup}: ${error}`),
    );
    await Promise.race([reported, sleep(TIMEOUT_MS)]);
    await sleep(200);
  }
}

/**
 * @param {string} setup
 * @param {{ role?: "slave", failoverDetector?: boolean }} options
 */
function runIoredis(setup, options) {
  const client = new Redis({
    name,
    sentinels: sentinels(),
    username,
    password,
    sentinelUsername: username,
    sentinelPassword: password,
    tls: { ca },
    sentinelTLS: { ca },
    enableTLSForSentinelMode: true,
    connectTimeout: TIMEOUT_MS,
    socketTimeout: TIMEOUT_MS,
    sentinelCommandTimeout: TIMEOUT_MS,
    ...options,
  });
  client.on("error", (error) => console.error(`${setup}: ${error}`));
  return repeat(setup, () => (options.role ? client.get(setup) : client.incr(setup)));
}

async function runNodeRedis() {
  const socket = { tls: /** @type {const} */ (true), ca, connectTimeout: TIMEOUT_MS, socketTimeout: TIMEOUT_MS };
  const options = { username, password, socket, pingInterval: TIMEOUT_MS / 2 };
  const client = createSentinel({
    name,
    sentinelRootNodes: sentinels(),
    nodeClientOptions: options,
    sentinelClientOptions: options,
  });
  client.on("error", (error) => console.error(`node-redis: ${error}`));
  await client.connect();
  await repeat("node-redis", () => client.incr("node-redis"));
}

runIoredis("ioredis", {});
runIoredis("ioredis-detector", { failoverDetector: true });
runIoredis("ioredis-replica", { role: "slave" });
runNodeRedis();
