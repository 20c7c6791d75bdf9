// Links to the manual and to the source. The built lab has the files under `files/`, and `read.html` shows them.
// Paths are written out in full wherever they are used, because the build copies the source files that it finds named.

import { make } from "./dom.js";

/** The address at which a file of the repository is shown. @param {string} path may end with `#heading` */
export const readerAddress = (path) => new URL(`read.html#${path}`, import.meta.url).href;

/**
 * The links of a scene.
 * @param {string} language
 * @param {string} page its page in the manual
 * @param {string[]} sources the files that play
 */
export function references(language, page, ...sources) {
  const link = (/** @type {string} */ path, /** @type {string} */ text) =>
    Object.assign(make("a", text), { href: readerAddress(path), title: path });
  const isChinese = language === "zh";
  const root = make("span", "", "references");
  root.append(
    link(page, isChinese ? "阅读讲解" : "Read the chapter"),
    ...sources.map((path) => link(path, `${isChinese ? "源码：" : "Source: "}${path.split("/").at(-1)}`)));
  return root;
}
