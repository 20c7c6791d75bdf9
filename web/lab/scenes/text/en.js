// The texts of the scenes in English. A step is a heading and a text, with `*terms*` and `{fields}` of the scene's state.

const synod = {
  title: "Paxos for one value",
  proposer: "Proposer", acceptor: "Acceptor", learner: "Learner", tea: "tea", coffee: "coffee",
  ballot: "ballot", wants: "wants", promised: "promised", accepted: "accepted", learned: "learned",
  begin: "Propose", crash: "Crash", restart: "Restart", deliver: "Deliver", lose: "Lose", deliverAll: "Deliver all", quorum: "Quorum",
  messages: { prepare: "prepare", promise: "promise", accept: "accept", accepted: "accepted", refused: "no: promised" },
  reports: ", had ",
  chosen: (/** @type {string[]} */ values) => (values.length > 0 ? `Chosen: ${values.join(" and ")}` : "Nothing is chosen"),
  note: "Time runs downwards. A dashed message is in flight: click it to deliver it, or its × to lose it.",
  help: "You are the network. Deliver messages in any order, lose them, and crash acceptors. Can you get both drinks chosen?",
  terms: [
    "*Consensus*: all agree on one value, for good.",
    "*Ballot*, or proposal number: names an attempt. 1A < 1B < 2A.",
    "*Quorum*: enough acceptors to go on.",
    "*Safety*: two values are never chosen.",
    "*Liveness*: some value is chosen in the end.",
  ],
  steps: [
    ["Tea or coffee?", `Two *proposers* want different values. Three *acceptors* vote, and a *learner* wants to know the result.
      Messages can be late or lost, and machines can crash. Even so, only one value may ever be chosen. This is *single-decree
      Paxos*, also called Basic Paxos.`],
    ["Phase 1a: prepare", `A cannot just announce tea: something else may already be chosen. So it asks first. It takes a new *ballot*
      number, {proposers.0.ballot}, and sends *prepare* to all acceptors. This message has no value in it.`],
    ["Phase 1b: promise", `Acceptors 1 and 2 *promise* to refuse all lower ballots from now on. They also report what they have
      accepted so far: nothing. The message to acceptor 3 is lost.`],
    ["Phase 2a: accept", `Two promises out of three are a *majority*, so A need not wait for the third. Nobody has reported a value,
      so A is free to propose its own. It asks the acceptors to *accept* tea.`],
    ["Phase 2b: accepted", `Acceptors 1 and 2 accept. The moment a majority has accepted the same ballot, its value is *chosen*,
      even if nobody knows it yet. The learner finds out by counting. Acceptor 3 has still heard nothing.`],
    ["B comes late", `Acceptor 1 crashes. B knows nothing of all this, and prepares the higher ballot {proposers.1.ballot}. Its
      majority is 2 and 3. Look at the promise of acceptor 2: it reports that it had accepted tea.`],
    ["B must propose tea", `B wants coffee, but sends tea. This is the central rule: *adopt the reported value with the highest
      ballot*. Any two majorities share an acceptor, so every later proposer hears of a chosen value, and carries it on.`],
    ["Why a majority?", `Start again, and let a single acceptor count as a *quorum*. A reaches only 1, and B only 3. The two quorums
      share nobody who could tell B about tea, and both values are chosen. Quorums must overlap. Asking all three would be safe,
      too, but then one crash would stop everything.`],
    ["Two proposers duel", `Start again, with majorities. A has its promises, but B's prepare overtakes A's accept. The acceptors
      have now promised {proposers.1.ballot}, so they refuse A.`],
    ["Livelock", `A tries again with {proposers.0.ballot}, just in time to spoil B's accept. This can go on for ever: a *livelock*.
      Nothing wrong is chosen, but nothing else is either. Without assumptions about timing, no deterministic protocol that
      tolerates a crash is sure to finish (the *FLP* result).`],
    ["One of them waits", `B holds back, and A finishes. That is why real systems elect a *leader* as the only proposer. Multi-Paxos
      does so, and runs phase 1 once for a whole log of values. Now start again, and try to get both drinks chosen with a quorum of 2.`],
  ],
};

const cap = {
  title: "The CAP theorem",
  mirror: "Mirror", write: "Write", read: "Read", heal: "Heal the network",
  acknowledged: "written", unavailable: "timed out", stale: ", stale", healed: "The network is whole again",
  systems: [
    ["Raft, linearizable", "CP: a read needs a majority"],
    ["Raft, serializable", "a read uses the local copy"],
    ["The mirror's store", "AP: asks whom it can reach"],
  ],
  cut: (/** @type {number} */ node) => `Cut the network after node ${node}`,
  split: (/** @type {number} */ node) => `Network partition between nodes ${node} and ${node + 1}`,
  writes: (/** @type {number} */ node, /** @type {number} */ value) => `Write x = ${value} at node ${node}`,
  reads: (/** @type {number} */ node) => `Read x at node ${node}`,
  note: "A message takes 10 ms. A minute passes after each change of the network.",
  help: "Cut the network at any ✂, then write and read on both sides. Can you get a stale answer into the first column?",
  terms: [
    "*Consistency* (linearizability): a read sees every write acknowledged before it began.",
    "*Availability*: every running node serves every request.",
    "*Partition*: the network loses all messages between two sets of nodes.",
    "*Eventual consistency*: the copies agree some time after the writes stop.",
  ],
  steps: [
    ["One value, two systems", `Five machines run two systems that keep *replicas* of x. Raft acknowledges a write once a majority
      has it. The mirror, Quorate's cache of files, copies it to up to three nodes that it can reach. Every request here goes
      to both.`],
    ["No partition, no dilemma", `Read at the far end, in three ways. All answer, and all are right. They differ in *latency*: the
      *linearizable* read checks with the leader and a majority, while the *serializable* read, as etcd calls it, asks nobody.`],
    ["The network splits", `A *network partition* cuts nodes 1 and 2 off. All machines still run, and clients still reach them. The
      three on the right are a majority, and elect a new Raft leader. The two on the left cannot, which prevents a *split brain*.`],
    ["Write on the large side", `Both systems acknowledge x = {history.3.value}. Now look at nodes 1 and 2: they still hold
      x = {nodes.0.raft}, and no message can tell them otherwise. What should node 1 say if a client asks it for x?`],
    ["Read on the small side", `The linearizable read finds no majority, and times out: it gives up *availability*. The other two
      answer x = {nodes.0.raft}, although a newer write was acknowledged. That is a *stale read*: they give up *consistency*.`],
    ["What CAP forbids", `Could a cleverer node 1 do better? No. It hears the same silence whether or not the other side has written.
      If it answers, it may be wrong; if it waits, it is not available. *During a partition, no system can both serve on every
      side and always return the latest write.*`],
    ["Write on the small side", `Raft cannot commit without a majority. The mirror takes the write, so its two sides now *diverge*,
      and its read on the large side is stale, too. Raft's large side goes on serving correctly.`],
    ["The network heals", `Raft's small side catches up to x = {nodes.0.raft}. The mirror's copies converge on x = {nodes.0.mirror}:
      *eventual consistency*. It settles the conflict by the clock (*last write wins*), and silently drops the other side's
      write, which the winner never saw.`],
    ["Not “two out of three”", `You cannot opt out of partitions. You only choose what happens during one, and can choose for each
      request. A lock or a balance had better fail (*CP*); a cache had better answer (*AP*). Now cut the network elsewhere,
      and try it.`],
  ],
};

const hashing = {
  title: "Consistent hashing",
  modulo: "hash mod N", ring: "The hash ring", add: "Add a node", virtual: "Virtual nodes", bound: "Load limit", none: "none",
  keys: "keys", peak: "of a fair share is on the fullest node",
  moved: (/** @type {number} */ keys) => `of ${keys} keys\nmoved`,
  remove: (/** @type {number} */ node) => `Remove node ${node}`,
  note: "A dot is a key, in its node's colour. Bold dots moved when the last node joined or left. The line marks a fair share.",
  help: "Add nodes, or remove one with its ×. Other settings repeat the last change, so that you can compare them.",
  terms: [
    "*Sharding*, or partitioning: each node holds a part of the keys.",
    "*Rebalancing*: moving keys when nodes change.",
    "*Virtual node*, or token: one of a node's many places on the ring.",
    "*Hot spot*: a node with far more than its share.",
  ],
  steps: [
    ["Which node has a key?", `{keys.length} keys are to be spread over {nodes.length} nodes: *sharding*. The obvious way is on the
      left: hash the key, divide by the number of nodes, and take the remainder. As the bars show, *hash mod N* is very even.`],
    ["The ring", `On the right, the range of the hash is bent into a circle, and the nodes are hashed onto it, too. A key belongs to
      the next node clockwise, so each node owns the arc before it. This is *consistent hashing*.`],
    ["Add a node", `With another N, most remainders change: {modulo.moved.length} keys move, mostly between old nodes. In a cache,
      each is a miss. On the ring, {ring.moved.length} move, and all of them to the new node. No other key is touched.`],
    ["But the ring is unfair", `A few random points do not cut a circle evenly. Node 5 should have taken a fifth of the keys. It took
      {ring.loads.4}, all from node 2, which is left with {ring.loads.1}. The other nodes got no relief at all.`],
    ["A failure makes it worse", `Node 4 dies, and all its {ring.moved.length} keys fall on one neighbour. That *hot spot* now has
      {ring.peak}% of a fair share. If it breaks under the load, the next node inherits all of it: a *cascading failure*.`],
    ["Virtual nodes", `Go back and add node 5 again, but put every node on the ring {virtual} times. These places are its *virtual
      nodes*. Long and short arcs begin to average out: the fullest node is down to {ring.peak}% of a fair share.`],
    ["More of them", `With {virtual} each, the fullest node has {ring.peak}%. And {ring.moved.length} keys move instead of
      {modulo.moved.length}: about a fifth, which is just what a fifth node needs. It takes a few from everybody.`],
    ["The same failure again", `Node 4 dies again. Its many small arcs have different neighbours, so all survivors share its keys.
      That is what virtual nodes are for: *even loads, and changes that are spread over all nodes*. The price is a larger table.`],
    ["Bounded loads", `Virtual nodes make balance likely; *bounded loads* guarantee it. Here no node may exceed {bound}% of a fair
      share, and a key that meets a full node goes on clockwise. Even {virtual} virtual nodes then suffice. But more keys move
      ({ring.moved.length}), and placing a key requires knowing the loads.`],
    ["Your turn", `Add nodes up to eight. With each, a larger share of the keys moves on the left, and about 1/N on the right. Note
      what hashing cannot do: a single popular key still lands on a single node.`],
  ],
};

const detection = {
  title: "Failure detection",
  timeout: "Timeout, ms", delay: "Delay, ms", crash: "The leader is dead", slow: "The leader is alive", commits: "Commits",
  crashes: "node 1 crashes", outage: "longest gap in commits", suspicions: { crash: "suspicions", slow: "false suspicions" },
  takes: (/** @type {number} */ ms) => `every message takes ${ms} ms`,
  note: "The line is a node's timer. A heartbeat resets it; at the top it runs out.",
  help: "Each click runs both clusters again. For each delay, find the shortest timeout without a false suspicion.",
  terms: [
    "*Heartbeat*: a regular “I am alive”.",
    "*Completeness*: every dead node is suspected in the end.",
    "*Accuracy*: no live node is suspected.",
    "*Failover*: another node takes over.",
    "*Partial synchrony*: delays are bounded, but only from some unknown time on.",
  ],
  steps: [
    ["Heartbeats", `Here are two runs of three Raft nodes, with time from left to right. Look at the lower, healthy one. The leader
      sends a *heartbeat* ten times a second, and each resets the followers' timers: the small teeth. Each green stroke is a commit
      of a client's writes.`],
    ["Silence", `In the upper run the leader crashes. Nobody is told. The timers just climb, until one passes its *timeout* of
      about {timeout} ms. The node *suspects* the leader, and is elected. This *failover* stops writes for
      {crash.outage.ms} ms.`],
    ["Why not be quicker?", `Most of that time was spent waiting. With a timeout of {timeout} ms, the gap shrinks to
      {crash.outage.ms} ms, and the healthy run is as good as before. It seems to cost nothing.`],
    ["Slow looks like dead", `Now the lower network is congested, and messages take {delay} ms. Compare the followers' timers in both
      runs just after 1 s: they climb alike. *A node cannot tell a dead peer from a slow one.* Both followers give up on a
      leader that is alive: a *false suspicion*.`],
    ["What the mistake costs", `The leader hears no answers in time either, and steps down. Each election then times out before its
      votes arrive. Nothing is committed for {slow.outage.ms} ms, although no machine has failed and no message was lost. The
      detector has caused the outage.`],
    ["Why not be patient?", `With {timeout} ms, the slow network raises {slow.suspicions} suspicions, and writes go on, only later.
      But look at the upper run: a real crash now costs {crash.outage.ms} ms. A timeout trades speed of detection for *accuracy*.`],
    ["A compromise", `Choose a timeout above the slowest round trip that you expect. Here {timeout} ms rides out the congestion, and
      repairs the crash in {crash.outage.ms} ms.`],
    ["No timeout is always right", `With a delay of {delay} ms, the compromise fails, too. If delays have no limit, which is the
      *asynchronous model*, there is no *perfect failure detector*. Adaptive ones, such as *phi accrual*, guess better, but they
      still guess.`],
    ["Make mistakes harmless", `So a suspicion must never decide what is true. In Raft it only starts an election, and a commit still
      needs a majority. A wrong guess costs time (*liveness*), never an acknowledged write (*safety*). Now try other timeouts
      and delays.`],
  ],
};

const erasure = {
  title: "Erasure coding",
  data: "Data fragments", parity: "Parity fragments", block: "The block", answer: "What is read",
  write: "Write", read: "Read", lose: "Lose", corrupt: "Corrupt", rebuild: "Rebuild",
  kinds: { data: "data", parity: "parity" },
  conditions: { empty: "empty", lost: "lost", corrupt: "corrupt", rejected: "rejected", rebuilt: "rebuilt" },
  space: "of its size is stored", losses: "of the disks can be lost", unreadable: "Unreadable",
  matches: "The checksum matches", mismatch: "No subset matches the checksum",
  copies: (/** @type {number} */ count) => `for ${count} copies instead`,
  bytes: (/** @type {number} */ count) => `${count} bytes, one for each pixel`,
  needs: (/** @type {number} */ count) => `from any ${count} fragments`,
  fetched: (/** @type {string} */ names) => `Fetched ${names}`,
  differs: (/** @type {string} */ more) => `Wrong checksum${more && `, so fetched ${more}`}`,
  rejected: (/** @type {string} */ names) => `Decoded without ${names}`,
  computed: (/** @type {string} */ names) => `Computed ${names} with parity`,
  rebuilt: (/** @type {string} */ name) => `${name} is rebuilt`,
  tooFew: (/** @type {number} */ left, /** @type {number} */ needed) =>
    `Too few fragments: ${left} of ${needed}`,
  note: "Each box is a disk, and shows the bytes of its fragment. One fragment can be corrupt at a time.",
  help: `Choose a code and write the block. Then lose disks, corrupt a fragment, and read. Does it matter
    which disks are lost, or only how many?`,
  terms: [
    "*Stripe*: the k data and m parity fragments of a block.",
    "*Erasure*: a loss whose place is known.",
    "*Reed-Solomon*: a code in which any k fragments give the block back.",
    "*Degraded read*: one that needs parity.",
    "*Scrub*: reading data to find damage early.",
  ],
  steps: [
    ["Copies are expensive", `This picture is a *block* of {block.length} bytes. To survive the loss of any
      {parity} disks, *replication* keeps three copies, which take {spaceOfCopies}% of its size. An *erasure
      code* survives the same losses with {space}%.`],
    ["Cut and encode", `The code {data}+{parity} cuts the block into {data} *data fragments*, and computes
      {parity} *parity fragments* of the same size. Each of those mixes all the data, in a different way.
      Every fragment of this *stripe* goes to a disk of its own.`],
    ["A healthy read", `The data fragments are plain parts of the block: the code is *systematic*. So a read
      only joins them, and checks the result against the block's *checksum*, which each fragment carries.
      The parity is not even fetched.`],
    ["Two disks fail", `The summit and the sun are gone, and no disk has a copy of them. But each parity
      fragment is an equation over the data, and two equations give two unknowns. This *degraded read*
      returns every byte. With a *Reed-Solomon* code, *any {data} fragments will do*.`],
    ["Rebuild", `The stripe cannot take another loss, so repair is urgent. A new disk fetches
      {outcome.fetched.length} fragments, decodes the block, encodes it again, and keeps its own fragment.
      That is the price of the saved space: *{data} bytes are read for each that is rebuilt*.`],
    ["One loss too many", `Two more disks fail before the second rebuild. Only {outcome.fetched.length}
      fragments are left, and one equation cannot give two unknowns. The block is unreadable until a disk
      returns. So the fragments of a stripe belong on machines that *fail independently*.`],
    ["A wrong fragment", `Write the block again, and change some bytes of D2. A lost fragment is an
      *erasure*: its place is known. This *silent corruption* is worse, because the disk still answers. The
      decoder alone would return a wrong picture, and no error.`],
    ["The checksum rejects it", `The first {data} fragments give a block with the wrong checksum. The reader
      does not know which is to blame. It fetches one more, and tries subsets until the checksum matches. The
      one that passes leaves D2 out, and *the reader gets the right bytes*.`],
    ["Scrub", `Until it is replaced, a wrong fragment is as bad as a lost one. A *scrub* finds it before it
      is needed: it decodes the block, encodes it again, and compares. A fragment is replaced only from a
      block whose checksum is right, so a repair cannot spread the damage.`],
    ["A wider code", `{data}+{parity} survives {parity} losses, and takes only {space}%. But it needs
      {disks.length} machines, and this rebuild had to read {outcome.fetched.length} of them. Wider codes
      trade *repair traffic* for space. Now choose a code, and try to break it.`],
  ],
};

const mapreduce = {
  title: "MapReduce and lineage",
  phase: "Recorded run", phases: ["Plan", "Map", "Reduce", "Crash", "Recovery", "End"],
  names: { input: "split", map: "map", reduce: "reduce" },
  captions: {
    input: ["Input", "for example “to be or not to be”"],
    map: ["Map", "(to,1) (be,1) (or,1) (not,1) (to,1) (be,1)"],
    shuffle: ["Shuffle", "be:[1,1] not:[1] or:[1] to:[1,1]"],
    reduce: ["Reduce", "be:2 not:1 or:1 to:2"],
  },
  fates: {
    stored: "stored", planned: "waits", done: "done", begun: "under way", kept: "kept", lost: "lost", interrupted: "stopped", again: "run again",
  },
  withLineage: "tasks run again with lineage", withoutLineage: "if the job started over",
  note: `This is a recording: the engine does not run in a browser. The tasks and their fates are from a real job of quorate-compute
    whose worker was killed. The words are only an example.`,
  report: "The engine's report",
  help: "Choose a phase of the recording, and click a task to see its lineage: everything that it is made from.",
  terms: [
    "*Partition*: one task's part of a dataset.",
    "*Shuffle*: brings equal keys together.",
    "*Lineage*: how each partition was made.",
    "*RDD*: Spark's name for a dataset that can be rebuilt from its lineage.",
    "*Checkpoint*: a saved copy, at which the lineage may end.",
  ],
  steps: [
    ["Too much for one machine", `How do you count the words of a whole library? In *MapReduce* you write two small functions, and a
      *scheduler* runs them as tasks on many *workers*. This is a recording of a real job. Its input lies in durable storage, cut
      into {map.tasks.length} *splits*.`],
    ["Map", `Each *map* task reads one split, and turns it into pairs of key and value: in a word count, (word, 1). The tasks need
      nothing from each other, so they run in parallel. Each leaves its output on its worker's own disk, with no second copy.`],
    ["Shuffle", `The same word occurs in many splits, but must be counted in one place. So the hash of a key picks its reduce task,
      and every reduce task fetches its share from every map task. This is the *shuffle*, usually the costly part.`],
    ["Reduce", `Each *reduce* task now has all values of its keys, and combines them: in a word count, it adds up the ones. No other
      task has these keys, so the results need no further merging.`],
    ["A worker dies", `During the reduce stage, one worker is killed. The output of {map.lost.length} map tasks is lost with it, although
      they had finished. And {reduce.again.length} reduce tasks are lost or stopped. They cannot simply run again, because a part of
      their input is gone.`],
    ["Lineage", `There is no backup, but there is a recipe. The scheduler knows how each partition was made: this function, applied
      to that split. That is its *lineage*. The input never changes and the function must be *deterministic*, so the recipe gives
      the same data again.`],
    ["Only what was lost", `Other workers read {map.again.length} of the {map.tasks.length} splits again. A map task needs just one
      split, a *narrow dependency*, so this is cheap. The other map outputs are used as they are.`],
    ["What lineage saves", `The reduce tasks follow. In all, {again} of {tasks} tasks ran again. Lineage saves twice: *after a crash,
      the job need not start over; and without a crash, no time or disk is spent on replicating intermediate data.*`],
    ["Where it ends", `A reduce task is made from all map tasks: a *wide dependency*. After many shuffles, one loss can reach far
      back, so long jobs save a *checkpoint* now and then. And a task may run twice, so it should not, say, send an email. Click
      any task to see its lineage.`],
  ],
};

export const texts = {
  synod, cap, hashing, detection, erasure, mapreduce,
  node: "Node", roles: { leader: "leader", follower: "follower", leaderless: "no leader", down: "crashed" },
  terms: "In the textbook", reset: "Start again", undo: "Undo", experiment: "Your experiment",
  resume: "“Back” returns to the tour.", failed: "This cannot be played: ",
};
