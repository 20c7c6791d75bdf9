// What each step of a tour claims happens in its run. Needs Node.js only.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";

import { parseActs } from "../lab/acts.js";
import { format, parse } from "../lab/link.js";
import { Player } from "../lab/player.js";
import { CONSENSUS, PROTOCOLS, flags } from "../lab/settings.js";
import { matches, times } from "../lab/stories/story.js";
import { LANGUAGES, tell } from "../lab/text/words.js";
import { loadTour } from "../lab/tours/tour.js";
import { costs } from "../lab/views/counters.js";
import { make, play } from "./module.mjs";

/** @import { History } from "../lab/history.js" */
/** @import { Step } from "../lab/tours/tour.js" */

/** @param {Step} step */
const historyOf = ({ plot, plays }, protocol = plot.settings.protocol) =>
  play({ ...plot.settings, protocol }, plot.acts, plays[1] * 1000).history;

/** @type {(tour: string, step: number) => Promise<Step>} */
const stepOf = async (tour, step) => (await loadTour(tour))[step - 1] ?? assert.fail(`${tour} has no step ${step}`);

/**
 * The nodes at the end. Consensus: role and writes, with `?` unless committed. Commit: state and money. Chord:
 * `node:keys`, in the order of the ring.
 * @param {History} history
 */
function describe(history) {
  const faces = history.faces(Infinity);
  if (history.world === "sites") return faces.map(({ role, state }) => `${role} $${state.balance}`.replace("follower ", ""));
  if (history.world === "ring") {
    const members = faces.filter(({ up }) => up).sort((a, b) => (String(a.state.id) < String(b.state.id) ? -1 : 1));
    return members.map(({ id, state }) => `${id}:${state.keys}`);
  }
  return faces.map(({ role, log, commit }) =>
    [role, ...log.filter(({ text }) => text.startsWith("Put")).map(({ i, text }) => text.slice(4) + (i > commit ? "?" : ""))].join(" "));
}

/**
 * @param {Step} step
 * @param {History} history
 */
function check({ plays: [from], happens = [], never = [], ends }, history) {
  const { protocol, flights, violation } = history;
  const beats = flights.filter(({ purpose }) => purpose === "beat").map(({ t, from: node, to, name }) => ({ t, kind: "send", node, name, all: [to] }));
  const events = [...history.events, ...beats].filter(({ t }) => t >= from * 1000).sort((a, b) => a.t - b.t).map((one) => ({ ...one, protocol }));
  const expected = happens.filter((moment) => (moment.protocol ?? protocol) === protocol);
  assert.ok(ends || expected.length > 0, "the step claims nothing");
  times(expected, events).forEach((t, at) => assert.ok(t, `${JSON.stringify(expected[at])} does not happen`));
  for (const moment of never) assert.equal(events.find((event) => matches(moment, event)), undefined);
  if (ends) assert.equal(describe(history).join(" | "), ends);
  assert.equal(violation?.property, happens.find(({ kind }) => kind === "violation")?.property);
}

for (const tour of [...Object.keys(PROTOCOLS), "all"]) {
  for (const [at, step] of (await loadTour(tour)).entries()) {
    test(`${tour}, step ${at + 1}: ${step.en[0]}`, () => {
      for (const protocol of tour === "all" ? CONSENSUS : [undefined]) check(step, historyOf(step, protocol));
      for (const [, text] of [step.en, step.zh]) assert.match(text, /^[^*]*(\*[^*]+\*[^*]*)+$/, "terms are marked in pairs");
    });
  }
}

test("the recording of the first step is what the module gives", async () => {
  const { settings, acts } = (await stepOf("raft", 1)).plot;
  const world = make();
  // The only node is down at the end, so the recording also holds for a visitor who lets time run on.
  const requests = [`new ${flags(settings)}`, ...parseActs(acts).flatMap(({ t, what }) => [`run ${t}`, `do ${what}`]), "run 60000000"];
  const lines = requests.flatMap((request) => world.ask(request))
    .map((event) => `  ${JSON.stringify({ ...event, t: event.t ?? 0, command: undefined, swarm: undefined })},`);
  const text = [
    "// The events of the first step of Raft's tour. Written by `UPDATE_GOLDENFILES=1 node --test web/tests/tours.test.mjs`.", "",
    '/** @type {(import("../engine.js").TraceEvent & Record<string, unknown>)[]} */', "export const OPENING = [", ...lines, "];", "",
  ].join("\n");
  const file = new URL("../lab/tours/opening.js", import.meta.url);
  if (process.env.UPDATE_GOLDENFILES) writeFileSync(file, text);
  assert.equal(readFileSync(file, "utf8"), text);
});

test("two-phase commit: bank 2 cannot tell the run that commits from the run that aborts", async () => {
  const seen = async (/** @type {number} */ step) => historyOf(await stepOf("two-phase", step)).flights
    .filter(({ from, to }) => from === 2 || to === 2).map(({ t, name }) => [t, name]);
  assert.deepEqual(await seen(5), await seen(8));
});

test("a transfer takes four messages in two phases, and six in three", async () => {
  assert.equal(costs(historyOf(await stepOf("two-phase", 3)), 0, 1e6).messages, 4);
  assert.equal(costs(historyOf(await stepOf("three-phase", 3)), 0, 1e6).messages, 6);
});

test("the Raft votes within a bank are not told as votes on a transfer", async () => {
  const { events } = historyOf(await stepOf("two-phase", 10));
  assert.deepEqual(events.filter(({ name }) => name === "Vote").map(({ node }) => node), [2]);
});

test("chord: the fingers are those of the text, and keys that are handed over are counted", async () => {
  assert.deepEqual(historyOf(await stepOf("chord", 3)).faces(Infinity)[0]?.state.fingers, [3, 7, 8, 4]);
  const event = historyOf(await stepOf("chord", 6)).events.findLast(({ name }) => name === "Keys");
  assert.ok(event);
  for (const words of Object.values(LANGUAGES)) assert.match(tell(words, event), /9 (keys|个键)/);
});

test("links name a tour and a step, and numbered links lead into the tour of Raft", async () => {
  assert.equal(format(parse("#tour=zab&step=3")), "#tour=zab&step=3");
  assert.equal(format(parse("#tour=../app&step=-1")), "#tour=raft&step=1");
  const steps = await Promise.all([1, 2, 3, 4].map((number) => stepOf("raft", parse(`#tour=${number}`).tour ?? 0)));
  assert.deepEqual(steps.map(({ en }) => en[0]), ["One machine is not enough", "A write needs two of three", "The leader crashes", "Why a majority"]);
});

test("time stops while the last transfer is in the diagram, and an act starts it again", () => {
  const run = play({ protocol: "two-phase", nodes: 3, seed: 1 }, ["500 transfer 1 2 30"], 0);
  const player = new Player([run]);
  player.isPlaying = true;
  for (const balance of [70, 40]) {
    for (let frame = 0; frame < 10_000 && player.isPlaying; frame++) player.tick(16);
    assert.ok(player.isResting && player.t - player.span < (run.acts.at(-1)?.t ?? 0));
    assert.equal(run.history.faces(player.t)[0]?.state.balance, balance);
    player.act(["transfer 1 2 30"]);
  }
});
