// The address of what is shown: `#PAGE`, or `#PAGE/PATH`. The bytes of a path are percent-encoded.

/** The page that an empty or unknown address leads to. */
export const FIRST_PAGE = "cluster";

/**
 * @param {Uint8Array} key
 * @param {string} view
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
 * @returns {{ view: string, key: Uint8Array | null }}
 */
export function parseHash(hash) {
  const [view = "", ...rest] = hash.replace(/^#/u, "").split("/");
  const encoded = rest.join("/");
  if (encoded === "") return { view, key: null };
  const bytes = encoded.match(/%[0-9a-f]{2}|[^%]/giu) ?? [];
  const key = bytes.map((part) => (part.length === 3 ? Number.parseInt(part.slice(1), 16) : part.charCodeAt(0) % 256));
  return { view, key: Uint8Array.from(key) };
}
