// What the browser keeps: the user's choices for good, and a login for as long as its tab. It may refuse to; then they hold until
// the page is closed or reloaded.

/** @typedef {"localStorage" | "sessionStorage"} Place */

/**
 * @param {string} name
 * @param {Place} place
 */
export function read(name, place = "localStorage") {
  try {
    return globalThis[place].getItem(name);
  } catch {
    return null;
  }
}

/**
 * Remove all that is kept for this tab under names with this beginning, and return it.
 *
 * @param {string} prefix
 * @returns {[string, string][]} the rest of each name, and its value
 */
export function forget(prefix) {
  try {
    const kept = Object.entries(sessionStorage).filter(([name]) => name.startsWith(prefix));
    for (const [name] of kept) sessionStorage.removeItem(name);
    return kept.map(([name, value]) => [name.slice(prefix.length), value]);
  } catch {
    // Nothing is kept then.
    return [];
  }
}

/**
 * @param {string} name
 * @param {string} value empty to remove it
 * @param {Place} place
 */
export function write(name, value, place = "localStorage") {
  try {
    if (value === "") globalThis[place].removeItem(name);
    else globalThis[place].setItem(name, value);
  } catch {
    // As above.
  }
}
