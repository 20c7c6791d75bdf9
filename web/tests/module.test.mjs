// The simulator as WebAssembly, and what the page keeps of its worlds. Needs Node.js only.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { brotliCompressSync } from "node:zlib";

import { formatActs, keyOf, parseActs } from "../lab/acts.js";
import { History } from "../lab/history.js";
import { DEFAULTS, format, parse } from "../lab/link.js";
import { Run } from "../lab/run.js";
import { CONSENSUS, PROTOCOLS, flags } from "../lab/settings.js";
import { make, play } from "./module.mjs";

/** @import { ProtocolName } from "../lab/settings.js" */

const ACTS = ["1500 put leader x 1", "1700 crash leader", "2800 put leader y 2"];
const KEY = keyOf("apple");
const ACTS_OF = {
  consensus: ACTS,
  sites: ["500 transfer 1 2 30", "600 crash 1", "1500 start 1", "1700 transfer 3 2 5"],
  ring: [`300 look-up 1 ${KEY}`, "500 crash 2", "700 start 7", "1500 leave 3"],
};

/** @param {Run} run */
const hash = (run) => JSON.stringify(run.world.ask("hash"));

for (const protocol of CONSENSUS) {
  test(`${protocol}: a leader crashes, another one follows, and no write is lost`, () => {
    const { history } = play({ protocol, nodes: 5, seed: 1 }, ACTS, 3_500_000);
    assert.equal(history.violation, null);
    const up = history.faces(3_500_000).filter((face) => face.up);
    assert.equal(up.length, 4);
    assert.equal(up.filter((face) => face.role === "leader").length, 1);
    for (const face of up) {
      const committed = face.log.filter((entry) => entry.i <= face.commit).map((entry) => entry.text);
      assert.deepEqual(committed.filter((text) => text.startsWith("Put")), ["Put x=1", "Put y=2"]);
    }
  });
}

for (const protocol of /** @type {ProtocolName[]} */ (Object.keys(PROTOCOLS))) {
  test(`${protocol}: it does not matter in which steps time advances`, () => {
    const acts = ACTS_OF[PROTOCOLS[protocol].world];
    const whole = play({ protocol, nodes: 7, seed: 7, weather: "storm" }, acts, 5_000_000);
    const parts = new Run(make, whole.flags, parseActs(acts));
    for (let t = 0; t <= 5_000_000; t += 16_667) parts.reach(t);
    parts.reach(5_000_000);
    assert.equal(hash(parts), hash(whole));
  });
}

test("two-phase commit: while the coordinator is down the other bank waits, and then the money moves", () => {
  const { history } = play({ protocol: "two-phase", nodes: 3, seed: 1 }, ["500 transfer 1 2 30", "598 crash 1", "2000 start 1"], 3_000_000);
  const money = (/** @type {number} */ t) => history.faces(t).map(({ role, state }) => [role, state.balance]);
  assert.deepEqual(money(1_900_000), [["down", 100], ["doubt", 100], ["follower", 100]]);
  assert.deepEqual(money(3_000_000), [["follower", 70], ["follower", 130], ["follower", 100]]);
  const answers = (/** @type {number} */ t) => [...history.ledger.at(t, 1)[0]?.said.values() ?? []];
  assert.deepEqual([answers(500_000), answers(1_900_000), answers(3_000_000)], [[undefined, undefined], ["yes", "yes"], ["committed", "committed"]]);
  assert.equal(history.violation, null);
});

test("a bank that fails before the decision excuses the transfer that is called off", () => {
  const { history } = play({ protocol: "two-phase", nodes: 3, seed: 1 }, ["500 transfer 1 2 30", "560 crash 1", "2000 start 1"], 4_000_000);
  assert.deepEqual([...history.ledger.at(4_000_000, 1)[0]?.said.values() ?? []], ["aborted", "aborted"]);
  assert.equal(history.violation, null);
});

test("sites that are groups of three go on when one replica fails", () => {
  const lines = flags({ protocol: "two-phase", nodes: 2, seed: 1 }).replace("--groups none", "--groups raft");
  const run = new Run(make, lines, parseActs(["1500 transfer 1 2 30", "2000 crash 1", "3500 transfer 2 1 10"]));
  run.reach(5_000_000);
  const { history } = run;
  assert.equal(history.nodes.length, 6);
  assert.deepEqual(history.ledger.transactions.map(({ id }) => history.ledger.at(5_000_000, 2).find((one) => one.id === id)?.said.get(2)), ["committed", "committed"]);
  assert.equal(history.violation, null);
});

test("chord: a look-up asks nodes that are nearer and nearer, and finds the one after the key", () => {
  const { history } = play({ protocol: "chord", nodes: 9, seed: 1 }, [`300 look-up 1 ${KEY}`], 1_000_000);
  const [lookUp] = history.lookUps.all;
  const ids = history.faces(1_000_000).flatMap(({ id, up, state }) => (up ? [{ id, at: String(state.id) }] : []));
  ids.sort((a, b) => (a.at < b.at ? -1 : 1));
  assert.equal(lookUp?.found?.node, (ids.find(({ at }) => at >= KEY) ?? ids[0])?.id);
  assert.deepEqual(history.events.filter(({ kind }) => kind === "reply").map(({ reply }) => reply?.name), ["Owner"]);
});

test("a run can be checked at any time, and goes on", () => {
  const run = play({ protocol: "zab", nodes: 3, seed: 1, weather: "busy" }, ["1500 crash leader"], 1_600_000);
  assert.equal(run.judge(1_600_000), null);
  assert.equal(run.history.faces(1_600_000).filter((face) => face.up).length, 2);
  const late = "--seed 4 --plant watch-resumes-one-late";
  const broken = new Run(make, late).judge(3_000_000);
  assert.equal(broken?.property, "WatchResumable");
});

test("who acts in the past changes the future", () => {
  const run = play({ protocol: "raft", nodes: 5, seed: 1 }, ACTS, 3_500_000);
  run.act(1_400_000, ["crash leader"]);
  run.reach(1_600_000);
  assert.deepEqual(formatActs(run.acts), ["1400 crash leader"]);
  assert.equal(run.history.faces(1_600_000).filter((face) => !face.up).length, 1);
  assert.equal(run.history.events.some((event) => event.kind === "request"), false, "the write of 1500 ms has not happened");
});

test("a node that is cut off is not cut off from itself", () => {
  const run = play({ protocol: "raft", nodes: 3, seed: 1 }, ["1500 cut leader 1", "1500 cut leader 2", "1500 cut leader 3"], 1_600_000);
  assert.equal(run.history.cutsAt(1_600_000).size, 4);
});

test("the page and its module are a small download", () => {
  const folder = fileURLToPath(new URL("..", import.meta.url));
  const files = ["lab", "style"].flatMap((part) => readdirSync(join(folder, part), { recursive: true, withFileTypes: true })).filter((entry) => entry.isFile());
  // The scenes are another page, with a module of their own.
  const paths = files.map((file) => join(file.parentPath, file.name)).filter((path) => !path.startsWith(join(folder, "lab", "scenes")));
  const bytes = paths.map((path) => brotliCompressSync(readFileSync(path)).length).reduce((sum, size) => sum + size, 0);
  assert.ok(bytes > 300_000 && bytes <= 700_000, `${bytes} bytes with Brotli`);
});

test("a request that makes no sense is an error, and the world goes on", () => {
  const world = make();
  assert.throws(() => world.ask("run 10"), /no world/);
  assert.throws(() => world.ask("new --protocol nonsense"), /not possible/);
  world.ask(`new ${flags({ protocol: "raft", nodes: 3, seed: 1 })}`);
  assert.throws(() => world.ask("do crash 9"), /impossible/);
  assert.ok(world.ask("run 1000000").length > 0);
});

test("the history takes whole logs and changed entries alike", () => {
  const history = new History();
  const state = { kind: "state", node: 1, role: "leader", round: 1, promised: 1, leader: 1, durable: 3, commit: 2 };
  const entry = (/** @type {number} */ i, /** @type {number} */ r) => ({ i, r, by: 1, text: `${i}` });
  history.add({ ...state, t: 1, last: 4, log: [entry(2, 1), entry(3, 1), entry(4, 1)] });
  history.add({ ...state, t: 2, last: 3, log: [entry(3, 2)] });
  const rounds = (/** @type {number} */ t) => history.faces(t)[0]?.log.map(({ i, r }) => [i, r]);
  assert.deepEqual(rounds(1), [[2, 1], [3, 1], [4, 1]]);
  assert.deepEqual(rounds(2), [[2, 1], [3, 2]]);
  history.add({ t: 3, kind: "crash", node: 1 });
  assert.deepEqual(history.faces(3)[0]?.role, "down");
});

test("a link says everything that is needed to repeat a run", () => {
  const show = { ...DEFAULTS, protocol: /** @type {const} */ ("zab"), seed: 42, weather: "storm", at: 1_234_500 };
  show.acts = parseActs(["1500.5 put leader a&b=c#1 +2", "1700 crash 3"]);
  const { tour, story, flags: given, ...rest } = parse(format(show));
  assert.deepEqual(rest, show);
  assert.deepEqual([tour, story, given], [undefined, undefined, undefined]);
  assert.equal(parse("").tour, 1, "a first visit begins with the tour");
  assert.equal(parse("#story=figure-8").story, "figure-8");
});

test("a link opens any run of quorate-lab sim", () => {
  const show = parse(`#${encodeURI("flags=cargo lab sim --seed 290 --nodes 3 --plant forget-vote-on-restart --set load.clients=2,skew=0")}`);
  assert.equal(show.flags, "--seed 290 --nodes 3 --plant forget-vote-on-restart --set load.clients=2,skew=0");
  const run = new Run(make, show.flags ?? "", show.acts);
  run.reach(500_000);
  assert.equal(run.history.nodes.length, 3);
  assert.equal(run.history.protocol, "raft");
  assert.equal(parse(format(show)).flags, show.flags);
});
