// The points of charts, from the samples that a member has kept. A counter can fall when a resource goes away.

/**
 * `ages` are milliseconds, the oldest first. Each series has a value for each age.
 *
 * @typedef {{ ages: number[], series: Map<string, number[]> }} History
 */

/** @typedef {{ age: number, value: number }} Point */

/**
 * @param {History} history
 * @param {string} name
 * @returns {Point[]}
 */
export function values({ ages, series }, name) {
  return (series.get(name) ?? []).map((value, at) => ({ age: ages[at] ?? 0, value }));
}

/**
 * How fast a counter grew between each two samples, per second.
 *
 * @param {History} history
 * @param {string} name
 * @returns {Point[]}
 */
export function rates(history, name) {
  const points = values(history, name);
  return points.slice(1).map(({ age, value }, at) => {
    const before = points[at] ?? { age, value };
    return { age, value: (Math.max(0, value - before.value) * 1000) / Math.max(1, before.age - age) };
  });
}

/**
 * Milliseconds that the disk took for a write, on average between each two samples. Without writes the last figure stays.
 *
 * @param {History} history
 * @returns {Point[]}
 */
export function syncTimes(history) {
  const syncs = rates(history, "syncs_total");
  let last = 0;
  return rates(history, "sync_us_total").map(({ age, value }, at) => {
    const count = syncs[at]?.value ?? 0;
    if (count > 0) last = value / count / 1000;
    return { age, value: last };
  });
}
