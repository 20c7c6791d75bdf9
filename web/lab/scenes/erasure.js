// Erasure coding, from top to bottom: a block, its fragments on the disks, and what a read makes of them.

import { make } from "../dom.js";
import { svg } from "../views/svg.js";
import { box, choice, control, figure, place } from "./parts.js";

/** @import { Scene, Texts } from "./parts.js" */

/** @typedef {{ condition: "empty" | "sound" | "lost" | "corrupt", pixels: number[] | null }} Disk */
/**
 * A read, or the rebuild of the disk `target`. The lists hold numbers of disks, which count from 1.
 * @typedef {{ result: "read" | "tooFew" | "mismatch", block: number[] | null, hasMismatch: boolean,
 *   fetched: number[], rejected: number[], computed: number[], target: number | null }} Outcome
 */
/**
 * `parts` has the bytes of the block that each data fragment holds.
 * @typedef {Record<"data" | "parity" | "space" | "spaceOfCopies" | "height", number> & {
 *   block: number[], parts: number[], disks: Disk[], isWritten: boolean, canCorrupt: boolean,
 *   outcome: Outcome | null }} State
 */

/** The share of the stage's width that the block takes, as in the style sheet. */
const BLOCK_WIDTH = 0.4;

/**
 * Draws bytes column by column. Each has three bits of red, three of green and two of blue.
 * @param {State} state
 * @param {number[]} bytes
 * @param {string} label
 */
function picture({ height, block }, bytes, label) {
  const width = bytes.length / height;
  const image = new ImageData(width, height);
  for (const [at, byte] of bytes.entries()) {
    const colour = [(byte >> 5) / 7, ((byte >> 2) & 7) / 7, (byte & 3) / 3, 1].map((share) => 255 * share);
    image.data.set(colour, 4 * ((at % height) * width + Math.floor(at / height)));
  }
  const canvas = Object.assign(make("canvas"), { width, height, role: "img", ariaLabel: label });
  canvas.getContext("2d")?.putImageData(image, 0, 0);
  return place(canvas, { share: bytes.length / block.length });
}

/** @type {(state: State, disk: number) => string} */
const nameOf = ({ data }, disk) => (disk <= data ? `D${disk}` : `P${disk - data}`);

/**
 * A whole block, with the borders of its parts.
 * @param {State} state
 * @param {number[]} bytes
 * @param {string} label
 * @param {number[]} computed
 */
function whole(state, bytes, label, computed = []) {
  const parts = (state.isWritten ? state.parts : []).map((size, at) => {
    const name = make("span", nameOf(state, at + 1), "pill");
    return place(box(computed.includes(at + 1) ? "part computed" : "part", name), { size });
  });
  return box("block", picture(state, bytes, label), box("parts", ...parts));
}

/**
 * A curve between two levels. Places are shares of the stage's width.
 * @type {(className: string, top: number, bottom: number) => Element}
 */
const wire = (className, top, bottom) =>
  svg("path", { class: className, d: `M${top},0C${top},0.6 ${bottom},0.4 ${bottom},1` });

/** @param {Element[]} paths */
function wires(paths) {
  const frame = { viewBox: "0 0 1 1", preserveAspectRatio: "none", "aria-hidden": "true" };
  return box("wires", svg("svg", frame, ...paths));
}

/** @type {(state: State, disk: number) => number} */
const atDisk = ({ disks }, disk) => (disk - 0.5) / disks.length;
/** @type {(state: State, part: number) => number} */
const atPart = ({ data }, part) => 0.5 + BLOCK_WIDTH * ((part - 0.5) / data - 0.5);

/** A data fragment comes from one part, and a parity fragment from all. @param {State} state */
function writeWires(state) {
  const { data, disks, parts, isWritten } = state;
  return wires((isWritten ? disks : []).flatMap((_, at) => {
    const sources = at < data ? [at] : [...parts.keys()];
    const kind = at < data ? "data" : "parity";
    return sources.map((part) => wire(kind, atPart(state, part + 1), atDisk(state, at + 1)));
  }));
}

/** @param {State} state */
function readWires(state) {
  const { data, outcome } = state;
  if (!outcome) return wires([]);
  return wires(outcome.fetched.flatMap((disk) => {
    const from = atDisk(state, disk);
    const own = disk <= data ? atPart(state, disk) : 0.5;
    if (!outcome.block || outcome.rejected.includes(disk)) return wire("wrong", from, own);
    if (disk <= data) return wire("data", from, own);
    return outcome.computed.map((part) => wire("parity", from, atPart(state, part)));
  }));
}

/**
 * @param {State} state
 * @param {Texts["erasure"]} words
 */
function drives(state, words) {
  const { data, disks, outcome, canCorrupt } = state;
  return box(disks.length > 8 ? "disks many" : "disks", ...disks.map(({ condition, pixels }, at) => {
    const disk = at + 1;
    const kind = disk <= data ? "data" : "parity";
    const name = nameOf(state, disk);
    const isRebuilt = outcome?.target === disk && condition === "sound";
    const mark = isRebuilt ? "rebuilt" : outcome?.rejected.includes(disk) ? "rejected" : condition;
    /** @type {(verb: "lose" | "corrupt" | "rebuild", isPossible: boolean) => Element} */
    const action = (verb, isPossible) =>
      control(words[verb], `${verb} ${disk}`, { disabled: !isPossible, title: `${words[verb]} ${name}` });
    const isBroken = condition === "lost" || condition === "corrupt";
    return box(`member disk ${kind} ${mark}`, make("h3", name),
      make("small", mark === "sound" ? words.kinds[kind] : words.conditions[mark], "role"),
      box("fragment", pixels ? picture(state, pixels, name) : ""),
      box("pair", action("lose", Boolean(pixels)),
        isBroken ? action("rebuild", true) : action("corrupt", Boolean(pixels) && canCorrupt)));
  }));
}

/**
 * What the read has done, step by step, and its result.
 * @param {State} state
 * @param {Texts["erasure"]} words
 */
function report(state, words) {
  const { data, outcome } = state;
  if (!outcome) return box("report");
  const { result, fetched, rejected, computed, target, hasMismatch } = outcome;
  const names = (/** @type {number[]} */ disks) => disks.map((disk) => nameOf(state, disk)).join(" ");
  const lines = [
    fetched.length > 0 && make("small", words.fetched(names(fetched.slice(0, data)))),
    hasMismatch && make("small", words.differs(names(fetched.slice(data))), "alarm"),
    rejected.length > 0 && make("small", words.rejected(names(rejected))),
    computed.length > 0 && make("small", words.computed(names(computed))),
  ].filter((line) => line !== false);
  const success = target ? words.rebuilt(names([target])) : words.matches;
  const verdicts = { read: success, tooFew: words.tooFew(fetched.length, data), mismatch: words.mismatch };
  return box("report", ...lines, box(`verdict ${result === "read" ? "fine" : "wrong"}`, verdicts[result]));
}

/** @type {Scene<State>} */
export const erasure = {
  page: "docs/learn/replication.md#erasure-coding",
  sources: ["platform/erasure/src/lib.rs"],
  tour: [
    "", "write", "read", "lose 2,lose 4,read", "rebuild 2", "lose 1,lose 5,read",
    "write,corrupt 2", "read", "rebuild 2", "data 8,parity 3,write,lose 3,rebuild 3",
  ],
  draw(state, texts) {
    const words = texts.erasure;
    const { block, outcome, isWritten } = state;
    const answer = outcome?.block
      ? whole(state, outcome.block, words.answer, outcome.computed)
      : box(outcome ? "block absent alarm" : "block absent", outcome ? words.unreadable : "");
    /** @type {(title: string, text: string, button: Element) => Element} */
    const caption = (title, text, button) => box("caption", make("h3", title), make("small", text), button);
    return [
      box("bar", choice(words.data, "data", [2, 3, 4, 6, 8], state.data),
        choice(words.parity, "parity", [1, 2, 3, 4], state.parity)),
      box("level", caption(words.block, words.bytes(block.length), control(words.write, "write")),
        whole(state, block, words.block),
        box("report", figure("space", `${state.space}%`, words.space),
          figure("losses", state.parity, words.losses),
          figure("copies", `${state.spaceOfCopies}%`, words.copies(state.parity + 1)))),
      writeWires(state),
      drives(state, words),
      readWires(state),
      box("level answer",
        caption(words.answer, words.needs(state.data), control(words.read, "read", { disabled: !isWritten })),
        answer, report(state, words)),
      make("p", words.note, "note"),
    ];
  },
};
