// The Markdown that the manual uses, as DOM nodes. HTML in it stays text, except that comments are left out.

import { make } from "../dom.js";

const INLINE = new RegExp([
  /\\(?<escaped>[^\w\s])/,
  /(?<ticks>`+)(?<code>.+?)\k<ticks>/,
  /(?<image>!?)\[(?<label>(?:[^[\]]|\[[^[\]]*\])*)\]\((?<target>[^\s)]+)\)/,
  /<(?<address>https?:[^\s>]+)>/,
  /\*\*(?<strong>.+?)\*\*/,
  /\*(?!\s)(?<emphasis>(?:\\.|[^*\\])+)\*/,
].map((part) => part.source).join("|"), "gs");

// Each alternative takes whole lines. The last one takes any line that is not blank.
const BLOCK = new RegExp([
  /^<!--[^]*?-->/,
  /^ *(?<fence>`{3,}).*\n(?<code>[^]*?)^ *\k<fence>/,
  /^(?<level>#{1,6}) (?<heading>.*)/,
  /(?<table>(?:^\|.*\n)+)/,
  /(?<quote>(?:^>.*\n)+)/,
  /(?<list>(?:^(?:[*-]|\d+\.) .*\n(?: .*\n|\n(?= ))*)+)/,
  /^(?<paragraph> *\S.*\n(?:(?![*-] |1\. |#+ |```|[|>]|<!--).+\n)*)/,
].map((part) => part.source).join("|"), "gm");

/**
 * @param {string} name
 * @param {(Node | string)[]} children
 */
function element(name, children) {
  const made = document.createElement(name);
  made.append(...children);
  return made;
}

export class Markdown {
  /** @param {(target: string) => string} resolve the address of a link or an image; empty if it is refused */
  constructor(resolve) {
    this.resolve = resolve;
    /** How often each anchor has been given. @type {Map<string, number>} */
    this.anchors = new Map();
  }

  /**
   * @param {string} text
   * @returns {HTMLElement[]}
   */
  blocks(text) {
    return [...`${text.replaceAll("\r", "")}\n`.matchAll(BLOCK)].flatMap(({ groups = {} }) => {
      const { fence, code, level, heading = "", table, quote, list, paragraph } = groups;
      if (fence) return make("pre", code);
      if (level) return this.heading(level.length, heading);
      if (table) return this.table(table);
      if (quote) return element("blockquote", this.blocks(quote.replaceAll(/^> ?/gm, "")));
      if (list) return this.list(list);
      // Between Chinese characters a line break is no space.
      return paragraph ? element("p", this.inline(paragraph.trim().replaceAll(/(?<=[\u3001-\uffef])\n(?=[\u3001-\uffef])/g, ""))) : [];
    });
  }

  /**
   * A heading, with the anchor that GitHub would give it.
   * @param {number} level
   * @param {string} text
   */
  heading(level, text) {
    const heading = element(`h${level}`, this.inline(text));
    const anchor = (heading.textContent ?? "").toLowerCase().replaceAll(/[^\p{L}\p{N} _-]/gu, "").replaceAll(" ", "-");
    const before = this.anchors.get(anchor) ?? 0;
    this.anchors.set(anchor, before + 1);
    heading.id = before ? `${anchor}-${before}` : anchor;
    return heading;
  }

  /** @param {string} text */
  table(text) {
    const rows = text.trim().split("\n").toSpliced(1, 1).map((row) => row.split(/(?<!\\)\|/).slice(1, -1));
    return element("table", rows.map((cells, at) =>
      element("tr", cells.map((cell) => element(at ? "td" : "th", this.inline(cell.trim().replaceAll("\\|", "|")))))));
  }

  /** @param {string} text */
  list(text) {
    const items = text.split(/^(?=\S)/m).map((item) => {
      const indent = item.indexOf(" ") + 1;
      return element("li", this.blocks(item.slice(indent).replaceAll(new RegExp(`^ {1,${indent}}`, "gm"), "")));
    });
    const start = Number.parseInt(text, 10);
    return Number.isNaN(start) ? element("ul", items) : Object.assign(element("ol", items), { start });
  }

  /**
   * @param {string} text
   * @returns {(Node | string)[]}
   */
  inline(text) {
    const nodes = [];
    let done = 0;
    for (const match of text.matchAll(INLINE)) {
      nodes.push(text.slice(done, match.index), this.span(match.groups ?? {}));
      done = match.index + match[0].length;
    }
    return [...nodes, text.slice(done)];
  }

  /** @param {Record<string, string>} groups of a match of `INLINE` */
  span({ escaped, code, strong, emphasis, image, address = "", label = address, target = address }) {
    if (escaped) return escaped;
    if (code) return make("code", code);
    if (strong) return element("strong", this.inline(strong));
    if (emphasis) return element("em", this.inline(emphasis));
    const href = this.resolve(target);
    if (!href) return label;
    return image ? Object.assign(make("img"), { src: href, alt: label }) : Object.assign(element("a", this.inline(label)), { href });
  }
}
