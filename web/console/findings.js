// What is wrong with a cluster, the worst first. It follows `quorate status`; the views have the words.

/** @typedef {import('./models/cluster.js').Group} Group */
/** @typedef {import('./models/cluster.js').GroupState} GroupState */
/** @typedef {import('./models/cluster.js').Member} Member */

/** The percentage above which a disk counts as nearly full. */
const NEARLY_FULL = 80;

/** The worst first. @type {Exclude<GroupState, "HEALTHY">[]} */
const TROUBLES = ["NO_COPY", "NO_QUORUM", "NO_LEADER", "UNKNOWN", "UNDER_REPLICATED"];

/** @param {{ state: GroupState }} group */
export function isUnavailable({ state }) {
  return state.startsWith("NO_");
}

/**
 * The bucket of S3's access keys, which every signed request needs.
 *
 * @param {{ kind: string, name: string }} group
 */
export function isAccessKeys({ kind, name }) {
  return kind === "bucket" && name === ".keys";
}

/** @param {Group} group */
export function isDefault({ kind, name }) {
  return kind === "keyspace" && name === "default";
}

/** The worst first, and then by name. @param {Group} a @param {Group} b */
export function byUrgency(a, b) {
  const rank = (/** @type {Group} */ group) => (isUnavailable(group) ? 0 : 2) + (isDefault(group) ? 0 : 1);
  return rank(a) - rank(b) || a.name.localeCompare(b.name, undefined, { numeric: true });
}

/**
 * The groups in each state that is not healthy, and the members whose replicas of them are not current.
 *
 * @param {Group[]} groups
 * @param {Member[]} members
 */
export function troubles(groups, members) {
  return TROUBLES.flatMap((state) => {
    const own = groups.filter((group) => group.state === state).toSorted(byUrgency);
    // A volume also counts members as absent that merely have not counted their blocks.
    const isCause = (/** @type {Member} */ member) =>
      own.some(({ kind, absent }) => absent.includes(member.id) && (kind !== "volume" || member.state === "DOWN"));
    return own.length === 0 ? [] : [{ state, groups: own, absent: members.filter(isCause) }];
  });
}

/** @param {import('./models/cluster.js').Disk} disk */
export function percent({ used, free }) {
  return Math.floor((used * 100) / Math.max(1, used + free));
}

/** @param {import('./models/cluster.js').Disk} disk */
export function isNearlyFull(disk) {
  return percent(disk) >= NEARLY_FULL;
}
