// What the shapes in the pictures mean. The style sheet draws a sample of each.

import { make } from "../dom.js";

/** @param {Record<string, string>} meanings by the class of the sample */
export function legend(meanings) {
  return Object.entries(meanings).map(([shape, meaning]) => {
    const item = make("span", meaning);
    item.prepend(make("i", "", `is-${shape}`));
    return item;
  });
}
