// Presigned URLs, as in AWS Signature Version 4. The secret never leaves the browser.

import { fromText, toHex } from "../bytes.js";

/** @param {string} text */
const encodePart = (text) =>
  encodeURIComponent(text).replace(/[!'()*]/gu, (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`);

/** @param {ArrayBuffer} bytes */
const digits = (bytes) => toHex(new Uint8Array(bytes)).replace(/\s/gu, "");

/** @param {BufferSource} secret @param {string} text */
async function hmac(secret, text) {
  const key = await crypto.subtle.importKey("raw", secret, { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
  return crypto.subtle.sign("HMAC", key, fromText(text));
}

/**
 * Returns a URL that reads an object without further credentials.
 *
 * @param {string} endpoint
 * @param {string} path `/BUCKET/KEY`, not encoded
 * @param {{ id: string, secret: string }} credentials
 * @param {number} seconds how long the URL is valid
 */
export async function presign(endpoint, path, { id, secret }, seconds) {
  const { origin, host } = new URL(endpoint);
  const now = new Date().toISOString().replace(/[-:]|\.\d+/gu, "");
  const scope = `${now.slice(0, 8)}/us-east-1/s3/aws4_request`;
  const algorithm = "AWS4-HMAC-SHA256";
  const fields = { Algorithm: algorithm, Credential: `${id}/${scope}`, Date: now, Expires: seconds, SignedHeaders: "host" };
  const query = Object.entries(fields).map(([name, value]) => `X-Amz-${name}=${encodePart(String(value))}`).join("&");
  const encoded = path.split("/").map(encodePart).join("/");
  const request = ["GET", encoded, query, `host:${host}`, "", "host", "UNSIGNED-PAYLOAD"].join("\n");
  const digest = digits(await crypto.subtle.digest("SHA-256", fromText(request)));
  /** @type {BufferSource} */
  let key = fromText(`AWS4${secret}`);
  for (const part of scope.split("/")) key = await hmac(key, part);
  const signature = digits(await hmac(key, [algorithm, now, scope, digest].join("\n")));
  return `${origin}${encoded}?${query}&X-Amz-Signature=${signature}`;
}
