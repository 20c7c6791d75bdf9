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

/** @param {Group} group */
export function isRefusing({ refusals = [] }) {
  return refusals.some(({ failure }) => failure);
}

/**
 * True if a group is unavailable only for want of members that may never return, and not because of a link or a disk.
 *
 * @param {Group} group
 * @param {Member[]} members
 * @param {string[][]} links the broken ones
 */
export function isPerhapsLost({ kind, state, current, absent }, members, links) {
  const isVoter = (/** @type {string} */ id) => current.includes(id) || absent.includes(id);
  const isImpaired = members.some(({ id, dropout }) => dropout && isVoter(id)) || links.some((ends) => ends.every(isVoter));
  const lacksRoom = kind === "volume" && current.length > absent.length;
  return (state === "NO_QUORUM" || state === "NO_COPY") && !isImpaired && !lacksRoom;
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

/**
 * Lower is worse. Every login depends on the default keyspace, and every bucket on the access keys.
 *
 * @param {Group} group
 */
function rank(group) {
  return (isUnavailable(group) ? 0 : 3) + (isDefault(group) ? 0 : isAccessKeys(group) ? 1 : 2);
}

/** The worst first, and then by name. @param {Group} a @param {Group} b */
export function byUrgency(a, b) {
  return rank(a) - rank(b) || a.name.localeCompare(b.name, undefined, { numeric: true });
}

/**
 * The groups in each state that is not healthy, and the members whose replicas of them are not current. An outage of the
 * default keyspace or the access keys comes first, whatever its state: it stops more than the loss of any other group.
 *
 * @param {Group[]} groups
 * @param {Member[]} members
 */
export function troubles(groups, members) {
  const found = TROUBLES.flatMap((state) => {
    const own = groups.filter((group) => group.state === state).toSorted(byUrgency);
    // A volume also counts members as absent that merely have not counted their blocks.
    const isCause = (/** @type {Member} */ member) =>
      own.some(({ kind, absent }) => absent.includes(member.id) && (kind !== "volume" || member.state === "DOWN"));
    return own.length === 0 ? [] : [{ state, groups: own, absent: members.filter(isCause) }];
  });
  const worst = (/** @type {Group[]} */ [first]) => (first && isUnavailable(first) ? rank(first) : Number.MAX_SAFE_INTEGER);
  return found.toSorted((a, b) => worst(a.groups) - worst(b.groups));
}

/**
 * The assessment is read at other times than `emptied`. It must agree, or a row would count replicas beside "drained".
 *
 * @param {import('./models/cluster.js').Cluster["known"]} known
 * @param {string} id of a member that is to have no replicas
 */
export function drainState({ emptied, assessment }, id) {
  const isHeld = (/** @type {Group} */ group) => !isDefault(group) && (group.current.includes(id) || group.absent.includes(id));
  return emptied.includes(id) && !assessment?.groups.some(isHeld) ? "drained" : "draining";
}

/** @param {import('./models/cluster.js').Disk} disk */
export function percent({ used, free }) {
  return Math.floor((used * 100) / Math.max(1, used + free));
}

/** @param {import('./models/cluster.js').Disk} disk */
export function isNearlyFull(disk) {
  return percent(disk) >= NEARLY_FULL;
}

/** A group in the trash is named `NAME~ID`. @param {{ name: string }} group */
export function isTrashed({ name }) {
  return name.includes("~");
}
