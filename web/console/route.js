// The address of what is shown: `#cluster`, `#keys/` and a key, `#buckets/` and a bucket with a prefix, `#topics/` and a
// topic with a partition, or `#caches/` and a cache. Their bytes are percent-encoded.

/** In the order of the buttons. */
export const VIEWS = /** @type {const} */ ([
  "cluster", "keyspaces", "keys", "watch", "leases", "users", "buckets", "access", "topics", "caches", "repairs",
]);

/** @typedef {typeof VIEWS[number]} ViewName */

/**
 * @param {Uint8Array} key
 * @param {ViewName} view
 */
export function keyHash(key, view = "keys") {
  const encoded = Array.from(key, (byte) => {
    const character = String.fromCharCode(byte);
    return /[\w./:-]/u.test(character) ? character : `%${byte.toString(16).padStart(2, "0")}`;
  });
  return `#${view}/${encoded.join("")}`;
}

/**
 * @param {string} hash
 * @returns {{ view: ViewName, key: Uint8Array | null }}
 */
export function parseHash(hash) {
  const [name = "", ...rest] = hash.replace(/^#/u, "").split("/");
  const view = VIEWS.find((known) => known === name) ?? "cluster";
  const encoded = rest.join("/");
  if (!["keys", "buckets", "topics", "caches"].includes(view) || encoded === "") return { view, key: null };
  const bytes = encoded.match(/%[0-9a-f]{2}|[^%]/giu) ?? [];
  const key = bytes.map((part) => (part.length === 3 ? Number.parseInt(part.slice(1), 16) : part.charCodeAt(0) % 256));
  return { view, key: Uint8Array.from(key) };
}
