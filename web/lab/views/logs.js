// The logs of all nodes, index under index. An entry is dashed until it is on the node's disk, pale until it is committed,
// and has the colour of the leadership in which it was proposed.

import { hueClass } from "./svg.js";

/** @import { Face, History, ShownEntry } from "../history.js" */
/** @import { Words } from "../text/words.js" */

const CELL = 49;
const NUMBER = 34;

/**
 * @param {string} className
 * @param {string | number} text
 */
function cell(className, text) {
  const element = document.createElement("span");
  element.className = className;
  element.textContent = String(text);
  return element;
}

export class Logs {
  constructor() {
    this.root = document.createElement("div");
    this.root.className = "logs";
    this.drawn = "";
    this.room = 3;
  }

  /** How many entries fit. */
  measure() {
    this.room = Math.min(24, Math.max(3, Math.floor((this.root.clientWidth - NUMBER) / CELL)));
  }

  /**
   * @param {History} history
   * @param {number} t
   * @param {Words} words
   */
  draw(history, t, words) {
    const faces = history.faces(t);
    const { room } = this;
    const last = Math.max(room, ...faces.map((face) => face.last));
    const first = last - room + 1;
    const shown = JSON.stringify([
      words.language, first, room, faces.map(({ role, hue, durable, commit, log }) => [role, hue, durable, commit, log]),
    ]);
    if (shown === this.drawn) return;
    this.drawn = shown;
    const numbers = document.createElement("div");
    numbers.className = "row numbers";
    numbers.append(cell("", ""), ...Array.from({ length: room }, (_, at) => cell("", first + at)));
    this.root.style.setProperty("--cells", String(room));
    this.root.replaceChildren(numbers, ...faces.map((face) => this.row(face, first, words)));
  }

  /**
   * @param {Face & { id: number }} face
   * @param {number} first
   * @param {Words} words
   */
  row(face, first, words) {
    const row = document.createElement("div");
    row.className = `row ${face.role}`;
    row.append(cell(`id${hueClass(face.hue)}`, face.id));
    // Index 1 is the list of members, with which every node is created.
    if (first === 1) row.append(cell("entry config", words.config));
    for (const entry of face.log) {
      if (entry.i >= first) row.append(this.entry(entry, face, entry.i - first + 2, words));
    }
    return row;
  }

  /**
   * @param {ShownEntry} entry
   * @param {Face} face
   * @param {number} column
   * @param {Words} words
   */
  entry(entry, face, column, words) {
    const state = entry.i > face.durable ? "writing" : entry.i > face.commit ? "stored" : "committed";
    const text = entry.text.replace(/^Put /, "").replace(/^noop$/, words.noop);
    const box = cell(`entry ${state}${entry.text === "noop" ? " noop" : ""}${hueClass(entry.hue)}`, text);
    box.style.gridColumn = String(column);
    box.title = words.entry(entry.i, entry.text, words.entries[state]);
    return box;
  }
}
