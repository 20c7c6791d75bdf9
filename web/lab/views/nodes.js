// The nodes, the links between them, the messages on their way, and what clients ask and hear.
//
// A message that carries entries or a decision is a square, like the entries in the logs; other questions are discs, answers
// are rings. How nodes look, and where they are, depends on the kind of their world: `looks.js` and `chord.js` say it.

import { lastAt } from "../time.js";
import { Flights } from "./flights.js";
import { hueClass, svg } from "./svg.js";

/** @import { Face, History } from "../history.js" */
/** @import { Words } from "../text/words.js" */

export const NODE = 45;
export const [WIDTH, HEIGHT] = [600, 424];
const AROUND = 2 * Math.PI * (NODE + 5);
// Answers that a client was waiting for.
const GOOD = new Set(["Done", "Found", "Committed", "Owner"]);

/** @typedef {{ x: number, y: number }} Place */
/** @typedef {{ onNode: (id: number) => void, onLink: (a: number, b: number) => void }} Hands */
/** @typedef {Face & { id: number, since: number, due: number }} Shown */

/**
 * What is written on a node: its name, a line below the name, and a label and a note below the node. `rim` is the
 * part of its rim that is drawn.
 * @typedef {{ name: string, line: string, label: string, note?: string, rim: number }} Caption
 */

/**
 * How the nodes of a world look.
 * @typedef {object} Look
 * @property {number} scale the size of a node
 * @property {(faces: Shown[]) => Place[]} places
 * @property {(face: Shown, t: number, words: Words, history: History) => Caption} caption
 * @property {(history: History, t: number) => (a: number, b: number) => string} links the class of each link
 * @property {number} [height] of the picture
 * @property {SVGElement} [behind] drawn behind the nodes
 */

/**
 * Makes an element act like a button, with mouse and keyboard.
 * @param {SVGElement} element
 * @param {() => void} act
 */
function press(element, act) {
  element.addEventListener("click", act);
  element.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" && event.key !== " ") return;
    event.preventDefault();
    event.stopPropagation();
    act();
  });
}

export class Nodes {
  /**
   * @param {number} size
   * @param {Look} look
   * @param {Hands} hands
   */
  constructor(size, look, { onNode, onLink }) {
    this.look = look;
    const ids = Array.from({ length: size }, (_, at) => at + 1);
    /** @type {Place[]} */
    this.places = ids.map(() => ({ x: 0, y: 0 }));
    this.flights = new Flights(this.places, look.scale);
    this.nodes = ids.map((id) => this.node(() => onNode(id), id));
    this.links = ids.flatMap((a) => ids.slice(a).map((b) => this.link(a, b, onLink)));
    this.root = svg("svg", { viewBox: `0 0 ${WIDTH} ${look.height ?? HEIGHT}`, class: `nodes${look.scale < 1 ? " small" : ""}`, role: "group" },
      look.behind ?? "", svg("g", {}, ...this.links.map((link) => link.group)), this.flights.root,
      ...this.nodes.map((node) => node.group), ...this.nodes.map((node) => node.client));
  }

  /**
   * @param {() => void} act
   * @param {number} id
   */
  node(act, id) {
    const rim = svg("circle", { class: "rim", r: NODE + 5, transform: "rotate(-90)", "stroke-dasharray": AROUND });
    const name = svg("text", { class: "name", y: 3 }, String(id));
    const line = svg("text", { class: "line", y: 24 });
    const label = svg("text", { class: "role", y: NODE + 27 });
    const note = svg("text", { class: "role", y: NODE + 49 });
    const client = svg("text", { class: "client", y: -NODE - 13 });
    const title = svg("title");
    const group = svg("g", { class: "node", tabindex: 0, role: "button" }, title,
      svg("circle", { class: "track", r: NODE + 5 }), rim, svg("circle", { class: "body", r: NODE }), name, line, label, note);
    press(group, act);
    return { group, rim, name, line, label, note, client, title };
  }

  /**
   * @param {number} a
   * @param {number} b
   * @param {Hands["onLink"]} onLink
   */
  link(a, b, onLink) {
    const [wire, grip] = [svg("line", { class: "wire" }), svg("line", { class: "grip" })];
    const cross = svg("path", { class: "cross", d: "M-8-8 8 8M8-8-8 8" });
    const title = svg("title");
    const group = svg("g", { class: "link", tabindex: 0, role: "button" }, title, wire, cross, grip);
    press(group, () => onLink(a, b));
    return { a, b, group, title, lines: [wire, grip], cross };
  }

  /** Puts nodes and links where they belong. @param {Place[]} places */
  move(places) {
    if (places.every(({ x, y }, at) => this.places[at]?.x === x && this.places[at]?.y === y)) return;
    this.places.splice(0, places.length, ...places);
    const place = (/** @type {number} */ id) => places[id - 1] ?? { x: 0, y: 0 };
    this.nodes.forEach(({ group, client }, at) => {
      const { x, y } = place(at + 1);
      for (const part of [group, client]) part.setAttribute("transform", `translate(${x} ${y}) scale(${this.look.scale})`);
    });
    for (const { a, b, lines, cross } of this.links) {
      const [from, to] = [place(a), place(b)];
      for (const line of lines) {
        for (const [name, value] of Object.entries({ x1: from.x, y1: from.y, x2: to.x, y2: to.y })) line.setAttribute(name, String(value));
      }
      cross.setAttribute("transform", `translate(${(from.x + to.x) / 2} ${(from.y + to.y) / 2})`);
    }
  }

  /**
   * @param {History} history
   * @param {number} t
   * @param {number} span how long a remark stays
   * @param {Words} words
   */
  draw(history, t, span, words) {
    const faces = history.faces(t);
    this.move(this.look.places(faces));
    const cuts = history.cutsAt(t);
    const kind = this.look.links(history, t);
    for (const { a, b, group, title } of this.links) {
      const isCut = cuts.has(`${a}-${b}`) || cuts.has(`${b}-${a}`);
      set(group, "class", `link ${kind(a, b)}${isCut ? " cut" : ""}`);
      write(title, isCut ? words.mendLink(a, b) : words.cutLink(a, b));
    }
    const clients = clientsAt(history, t, span, words);
    for (const face of faces) this.drawNode(face, this.look.caption(face, t, words, history), words, clients.get(face.id) ?? "");
    this.flights.draw(history.between(t, t), t);
  }

  /**
   * @param {Shown} face
   * @param {Caption} caption
   * @param {Words} words
   * @param {string} client
   */
  drawNode(face, caption, words, client) {
    const node = this.nodes[face.id - 1];
    if (!node) return;
    set(node.group, "class", `node ${face.role}${hueClass(face.hue)}`);
    set(node.rim, "stroke-dashoffset", String(Math.round(AROUND * (1 - caption.rim))));
    write(node.name, caption.name);
    write(node.line, caption.line);
    write(node.label, caption.label);
    write(node.note, caption.note ?? "");
    write(node.client, client);
    const title = face.up ? words.crashNode(face.id) : words.startNode(face.id);
    write(node.title, title);
    set(node.group, "aria-label", `${face.id}: ${[caption.label, caption.note, caption.line].filter(Boolean).join(", ")}. ${title}`);
  }
}

/**
 * Sets an attribute only if it has changed, to save the browser work.
 * @param {Element} element
 * @param {string} name
 * @param {string} value
 */
function set(element, name, value) {
  if (element.getAttribute(name) !== value) element.setAttribute(name, value);
}

/**
 * @param {Element} element
 * @param {string} text
 */
function write(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/**
 * What clients have just asked each node, and what they have just heard from it.
 * @param {History} history
 * @param {number} t
 * @param {number} span
 * @param {Words} words
 */
function clientsAt({ events }, t, span, words) {
  /** @type {Map<number, string>} */
  const texts = new Map();
  /** @type {Map<string, number>} */
  const asked = new Map();
  // An answer may come long after its question.
  for (let at = lastAt(events, t - 4_000_000) + 1; at < events.length; at++) {
    const event = events[at];
    if (!event || event.t > t) break;
    const key = `${event.client}/${/** @type {{ number?: number }} */ (event).number}`;
    if (event.kind === "request") {
      asked.set(key, event.node ?? 0);
      texts.set(event.node ?? 0, `${String(words.question(event.request)).slice(0, 24)}?`);
    } else if (event.kind === "reply") {
      const node = asked.get(key) ?? 0;
      const isRecent = event.t > t - span;
      const sign = GOOD.has(event.reply?.name ?? "") ? "✓" : "✖";
      if (isRecent) texts.set(node, `${sign} ${String(words.answer(event.reply)).slice(0, 24)}`);
      else texts.delete(node);
    }
  }
  return texts;
}
