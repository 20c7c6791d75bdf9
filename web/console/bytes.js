// Keys and values are bytes, and stay what they are: this is how they are compared, sent, and written for people.

const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const ENCODER = new TextEncoder();

/**
 * Characters that nobody sees, or that change the order of others. Ends of lines and tabs are ordinary text, and so is what joins letters
 * and separates them.
 */
const UNSEEN = /[^\P{C}\n\t\u200c\u200d]|[\u2028\u2029]/u;

/** @param {string | undefined} text base64; nothing means no bytes */
export function fromBase64(text) {
  const characters = atob(text ?? "");
  const bytes = new Uint8Array(characters.length);
  for (let at = 0; at < bytes.length; at += 1) bytes[at] = characters.charCodeAt(at);
  return bytes;
}

/** @param {Uint8Array} bytes */
export function toBase64(bytes) {
  let text = "";
  for (let at = 0; at < bytes.length; at += 0x8000) {
    text += String.fromCharCode(...bytes.subarray(at, at + 0x8000));
  }
  return btoa(text);
}

/** @param {string} text */
export function fromText(text) {
  return ENCODER.encode(text);
}

/**
 * Decodes UTF-8. Returns null if the bytes are invalid.
 *
 * @param {Uint8Array} bytes
 */
export function toText(bytes) {
  try {
    return DECODER.decode(bytes);
  } catch {
    return null;
  }
}

/** @param {Uint8Array} bytes */
export function isText(bytes) {
  const text = toText(bytes);
  return text !== null && !UNSEEN.test(text);
}

/**
 * These bytes for people: their text, or with invalid or invisible bytes as `\x00`.
 *
 * @param {Uint8Array} bytes
 */
export function spell(bytes) {
  if (isText(bytes)) return toText(bytes) ?? "";
  return Array.from(bytes, (byte) =>
    byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, "0")}`,
  ).join("");
}

/**
 * The same for a text, which may contain invisible characters.
 *
 * @param {string} text
 */
export function spellText(text) {
  return spell(fromText(text));
}

/**
 * At most `length` bytes from the beginning. No character of UTF-8 is cut in two, so that a text stays a text.
 *
 * @param {Uint8Array} bytes
 * @param {number} length
 */
export function truncate(bytes, length) {
  const isContinuation = (/** @type {number} */ at) => ((bytes[at] ?? 0) & 0xc0) === 0x80;
  let end = length;
  while (end > Math.max(0, length - 3) && isContinuation(end)) end -= 1;
  return bytes.subarray(0, end);
}

/**
 * In rows of sixteen, with spaces.
 *
 * @param {Uint8Array} bytes
 */
export function toHex(bytes) {
  let text = "";
  bytes.forEach((byte, at) => {
    if (at > 0) text += at % 16 === 0 ? "\n" : " ";
    text += byte.toString(16).padStart(2, "0");
  });
  return text;
}

/**
 * The bytes of hexadecimal digits with any spaces, or null if there is anything else.
 *
 * @param {string} text
 */
export function fromHex(text) {
  const digits = text.replace(/\s/gu, "");
  if (!/^([0-9a-f]{2})*$/iu.test(digits)) return null;
  return Uint8Array.from(digits.match(/../gu) ?? [], (pair) => Number.parseInt(pair, 16));
}

/**
 * As the store orders keys: below 0 if `a` comes first.
 *
 * @param {Uint8Array} a
 * @param {Uint8Array} b
 */
export function compare(a, b) {
  const length = Math.min(a.length, b.length);
  for (let at = 0; at < length; at += 1) {
    const difference = (a[at] ?? 0) - (b[at] ?? 0);
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

/**
 * The key right after this one.
 *
 * @param {Uint8Array} key
 */
export function after(key) {
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
}

/**
 * The first key after all with this prefix, or null if there is none.
 *
 * @param {Uint8Array} prefix
 */
export function prefixEnd(prefix) {
  let length = prefix.length;
  while (length > 0 && prefix[length - 1] === 0xff) length -= 1;
  if (length === 0) return null;
  const end = prefix.slice(0, length);
  end[length - 1] = (end[length - 1] ?? 0) + 1;
  return end;
}

/**
 * Returns true if `part` is somewhere in `whole`.
 *
 * @param {Uint8Array} whole
 * @param {Uint8Array} part
 */
export function contains(whole, part) {
  for (let at = 0; at + part.length <= whole.length; at += 1) {
    if (part.every((byte, index) => whole[at + index] === byte)) return true;
  }
  return false;
}
