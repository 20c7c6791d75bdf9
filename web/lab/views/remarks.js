// Puts remarks beside a diagram. Where there is no room for all, the important ones stay.

/** @typedef {{ kind: string, text: string, y: number }} Remark */

const LINE = 17;
// A remark further from its moment than this would mislead.
const FARTHEST = 2.5 * LINE;
// Limits the work at a busy moment. Fewer remarks than this fit anyway.
const MOST = 60;
const BY_WEIGHT = ["send", "commit", "request", "start", "mend", "cut", "reply", "resolved", "crash", "role", "violation"];
const ALARMS = new Set(["crash", "violation", "cut"]);

/** @param {Remark} remark */
const weight = ({ kind }) => BY_WEIGHT.indexOf(kind);

/** @param {Remark} remark */
function colour(remark) {
  if (ALARMS.has(remark.kind)) return "alarm";
  return weight(remark) > 3 ? "ink" : "soft";
}

/**
 * The remarks that fit, each with its line and its colour.
 * @param {Remark[]} all
 * @param {number} bottom the last line
 */
export function remarks(all, bottom) {
  /** @type {{ remark: Remark, line: number }[]} */
  let shown = [];
  const told = all.filter(({ text }) => text).slice(-MOST);
  for (const remark of told.sort((a, b) => weight(b) - weight(a))) {
    shown = place([...shown.map((one) => one.remark), remark], bottom) ?? shown;
  }
  return shown.map(({ remark, line }) => ({ text: remark.text, line, colour: colour(remark) }));
}

/**
 * Puts remarks below each other in the order of time. `null` if one would be too far from its moment.
 * @param {Remark[]} all
 * @param {number} bottom
 */
function place(all, bottom) {
  let free = bottom;
  const placed = [];
  for (const remark of all.sort((a, b) => b.y - a.y)) {
    const line = Math.min(remark.y + 4, free);
    if (remark.y - line > FARTHEST || line < LINE) return null;
    free = line - LINE;
    placed.push({ remark, line });
  }
  return placed;
}
