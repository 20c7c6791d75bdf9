// The settings of a world, as flags of `quorate-lab sim`.

/**
 * The protocols, the kind of world in which each runs, and what a consensus protocol calls the number of a leadership.
 * @satisfies {Record<string, { name: string, world: WorldKind, round: string }>}
 */
export const PROTOCOLS = {
  raft: { name: "Raft", world: "consensus", round: "term" },
  paxos: { name: "Multi-Paxos", world: "consensus", round: "ballot" },
  zab: { name: "Zab", world: "consensus", round: "epoch" },
  "two-phase": { name: "Two-phase commit", world: "sites", round: "term" },
  "three-phase": { name: "Three-phase commit", world: "sites", round: "term" },
  chord: { name: "Chord", world: "ring", round: "term" },
};

/**
 * In a world of consensus all nodes keep one log; in one of atomic commit each site has an account of its own; in Chord
 * the nodes form a ring.
 * @typedef {"consensus" | "sites" | "ring"} WorldKind
 */

/** @typedef {keyof typeof PROTOCOLS} ProtocolName */

/** The protocols that can be compared side by side. */
export const CONSENSUS = /** @type {ProtocolName[]} */ (Object.keys(PROTOCOLS))
  .filter((name) => PROTOCOLS[name].world === "consensus");

/**
 * The protocol of a trace. One that is not listed is shown as one of consensus.
 * @param {string} protocol
 */
export function protocolOf(protocol) {
  if (Object.hasOwn(PROTOCOLS, protocol)) return PROTOCOLS[/** @type {ProtocolName} */ (protocol)];
  return { name: protocol, world: /** @type {const} */ ("consensus"), round: "term" };
}

/**
 * @typedef {object} Settings
 * @property {ProtocolName} protocol
 * @property {number} nodes
 * @property {number} seed
 * @property {string} [weather] a key of `WEATHER`
 * @property {string} [groups] the protocol that replicates each site of atomic commit
 * @property {string} [plant] a planted bug
 * @property {Record<string, number>} [set] more settings, by the names that `--set` takes
 */

// Slow enough to watch: a message takes 30 to 60 ms, a follower waits 0.6 to 1.2 s for its leader.
const CLASSROOM = {
  chaos_us: 604_800_000_000, tick_us: 20_000, skew: 0, mixed: 0, priorities: 0, lease_drift: 0,
  election_ticks: 30, heartbeat_ticks: 8, max_message_bytes: 1024, max_inflight: 8, retain_entries: 1000,
  checkpoint_every: 1000, segment_bytes: 65_536, write_quorum: 0, "limits.uncommitted_bytes": 1_048_576,
  "limits.proposals": 100, "limits.reads": 100, "limits.patience_tenths": 40, "timing.network_min_us": 30_000,
  "timing.network_max_us": 60_000, "timing.tail_percent": 0, "timing.fifo": 1, "timing.disk_min_us": 6_000,
  "timing.disk_max_us": 14_000, "timing.apply_us": 1_000, "load.clients": 0, "load.watchers": 0,
};

/**
 * What each kind of world has besides. Sites recover within 0.4 s.
 * @type {Record<WorldKind, Record<string, number>>}
 */
const WORLDS = {
  consensus: {},
  sites: { election_ticks: 10, "commit.vote_ticks": 30, "commit.retry_ticks": 15, "commit.doubt_ticks": 10, "commit.close_ticks": 0 },
  ring: { election_ticks: 4, "timing.tail_us": 0, "ring.successors": 2, "ring.gentle": 0, "load.keys": 5 },
};

/**
 * How often the network and the nodes fail on their own.
 * @type {Record<string, Record<string, number>>}
 */
export const WEATHER = {
  calm: {},
  lossy: { "faults.loss": 100 },
  storm: {
    "faults.loss": 30, "faults.every_us": 900_000, "faults.down_us": 900_000, "faults.crash": 10, "faults.pause": 4,
    "faults.partition": 6,
  },
  busy: { "load.clients": 3, "load.think_us": 100_000, "load.read_percent": 30 },
};

/**
 * @param {Settings} settings
 * @returns {string}
 */
export function flags({ protocol, nodes, seed, weather = "calm", groups = "none", plant, set }) {
  const { world } = PROTOCOLS[protocol];
  const sites = world === "sites" ? ` --groups ${groups}` : "";
  const numbers = Object.entries({ ...CLASSROOM, ...WORLDS[world], ...WEATHER[weather], ...set }).map((pair) => pair.join("="));
  const bug = plant ? ` --plant ${plant}` : "";
  return `--protocol ${protocol}${sites} --nodes ${nodes} --seed ${seed} --faults none --set ${numbers.join(",")}${bug}`;
}
