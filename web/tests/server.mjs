// Serves this folder on the loopback interface, for tests and for working on the pages.
//   node web/tests/server.mjs 8931

import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { extname, join, normalize } from "node:path";
import { fileURLToPath } from "node:url";

const ROOT = fileURLToPath(new URL("..", import.meta.url));
// The built lab has the manual and the sources under `files/`.
const FILES = /^\/files\/(docs\/.*|.*\.(?:md|rs))$/;
/** @type {Record<string, string>} */
const TYPES = {
  ".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8",
  ".wasm": "application/wasm", ".svg": "image/svg+xml", ".png": "image/png",
};

/**
 * Port 0 takes a free one.
 * @returns {Promise<{ address: string, close: () => void }>}
 */
export function serve(port = 0) {
  const server = createServer(async ({ url = "/" }, response) => {
    const path = normalize(decodeURIComponent(new URL(url, "http://localhost").pathname)).replace(/\/$/, "/index.html");
    try {
      const body = await readFile(join(ROOT, path.replace(FILES, "../$1")));
      response.writeHead(200, { "content-type": TYPES[extname(path)] ?? "application/octet-stream", "cache-control": "no-store" });
      response.end(body);
    } catch {
      response.writeHead(404).end();
    }
  });
  return new Promise((resolve) => {
    server.listen(port, "127.0.0.1", () => {
      const bound = server.address();
      const number = bound && typeof bound === "object" ? bound.port : port;
      resolve({ address: `http://127.0.0.1:${number}/`, close: () => server.close() });
    });
  });
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const { address } = await serve(Number(process.argv[2] ?? 8931));
  console.log(`${address}lab/`);
}
