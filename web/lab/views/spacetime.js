// The space-time diagram: a column for each node, time goes down. Once it is full, now stays at the bottom.

import { tell } from "../text/words.js";
import { lastAt } from "../time.js";
import { Ink } from "./ink.js";
import { remarks } from "./remarks.js";

/** @import { Face, Flight, History } from "../history.js" */
/** @import { Words } from "../text/words.js" */

const TOP = 34;
const LEFT = 56;
const REMARKS = 190;
// A node that leads, or a site that waits for a decision.
const HEAVY = new Set(["leader", "doubt"]);

/**
 * How the diagram is laid out at a moment.
 * @typedef {object} Frame
 * @property {number} from
 * @property {number} t
 * @property {number} width
 * @property {(node: number) => number} x
 * @property {(at: number) => number} y
 * @property {number} right where the remarks begin
 */

export class SpaceTime {
  /** @param {HTMLCanvasElement} canvas */
  constructor(canvas) {
    this.canvas = canvas;
    this.pen = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d"));
    this.ink = new Ink(canvas);
    this.font = getComputedStyle(canvas).fontFamily;
    this.size = { width: 0, height: 0 };
    // The diagram gets the room that the table above it leaves, and tables grow.
    this.isResized = false;
    new ResizeObserver(() => {
      this.size = { width: canvas.clientWidth, height: canvas.clientHeight };
      this.isResized = this.size.width > 0;
    }).observe(canvas);
  }

  /** Adapts the canvas to its place on the page, which erases it. */
  fit() {
    const { canvas, size: { width, height } } = this;
    const scale = window.devicePixelRatio || 1;
    [canvas.width, canvas.height] = [Math.round(width * scale), Math.round(height * scale)];
    this.pen.setTransform(scale, 0, 0, scale, 0, 0);
    this.isResized = false;
  }

  /**
   * @param {History} history
   * @param {number} t
   * @param {{ since: number, span: number }} period from when on, and how much time is shown
   * @param {Words} words
   */
  draw(history, t, { since, span }, words) {
    if (this.isResized) this.fit();
    const { width, height } = this.size;
    if (!width) return;
    this.pen.clearRect(0, 0, width, height);
    const size = history.nodes.length;
    const isWide = width > LEFT + REMARKS + 28 * size;
    const column = Math.min((width - LEFT - (isWide ? REMARKS : 0)) / size, 104);
    const from = Math.max(since, t - span);
    /** @type {Frame} */
    const frame = {
      from, t, width,
      x: (node) => LEFT + column * (node - 0.5),
      y: (at) => TOP + ((at - from) / span) * (height - 8 - TOP),
      right: LEFT + column * size + 14,
    };
    this.grid(frame, span);
    history.nodes.forEach(({ faces }, at) => this.life(faces, frame.x(at + 1), frame));
    this.pen.save();
    this.pen.beginPath();
    this.pen.rect(0, TOP, width, height - 8 - TOP);
    this.pen.clip();
    const flights = history.between(from, t);
    // The more heartbeats there are, the paler each must be to leave the other messages visible.
    for (const flight of flights) this.flight(flight, frame, Math.min(0.3, 0.03 + 12 / flights.length));
    this.pen.restore();
    if (isWide) this.remarks(history, frame, words);
    this.pen.font = `600 14px ${this.font}`;
    this.pen.textAlign = "center";
    this.pen.fillStyle = this.ink.of("ink");
    for (let node = 1; node <= size; node++) this.pen.fillText(String(node), frame.x(node), 20);
  }

  /**
   * @param {Frame} frame
   * @param {number} span
   */
  grid({ from, t, y, right }, span) {
    const { pen } = this;
    const unit = 10 ** Math.floor(Math.log10(span / 2));
    const step = span / unit > 8 ? 2 * unit : unit;
    const digits = Math.max(0, 6 - Math.log10(unit));
    pen.font = `11px ${this.font}`;
    pen.textAlign = "right";
    pen.lineWidth = 1;
    for (let at = Math.max(0, Math.ceil(from / step) * step); at <= t; at += step) {
      if (y(at) < TOP + 4) continue;
      pen.fillStyle = this.ink.of("quiet");
      pen.fillText((at / 1e6).toFixed(digits), LEFT - 12, y(at) + 4);
      pen.strokeStyle = this.ink.of("hair");
      this.line(LEFT - 6, y(at), right - 14, y(at));
    }
  }

  /**
   * @param {number} x1
   * @param {number} y1
   * @param {number} x2
   * @param {number} y2
   */
  line(x1, y1, x2, y2) {
    this.pen.beginPath();
    this.pen.moveTo(x1, y1);
    this.pen.lineTo(x2, y2);
    this.pen.stroke();
  }

  /**
   * A node's life: a thick line while it leads or is in doubt, dashed while it stands for election, none while it is down.
   * @param {Face[]} faces
   * @param {number} x
   * @param {Frame} frame
   */
  life(faces, x, { from, t, y }) {
    const { pen } = this;
    const first = Math.max(0, lastAt(faces, from));
    for (let at = first; at < faces.length; at++) {
      const face = faces[at];
      if (!face || face.t > t) break;
      if (face.up) {
        pen.lineWidth = HEAVY.has(face.role) ? 7 : 2;
        pen.strokeStyle = this.ink.ofHue(face.hue);
        pen.setLineDash(face.role === "candidate" ? [3, 3] : []);
        this.line(x, y(Math.max(face.t, from)), x, y(Math.min(faces[at + 1]?.t ?? t, t)));
        pen.setLineDash([]);
      }
      if (at > 0 && face.t >= from && face.up !== faces[at - 1]?.up) this.mark(x, y(face.t), face.up);
    }
  }

  /**
   * A node has gone down, or is back.
   * @param {number} x
   * @param {number} y
   * @param {boolean} isUp
   */
  mark(x, y, isUp) {
    const { pen } = this;
    pen.lineWidth = 2.5;
    pen.strokeStyle = this.ink.of(isUp ? "ink" : "alarm");
    if (isUp) {
      pen.fillStyle = this.ink.of("card");
      pen.beginPath();
      pen.arc(x, y, 5, 0, 7);
      pen.fill();
      pen.stroke();
    } else {
      this.line(x - 5, y - 5, x + 5, y + 5);
      this.line(x - 5, y + 5, x + 5, y - 5);
    }
  }

  /**
   * @param {Flight} flight
   * @param {Frame} frame
   * @param {number} beat the opacity of heartbeats
   */
  flight(flight, { x, y, t }, beat) {
    const { pen } = this;
    const whole = flight.ends - flight.t || 1;
    const ends = Math.min(flight.lost ? flight.t + whole / 2 : flight.ends, t);
    const done = (ends - flight.t) / whole;
    const [x1, y1] = [x(flight.from), y(flight.t)];
    const [x2, y2] = [x1 + (x(flight.to) - x1) * done, y(ends)];
    const isBeat = flight.purpose === "beat";
    const fails = flight.lost !== undefined || flight.dropped <= t;
    pen.globalAlpha = isBeat ? beat : 1;
    pen.strokeStyle = pen.fillStyle = fails ? this.ink.of("alarm") : this.ink.ofHue(flight.hue);
    pen.lineWidth = isBeat ? 1 : 1.6;
    this.line(x1, y1, x2, y2);
    if (!isBeat) this.head(x2, y2, Math.atan2(y2 - y1, x2 - x1));
    pen.globalAlpha = 1;
  }

  /**
   * The head of an arrow.
   * @param {number} x
   * @param {number} y
   * @param {number} angle
   */
  head(x, y, angle) {
    const { pen } = this;
    pen.beginPath();
    pen.moveTo(x, y);
    for (const turn of [0.42, -0.42]) pen.lineTo(x - 9 * Math.cos(angle + turn), y - 9 * Math.sin(angle + turn));
    pen.fill();
  }

  /**
   * What happened, beside the moment at which it did.
   * @param {History} history
   * @param {Frame} frame
   * @param {Words} words
   */
  remarks(history, { from, t, y, right, width }, words) {
    const { pen } = this;
    const recent = history.events.slice(lastAt(history.events, from) + 1, lastAt(history.events, t) + 1);
    // The fraction keeps events of one moment in their order.
    const all = recent.map((event, at) => ({ kind: event.kind, text: tell(words, event, true), y: y(event.t) + at / 1e6 }));
    pen.font = `12.5px ${this.font}`;
    pen.textAlign = "left";
    for (const { text, line, colour } of remarks(all, y(t) - 6)) {
      pen.fillStyle = this.ink.of(colour);
      pen.fillText(text, right, line, width - right);
    }
  }
}
