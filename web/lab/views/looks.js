// How the nodes of consensus and of atomic commit look, and where they are.

import { protocolOf } from "../settings.js";
import { HEIGHT, WIDTH } from "./nodes.js";

/** @import { History } from "../history.js" */
/** @import { Words } from "../text/words.js" */
/** @import { Look, Place, Shown } from "./nodes.js" */

const [ACROSS, DOWN] = [222, 140];
const SMALL = 0.62;

/**
 * @param {number} size
 * @returns {Place[]}
 */
function around(size) {
  if (size === 1) return [{ x: WIDTH / 2, y: HEIGHT / 2 }];
  return Array.from({ length: size }, (_, at) => {
    const angle = (2 * Math.PI * at) / size - Math.PI / 2;
    // Three nodes leave space below.
    const middle = HEIGHT / 2 + (size === 3 ? 30 : 2);
    return { x: WIDTH / 2 + ACROSS * Math.cos(angle), y: middle + DOWN * Math.sin(angle) };
  });
}

/**
 * Nodes of consensus: a node's rim is the time that it still waits for its leader; when it is used up, the node stands for
 * election.
 * @param {History} history
 * @returns {Look}
 */
export function consensus({ nodes, protocol }) {
  const places = around(nodes.length);
  const round = /** @type {keyof Words["rounds"]} */ (protocolOf(protocol).round);
  return {
    scale: 1,
    places: () => places,
    links: () => () => "",
    caption(face, t, words) {
      const isWaiting = face.up && face.role !== "leader" && face.due > t;
      const left = isWaiting ? (face.due - t) / Math.max(face.due - face.since, 1) : 0;
      return {
        name: String(face.id),
        line: face.round ? `${words.rounds[round]} ${face.round}` : "",
        label: face.role === "follower" ? "" : roleOf(face, words),
        rim: face.role === "leader" ? 1 : left,
      };
    },
  };
}

/**
 * Sites of atomic commit, each with its money. The replicas of a site stand together.
 * @param {History} history
 * @returns {Look}
 */
export function sites({ nodes }) {
  /** @type {Place[]} */
  let places = [];
  /** @param {Shown[]} faces */
  const replicas = (faces) => Math.max(1, faces.filter((face) => face.state.site === 1).length);
  return {
    scale: nodes.length > 7 ? SMALL : 1,
    places(faces) {
      const each = replicas(faces);
      if (places.length === 0 || each > 1) places = each > 1 ? together(faces.length / each, each) : around(faces.length);
      return places;
    },
    links: () => () => "",
    caption(face, t, words, history) {
      const { site = 0, balance, role = "leader" } = face.state;
      // Of the replicas of a site, the leader acts for it.
      const isActing = history.nameOf(2) !== 1 || (face.up && role === "leader");
      const part = isActing ? history.ledger.partOf(site, t) : undefined;
      const state = face.role === "follower" ? "" : roleOf(face, words);
      return {
        name: String(face.id),
        line: balance === undefined ? "" : words.money(balance),
        label: part ? words.roles[part] : state,
        note: part && state,
        rim: face.up ? 1 : 0,
      };
    },
  };
}

/**
 * @param {number} size the number of sites
 * @param {number} each the replicas of each
 * @returns {Place[]}
 */
function together(size, each) {
  return around(size).flatMap(({ x, y }) => around(each).map((place) => (
    { x: x + (place.x - WIDTH / 2) * 0.3, y: y + (place.y - HEIGHT / 2 - 30) * 0.44 })));
}

/**
 * @param {Shown} face
 * @param {Words} words
 */
const roleOf = (face, words) => words.roles[/** @type {keyof Words["roles"]} */ (face.role)] ?? face.role;
