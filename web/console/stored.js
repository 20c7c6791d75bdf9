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

/** Remove all that is kept for this tab under names with this beginning. @param {string} prefix */
export function forget(prefix) {
  try {
    for (const name of Object.keys(sessionStorage)) if (name.startsWith(prefix)) sessionStorage.removeItem(name);
  } catch {
    // Nothing is kept then.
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
