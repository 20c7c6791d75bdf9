// What the cluster's status says about zones, the members' shares, and moves.

/** @typedef {import('../api.js').Answer} Answer */
/** @typedef {{ name: string, members: string[], isNeeded: boolean }} Zone */
/** @typedef {{ name: string, leaving: string[], joining: string[], done: number, total: number }} Move */

/**
 * `bytes` and `cores` are null unless the member has measured them.
 *
 * @typedef {{
 *   isObserver: boolean, replicas: number, volumes: number, leaders: number, bytes: number | null,
 *   cores: number | null, toDrain: number,
 * }} Share
 */

/**
 * @param {Answer} status
 * @returns {{ zones: Zone[], shares: Map<string, Share>, moves: Move[], stalled: number }}
 */
export function toPlacement({ zones = [], members = [], moves = [], stalled_moves: stalled = [] }) {
  return {
    zones: zones.map((/** @type {Answer} */ zone) => ({ name: zone.name, members: zone.members, isNeeded: zone.at_risk > 0 })),
    shares: new Map(members.map((/** @type {Answer} */ member) => [member.id, toShare(member)])),
    moves: moves.map(toMove),
    stalled: stalled.reduce((/** @type {number} */ sum, /** @type {Answer} */ { count }) => sum + count, 0),
  };
}

/** @param {Answer} member @returns {Share} */
export function toShare({ is_observer: isObserver = false, usage = {} }) {
  const { replicas = 0, volumes = 0, leaders = 0, is_measured: isMeasured = false } = usage;
  const bytes = isMeasured ? Number(usage.stored_bytes ?? 0) : null;
  const cores = isMeasured ? Number(usage.cpu_millicores ?? 0) / 1000 : null;
  return { isObserver, replicas, volumes, leaders, bytes, cores, toDrain: Number(usage.bytes_to_drain ?? 0) };
}

/** @param {Answer} move @returns {Move} */
function toMove({ kind, name, leaving = [], joining = [], done_bytes: done = 0, total_bytes: total = 0 }) {
  return { name: `${kind}/${name}`, leaving, joining, done: Number(done), total: Number(total) };
}
