// Shows the file of the repository that the address names: `read.html#PATH`, `#PATH#heading` or `#PATH#L12`.

import { fill, find, make } from "../dom.js";
import { drawNavigation } from "../navigation.js";
import { Preferences } from "../preferences.js";
import { readerAddress } from "../references.js";
import { Markdown } from "./markdown.js";

const LAB = new URL("../", import.meta.url).href;
const FILES = new URL("../files/", LAB).href;
// The manual links to the lab at the address of `cargo xtask lab`. Here, that means this copy.
const LOCAL_LAB = /^http:\/\/127\.0\.0\.1:8931\/(lab\/)?/;

const { words } = new Preferences();

/**
 * Where a link leads. Empty unless it is an address on the web.
 * @param {string} target
 * @param {URL} file the one that has the link
 */
function resolve(target, file) {
  if (LOCAL_LAB.test(target)) return LAB + target.replace(LOCAL_LAB, "");
  const href = URL.canParse(target, file) ? new URL(target, file).href : "";
  if (href.startsWith(FILES) && !/\.(svg|png)$/.test(href)) return readerAddress(href.slice(FILES.length));
  return /^https?:/.test(href) ? href : "";
}

/** @param {string} text */
function source(text) {
  const root = make("pre", "", "source");
  for (const [at, line] of text.trimEnd().split("\n").entries()) {
    root.append(Object.assign(make("span", `${line}\n`, /^\s*\/\//.test(line) ? "comment" : ""), { id: `L${at + 1}` }));
  }
  return root;
}

/** @param {string} path */
async function read(path) {
  const file = new URL(path.replace(/\/$/, "/README.md"), FILES);
  // A server may decode an escaped slash, with which `..` would lead out of the folder.
  const response = file.href.startsWith(FILES) && !/%(2f|5c)/i.test(file.pathname) ? await fetch(file) : undefined;
  if (!response?.ok) return [make("p", words.noFile, "alarm")];
  const text = await response.text();
  return file.pathname.endsWith(".md") ? new Markdown((target) => resolve(target, file)).blocks(text) : [source(text)];
}

async function show() {
  const { hash } = location;
  const [, path = "docs/learn/README.md", anchor] = hash.split("#");
  const content = await read(path).catch((error) => [make("p", String(error), "alarm")]);
  if (location.hash !== hash) return;
  const article = find("article", HTMLElement);
  article.replaceChildren(...content);
  find("#path", HTMLElement).textContent = path;
  document.title = `${article.querySelector("h1")?.textContent ?? path} · Quorate`;
  scrollTo(0, 0);
  [...article.querySelectorAll("[id]")].find(({ id }) => encodeURI(id) === anchor)?.scrollIntoView();
}

fill(words);
drawNavigation(words.code);
addEventListener("hashchange", show);
await show();
