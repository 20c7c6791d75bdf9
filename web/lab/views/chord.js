// The ring of Chord: each node is where its identifier says, and keeps the keys that lie between the node before and itself.
// The coloured arcs show who keeps what. Thick lines lead to the next node, thin ones are fingers.

import { shortHash } from "../messages.js";
import { WIDTH } from "./nodes.js";
import { hueClass, svg } from "./svg.js";

/** @import { History } from "../history.js" */
/** @import { Words } from "../text/words.js" */
/** @import { Look, Place, Shown } from "./nodes.js" */

const SCALE = 0.74;
const RADIUS = 232;
const CENTRE = { x: WIDTH / 2, y: WIDTH / 2 };
// Nodes that have never been in the ring wait in the corners.
const WAITING = [40, 120].flatMap((x) => [40, WIDTH - 40].flatMap((y) => [{ x, y }, { x: WIDTH - x, y }]));

/** A place on the ring, as a part of its way round. @param {string | number} id in hexadecimal digits */
const part = (id) => Number.parseInt(String(id).slice(0, 12), 16) / 2 ** 48;

/**
 * @param {number} turn
 * @param {number} radius
 * @returns {Place}
 */
const at = (turn, radius = RADIUS) => ({
  x: CENTRE.x + radius * Math.sin(2 * Math.PI * turn),
  y: CENTRE.y - radius * Math.cos(2 * Math.PI * turn),
});

/**
 * Where nodes are drawn: at their identifiers, but apart from each other. In the order of the ring.
 * @param {Shown[]} faces
 */
function spread(faces) {
  const stops = faces.flatMap(({ id, state }) => (state.id ? [{ node: id, part: part(state.id), turn: part(state.id) }] : []));
  stops.sort((a, b) => a.part - b.part);
  const least = 1 / Math.max(1.2 * stops.length, 12);
  for (let round = 0; round < 80; round++) {
    stops.forEach((stop, index) => {
      const next = stops[(index + 1) % stops.length];
      if (!next || next === stop) return;
      const lacks = least - (next.turn + (index + 1 === stops.length ? 1 : 0) - stop.turn);
      if (lacks <= 0) return;
      stop.turn -= lacks / 2;
      next.turn += lacks / 2;
    });
  }
  return stops;
}

/**
 * Where a key is drawn: between the nodes between which it lies.
 * @param {ReturnType<typeof spread>} stops
 * @param {string} key
 */
function turnOf(stops, key) {
  const where = part(key);
  const found = stops.findIndex((stop) => stop.part >= where);
  const after = stops[Math.max(found, 0)];
  const before = stops.at(found < 1 ? -1 : found - 1);
  if (!after || !before || after === before) return where;
  const whole = (after.part - before.part + 1) % 1;
  const way = (after.turn - before.turn + 1) % 1;
  return before.turn + (way * ((where - before.part + 1) % 1)) / whole;
}

/**
 * The piece of the ring whose keys a node keeps.
 * @param {number} from
 * @param {number} to
 */
function arc(from, to) {
  const [start, end] = [at(from), at(to)];
  const isLong = (to - from + 1) % 1 > 0.5;
  return `M${start.x} ${start.y}A${RADIUS} ${RADIUS} 0 ${isLong ? 1 : 0} 1 ${end.x} ${end.y}`;
}

/** @implements {Look} */
export class Chord {
  constructor() {
    this.scale = SCALE;
    this.arcs = svg("g", { class: "arcs" });
    this.height = WIDTH;
    this.hash = svg("text", { y: -17 });
    this.key = svg("g", { class: "key" }, svg("path", { d: "M0-11 11 0 0 11-11 0Z" }), this.hash);
    this.zero = svg("text", { class: "zero", y: 84 - RADIUS }, "ffff | 0000 →");
    const orbit = svg("circle", { class: "orbit", r: RADIUS, cx: CENTRE.x, cy: CENTRE.y });
    this.behind = svg("g", {}, orbit, this.arcs, this.zero, this.key);
    this.drawn = "";
    /** @type {Place[]} */
    this.all = [];
    /** @type {ReturnType<typeof spread>} */
    this.stops = [];
  }

  /** @param {Shown[]} faces */
  places(faces) {
    const now = faces.map(({ state, up }) => [state.id, state.predecessor, up]).join();
    if (now === this.drawn) return this.all;
    this.drawn = now;
    this.stops = spread(faces);
    const turns = new Map(this.stops.map(({ node, turn }) => [node, turn]));
    this.zero.setAttribute("transform", `translate(${CENTRE.x} ${CENTRE.y}) rotate(${360 * turnOf(this.stops, "0")})`);
    let waiting = 0;
    this.all = faces.map(({ id }) => {
      const turn = turns.get(id);
      return turn === undefined ? WAITING[waiting++] ?? CENTRE : at(turn);
    });
    this.arcs.replaceChildren(...faces.flatMap(({ id, up, hue, state }) => {
      const [from, to] = [turns.get(state.predecessor ?? 0), turns.get(id)];
      return up && from !== undefined && to !== undefined ? [svg("path", { class: hueClass(hue).trim(), d: arc(from, to) })] : [];
    }));
    return this.all;
  }

  /**
   * @param {History} history
   * @param {number} t
   */
  links(history, t) {
    const lookUp = history.lookUps.at(t);
    const asked = new Set(lookUp?.asked.flatMap((one) => (one.t <= t ? [one.node] : [])));
    const seeker = (lookUp?.found?.t ?? Infinity) > t ? lookUp?.node : undefined;
    this.drawKey(lookUp?.key);
    const faces = history.faces(t);
    const isNext = (/** @type {number} */ a, /** @type {number} */ b) => isUp(faces[a - 1]) && faces[a - 1]?.state.successors?.[0] === b;
    const isFinger = (/** @type {number} */ a, /** @type {number} */ b) => isUp(faces[a - 1]) && faces[a - 1]?.state.fingers?.includes(b);
    return (/** @type {number} */ a, /** @type {number} */ b) => {
      if ((lookUp?.node === a && asked.has(b)) || (lookUp?.node === b && asked.has(a))) return "asked";
      if ((seeker === a && isFinger(a, b)) || (seeker === b && isFinger(b, a))) return "finger known";
      if (isNext(a, b) || isNext(b, a)) return "next";
      return isFinger(a, b) || isFinger(b, a) ? "finger" : "none";
    };
  }

  /** The key that is looked up, where it lies on the ring. @param {string | undefined} key */
  drawKey(key) {
    this.key.style.display = key ? "" : "none";
    if (!key) return;
    // Between two nodes that are near to each other there is room outside of the ring only.
    const { x, y } = at(turnOf(this.stops, key), RADIUS + 50);
    this.hash.textContent = shortHash(key);
    this.hash.setAttribute("y", y < 40 ? "28" : "-16");
    this.key.setAttribute("transform", `translate(${x} ${y})`);
  }

  /**
   * @param {Shown} face
   * @param {number} t
   * @param {Words} words
   */
  caption({ id, up, state }, t, words) {
    const phase = /** @type {keyof Words["phases"]} */ (up ? state.phase : state.id ? "down" : "outside");
    const isOutside = phase === "outside" && !up;
    const line = state.id ? shortHash(state.id) : words.phases.outside;
    const label = isOutside ? "" : words.phases[phase] || words.keys(state.keys ?? 0);
    return { name: String(id), line, label, rim: up ? 1 : 0 };
  }
}

/** @param {Shown | undefined} face */
const isUp = (face) => Boolean(face?.up);
