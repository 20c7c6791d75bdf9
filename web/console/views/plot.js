// A small chart of values over time, with a line for each member.

import { h } from "../dom.js";

const WIDTH = 150;
const HEIGHT = 44;

/**
 * @param {string} title
 * @param {{ hue: number, points: import('../models/history.js').Point[] }[]} lines
 * @param {number} span milliseconds from the left edge to the right
 * @param {string} figure the newest value
 * @param {string} note beside it
 */
export function plot(title, lines, span, figure, note) {
  const top = Math.max(Number.MIN_VALUE, ...lines.flatMap(({ points }) => points.map(({ value }) => value)));
  const place = (/** @type {import('../models/history.js').Point} */ { age, value }) =>
    `${(WIDTH - (age * WIDTH) / span).toFixed(1)},${(HEIGHT - 1 - (value / top) * (HEIGHT - 3)).toFixed(1)}`;
  return h(
    "figure.plot",
    { "aria-label": title },
    h("figcaption", {}, h("span", {}, title), h("b", {}, figure), h("small", {}, note)),
    h(
      "svg",
      { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
      lines.map(({ hue, points }) => h(`polyline.hue-${hue}`, { points: points.map(place).join(" ") })),
    ),
  );
}
