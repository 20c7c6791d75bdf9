// The parts of the console that need no browser: bytes, ranges, addresses, the tree of keys, rates, findings.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Api, Failure } from "../console/api.js";
import * as bytes from "../console/bytes.js";
import { Metrics } from "../console/metrics.js";
import { Cluster } from "../console/models/cluster.js";
import { rates, syncTimes } from "../console/models/history.js";
import { Objects } from "../console/s3/models/objects.js";
import { Session } from "../console/models/session.js";
import { Level } from "../console/etcd/models/tree.js";
import { linksTable } from "../console/operations/links.js";
import { en as operations } from "../console/operations/text.js";
import { EVERYTHING, covers, intersect, merge, withPrefix } from "../console/ranges.js";
import { keyHash, parseHash } from "../console/route.js";
import { en as s3, zh as s3Chinese } from "../console/s3/text.js";
import { formatQuota, formatUsage, parseQuota } from "../console/sizes.js";
import { en } from "../console/text/en.js";
import { erasureSummary, repairsView } from "../console/s3/views/repairs.js";
import { findings } from "../console/views/verdict.js";

const { fromText, spell } = bytes;

const ALL_BYTES = Uint8Array.from({ length: 256 }, (_, at) => at);

/** @param {string} from @param {string | null} to */
const range = (from, to) => ({ from: fromText(from), to: to === null ? null : fromText(to) });

/** A store with these keys, which answers as the API does, and counts the requests. */
class Store {
  /** @param {string[]} keys */
  constructor(keys) {
    this.requests = 0;
    /** @type {Uint8Array[]} */
    this.keys = [];
    this.api = /** @type {import("../console/api.js").Api} */ (/** @type {unknown} */ (this));
    this.fill(keys);
  }

  /** @param {string[]} keys */
  fill(keys) {
    this.keys = keys.map(fromText).toSorted(bytes.compare);
  }

  /**
   * @param {string} path
   * @param {any} request
   */
  async call(path, request) {
    this.requests += 1;
    if (path === "kv/range") return this.#range(request);
    const responses = request.success.map((/** @type {any} */ one) => ({ response_range: this.#range(one.request_range) }));
    return { responses };
  }

  /** @param {any} request */
  #range({ key, range_end: end, limit, count_only: isCount }) {
    const [from, to] = [bytes.fromBase64(key), bytes.fromBase64(end)];
    const isOpen = to.length === 1 && to[0] === 0;
    const found = this.keys.filter((one) => covers([{ from, to: isOpen ? null : to }], one));
    const kvs = found.slice(0, isCount ? 0 : limit).map((one) => ({ key: bytes.toBase64(one) }));
    return { kvs, more: found.length > limit, count: String(found.length) };
  }
}

/**
 * @param {Store} store
 * @param {string} prefix
 * @param {import("../console/ranges.js").Range[]} readable
 */
async function pages(store, prefix, readable) {
  const level = new Level(fromText(prefix), readable);
  const lengths = [];
  while (level.hasMore) {
    await level.load(store.api, () => {});
    lengths.push(level.entries.length);
  }
  return { level, entries: list(level), lengths };
}

/** @param {Level} level */
function list(level) {
  return level.entries.map(({ path, isFolder, count }) => (isFolder ? `${spell(path)} ${count}` : spell(path)));
}

test("bytes keep what they are in every form", () => {
  assert.deepEqual(bytes.fromBase64(bytes.toBase64(ALL_BYTES)), ALL_BYTES);
  assert.deepEqual(bytes.fromHex(bytes.toHex(ALL_BYTES)), ALL_BYTES);
  assert.deepEqual(parseHash(keyHash(ALL_BYTES)), { view: "keys", key: ALL_BYTES });
  assert.deepEqual(parseHash(keyHash(fromText("/a//b%41 键"))).key, fromText("/a//b%41 键"));
  for (const wrong of ["0", "0g", "00 f"]) assert.equal(bytes.fromHex(wrong), null, wrong);
});

test("only what people can read is shown as text", () => {
  for (const text of ["", "a\tb\n", "键", "👩‍🚀", "می‌خواهم"]) assert.equal(spell(fromText(text)), text);
  assert.equal(spell(fromText("a\0")), "a\\x00");
  // It would turn the order of what follows.
  assert.equal(spell(fromText("a\u202eb")), "a\\xe2\\x80\\xaeb");
  assert.equal(spell(Uint8Array.of(0xff, 0x41)), "\\xffA");
});

test("truncating cuts no character in two, and takes at most three bytes more from what is no text", () => {
  const text = bytes.fromText("a😀é");
  const cuts = [0, 1, 4, 5, 6, 7, 8].map((length) => bytes.toText(bytes.truncate(text, length)));
  assert.deepEqual(cuts, ["", "a", "a", "a😀", "a😀", "a😀é", "a😀é"]);
  assert.equal(bytes.truncate(new Uint8Array(20).fill(0x80), 10).length, 7);
});

test("prefixes end before the next key", () => {
  assert.deepEqual(bytes.prefixEnd(Uint8Array.of(1, 255)), Uint8Array.of(2));
  assert.equal(bytes.prefixEnd(Uint8Array.of(255)), null);
  assert.deepEqual(withPrefix(new Uint8Array()), EVERYTHING);
});

test("ranges of several roles count together", () => {
  const merged = merge([range("c", "e"), range("a", "c"), range("x", null), range("y", "z")]);
  assert.deepEqual(merge([range("kafka/group/g", "acl:literal")]), []);
  assert.deepEqual(merged, [range("a", "e"), range("x", null)]);
  assert.deepEqual(intersect(merged, range("b", "y")), [range("b", "e"), range("x", "y")]);
  assert.deepEqual([covers(merged, fromText("d")), covers(merged, fromText("e"))], [true, false]);
});

test("a level has keys and folders, page by page, without reading what is inside", async () => {
  const full = Array.from({ length: 5000 }, (_, at) => `full/${at}`);
  const flat = Array.from({ length: 250 }, (_, at) => `key-${String(at).padStart(3, "0")}`);
  const store = new Store([...full, ...flat, "/top/a", "full", "z/y/x"]);
  const { entries, lengths } = await pages(store, "", [EVERYTHING]);
  assert.deepEqual(entries.slice(0, 4), ["/top/ 1", "full", "full/ 5000", "key-000"]);
  assert.deepEqual([entries.length, entries.at(-1)], [254, "z/ 1"]);
  assert.equal(new Set(entries).size, entries.length);
  assert(lengths.length >= 2 && (lengths[0] ?? 0) < 200, String(lengths));
  assert(store.requests < 12, `${store.requests} requests`);
});

test("a user sees the part of the tree that is theirs", async () => {
  const store = new Store(["a/1", "a/2", "b", "c/1", "c/2", "c/3"]);
  const { entries } = await pages(store, "", [range("a/2", "a/3"), range("c/", "c/3")]);
  assert.deepEqual(entries, ["a/ 1", "c/ 2"]);
  assert.deepEqual((await pages(store, "c/", [range("c/", "c/3")])).entries, ["c/1", "c/2"]);
});

test("what was created or deleted since is seen without reading what is inside", async () => {
  const full = Array.from({ length: 5000 }, (_, at) => `full/${at}`);
  const store = new Store([...full, "a", "b/1", "c/1", "c/2"]);
  const { level } = await pages(store, "", [EVERYTHING]);
  const inner = level.entries.find(({ path }) => spell(path) === "c/");
  assert(inner);
  inner.inner = new Level(inner.path, [EVERYTHING]);
  // Another folder has come, with more than an answer holds.
  store.fill([...full, ...full.map((key) => `big/${key}`), "a2", "c/2", "c/3", "c/4", "z"]);
  store.requests = 0;
  assert.equal(await level.refresh(store.api), false);
  assert.equal(await level.refresh(store.api), true);
  assert.deepEqual(list(level), ["a2", "big/ 5000", "c/ 3", "full/ 5000", "z"]);
  assert.equal(level.entries[2]?.inner, inner.inner);
  assert.equal(store.requests, 2);
});

test("a folder opens that is clicked after its level was read again and before that is drawn", async () => {
  const store = new Store(["a/1", "b/1"]);
  const { level } = await pages(store, "", [EVERYTHING]);
  const [drawn] = level.entries;
  assert(drawn);
  await level.refresh(store.api);
  drawn.inner = new Level(drawn.path, [EVERYTHING]);
  assert.equal(level.entries[0]?.inner, drawn.inner);
});

test("read again, a level is the same as when it is read from the beginning", async () => {
  let seed = 7;
  const random = (/** @type {number} */ below) => {
    seed = (seed * 48271) % 2147483647;
    return seed % below;
  };
  const name = () => Array.from({ length: 1 + random(3) }, () => "ab/-"[random(4)]).join("");
  const some = () => [...new Set(Array.from({ length: random(30) }, name))];
  const rights = [[EVERYTHING], [range("a", "a/b"), range("a/c", "b-"), range("b/", null)]];
  for (let round = 0; round < 500; round += 1) {
    const [readable = [], prefix = ""] = [rights[round % 2], ["", "a", "a/"][round % 3]];
    const store = new Store(some());
    const { level } = await pages(store, prefix, readable);
    store.fill(some());
    assert.equal(await level.refresh(store.api), true);
    assert.deepEqual(list(level), (await pages(store, prefix, readable)).entries, `round ${round}`);
  }
});

test("metrics are summed, and counters become rates", () => {
  const metrics = new Metrics('# HELP a b\na{x="1"} 2\na{x="2"} 3\na_bucket{le="1"} 9\nb 1.5e3\n');
  assert.deepEqual([metrics.sum("a"), metrics.sum("a", "b"), metrics.by("a", "x").get("2")], [5, 1505, 3]);
  const series = new Map([["syncs_total", [10, 30, 30]], ["sync_us_total", [0, 60_000, 60_000]]]);
  const history = { ages: [4000, 2000, 0], series };
  assert.deepEqual(rates(history, "syncs_total"), [{ age: 2000, value: 10 }, { age: 0, value: 0 }]);
  assert.deepEqual(syncTimes(history).map(({ value }) => value), [3, 3]);
});

test("a login is complete only once the user's rights are known", async () => {
  /** @type {Record<string, object>} */
  const answers = {
    "auth/authenticate": { token: "token" },
    "auth/status": { enabled: true },
    "auth/user/get": { roles: ["root"] },
  };
  // The page can be drawn during any request, and then builds the tree of keys from the rights of that moment.
  /** @type {boolean[]} */
  const neededLogin = [];
  const call = async (/** @type {string} */ path) => {
    await Promise.resolve();
    neededLogin.push(session.needsLogin);
    if (path === "maintenance/status") throw new Failure("etcdserver: user name is empty", 3);
    return answers[path];
  };
  const session = new Session(/** @type {any} */ ({ token: "", call }), () => {});
  await session.start();
  session.logout();
  await session.login("root", "secret");
  assert.deepEqual(neededLogin, [false, true, true, true]);
  assert.deepEqual([session.needsLogin, session.user, session.readable], [false, "root", [EVERYTHING]]);
});

/** A cluster of which this is known. @param {object} known */
function clusterWith(known) {
  const cluster = new Cluster(new Session(new Api(), () => {}), () => {});
  Object.assign(cluster.known, known);
  return cluster;
}

/** The texts of a view, each with the class of its element. @param {import("../console/dom.js").Child} child @returns {string[]} */
function texts(child, style = "") {
  if (Array.isArray(child)) return child.flatMap((one) => texts(one, style));
  if (!child) return [];
  return typeof child === "object" ? texts(child.children, String(child.props.class ?? "")) : [`${style}: ${child}`];
}

/** The red lines for these groups. @param {string[]} groups kind, name and state @param {string[]} alarms */
function redLines(groups, alarms = []) {
  const parsed = groups.map((group) => group.split(" ")).map(([kind, name, state]) => ({ kind, name, state, current: [], absent: [] }));
  const { known } = clusterWith({ assessment: { groups: parsed, tolerance: -1 }, activity: new Map([["1", { alarms }]]) });
  return findings(en, known).filter(({ tone }) => tone === "alarm").map(({ text }) => text.split(". ")[0]);
}

test("the red lines begin with what stops the most", () => {
  const groups = ["keyspace shop NO_COPY", "bucket .keys NO_QUORUM", "keyspace default NO_LEADER", "bucket b UNKNOWN"];
  const expected = ["Unavailable: keyspace default", "Unavailable: the access keys of S3", "Unavailable: keyspace shop"];
  assert.deepEqual(redLines(groups).slice(0, 3), expected);
  const others = ["keyspace a NO_LEADER", "keyspace b NO_QUORUM", "keyspace c NO_COPY"];
  assert.deepEqual(redLines(others).slice(0, 3), ["c", "b", "a"].map((name) => `Unavailable: keyspace ${name}`));
});

test("shards are counted, and said to hold topics", () => {
  const groups = ["shard 3 NO_QUORUM", "shard .catalog NO_QUORUM", "shard 7 NO_QUORUM", "volume 1 NO_QUORUM"];
  assert.equal(redLines(groups)[0], "Unavailable: the catalog of topics, 2 shards of topics, 1 volume of objects");
});

test("an alarm stands above the advice", () => {
  assert.deepEqual(redLines(["keyspace shop NO_QUORUM"], ["NOSPACE"]), [
    "Unavailable: keyspace shop",
    "The default keyspace refuses writes because of an alarm: NOSPACE",
    "Start the members that are down",
  ]);
});

test("faults of running members are named, and bring no advice to recover", () => {
  const members = [{ id: "1", name: "a", disks: [] }, { id: "2", name: "b", disks: [] }];
  const group = { kind: "bucket", name: "x", state: "NO_QUORUM", current: ["1"], absent: ["2"] };
  const said = (/** @type {object} */ known) =>
    findings(en, clusterWith({ members, assessment: { groups: [group] }, ...known }).known).map(({ text }) => text).join(" ");
  assert.match(said({}), /quorate recover/u);
  const refusals = [{ cause: "no-master-key", members: ["2"], failure: true }];
  for (const [expected, known] of Object.entries({
    "only its view": { isMinority: true },
    "do not reach each other: a, b": { links: [["1", "2"]] },
    "b has dropped out: a disk hangs": { members: [{ ...members[1], dropout: "disk-stalled" }] },
    "a master key is missing (b): bucket x": { assessment: { groups: [{ ...group, state: "HEALTHY", refusals }] } },
  })) {
    assert(said(known).includes(expected), said(known));
    assert.doesNotMatch(said(known), /quorate recover|Everything is served/u);
  }
});

test("repairs tell a member of an older release from one that does not answer", () => {
  const members = [{ id: "1", name: "a", older_release: true }, { id: "2", name: "b" }];
  const shown = texts(repairsView({ ...en, ...s3 }, clusterWith({ files: { volumes: 64, members } })));
  assert.deepEqual(shown.filter((text) => /^(badge|warn)/u.test(text)), [
    "warn: 1 member not answering, 1 member of an older release",
    "badge warn: older release",
    "badge down: no answer",
  ]);
});

test("repairs mention blocks that take far more than their size", () => {
  const member = (/** @type {number} */ used) => ({ id: String(used), report: { bytes: 1e8 }, health: { counted: true, used_bytes: used } });
  const shown = texts(repairsView({ ...en, ...s3 }, clusterWith({ files: { volumes: 64, members: [member(2e8), member(1e9)] } })));
  assert.deepEqual(shown.filter((text) => /^(badge|warn)/u.test(text)).toSorted(), ["badge up: ok", "warn: takes 1 GB on the disk"]);
});

/** The texts of the card of erasure coding, and of its summary. @param {object | undefined} erasure */
function erasureTexts(erasure, words = s3) {
  const files = { volumes: 64, members: ["1", "2", "3"].map((id) => ({ id })), erasure };
  const all = texts(repairsView({ ...en, ...words }, clusterWith({ files })));
  const start = all.indexOf(`: ${words.erasure.title}`);
  const summary = texts(erasureSummary({ ...en, ...words }, files));
  return { card: start < 0 ? [] : all.slice(start + 1), summary };
}

test("erasure coding is shown once it has been set, with figures while data has a code", () => {
  assert.deepEqual(erasureTexts(undefined), { card: [], summary: [] });
  assert.deepEqual(erasureTexts({ rate_bytes: "50000000" }), { card: [": Code", ": off"], summary: [] });
  const erasure = { code: "4+2", coded_bytes: "5000000", rate_bytes: "50000000", members: [{}, {}, {}] };
  const { card, summary } = erasureTexts(erasure);
  assert.equal(card.slice(0, -1).join(""),
    ": Code: 4+2: Coded: 5 MB: Waiting: 0 B: Degraded: 0 B: Limit for each member: 50 MB/s");
  assert.deepEqual(summary, ["soft: Erasure code 4+2"]);
  const back = erasureTexts({ earlier_codes: ["4+2", "3+2"], degraded_bytes: "2000", members: [{}, {}] });
  assert.deepEqual(back.card.filter((text) => /^warn|conversion/u.test(text)), [
    "warn: 2 kB",
    "warn: These figures lack 1 member that did not answer.",
    ": The conversion from 4+2 and 3+2 has not ended yet.",
  ]);
  assert.deepEqual(back.summary, ["warn: Erasure code off, 2 kB degraded"]);
});

test("a conversion that is held up says why, as text, and a misfit hides the members' obstacles", () => {
  const obstacle = "<b>c</b> is down";
  const members = [{ name: "b", obstacle }, { name: "a", obstacle }, { name: "d" }];
  const problems = (/** @type {object} */ erasure, words = s3) =>
    erasureTexts({ code: "4+2", ...erasure }, words).card.filter((text) => text.startsWith("problem"));
  assert.deepEqual(problems({ members }), [`problem: The conversion is held up: ${obstacle} (at a, b).`]);
  assert.deepEqual(problems({ members }, s3Chinese), [`problem: 转换受阻：${obstacle}（成员 a, b）。`]);
  assert.deepEqual(problems({ members, misfit: "few" }), ["problem: The conversion is held up: few."]);
  assert.equal(problems({ members: [..."abcdefg"].map((name) => ({ name, obstacle: name })) }).length, 5);
  const { summary } = erasureTexts({ code: "4+2", members });
  assert.deepEqual(summary, ["warn: Erasure code 4+2, conversion held up"]);
});

test("a deep scrub is advised after a mismatch, until one has replaced a fragment", () => {
  const isAdvised = (/** @type {object[]} */ ...members) =>
    erasureTexts({ code: "4+2", members }).card.includes(": quorate files scrub --deep");
  assert(!isAdvised({}, { mismatches: "0" }));
  assert(isAdvised({}, { mismatches: "2" }));
  assert(!isAdvised({ replaced: "1" }, { mismatches: "2" }));
});

test("deleting the only object of the last page turns back", async () => {
  const keys = new Set(["a", "b"]);
  const api = new Api();
  api.change = async (_, request) => keys.delete(Reflect.get(request, "key"));
  api.call = async (_, request = {}) => ({ objects: [...keys].filter((key) => key > Reflect.get(request, "after")).map((key) => ({ key })) });
  const objects = new Objects(api, () => {});
  objects.turn({ after: "a" });
  await objects.delete("", { key: "b", size: 0, modified: 0, etag: "" });
  assert.deepEqual(objects.turned, []);
});

test("quotas are read and shown in the units of the command line", () => {
  const typed = ["64MB", "64Mi", " 2 gib", "1536MB", "1000B", "0"];
  assert.deepEqual(typed.map((text) => formatQuota(parseQuota(en, text))), ["64MB", "64MB", "2GB", "1536MB", "1000B", "0B"]);
  for (const wrong of ["", "64", "1G", "1.5GB", "-1MB", "16777216TB"]) assert.throws(() => parseQuota(en, wrong), /not a size/u);
  assert.equal(formatUsage(1536, 2 ** 30), "1.5KB / 1GB");
});

test("a link is shown as connected only if both of its members report", () => {
  const members = ["a", "b", "c", "d"].map((id) => ({ id, name: id, state: id === "d" ? "DOWN" : "UP" }));
  const { known } = clusterWith({ assessment: {}, members, links: [["b", "a"]] });
  const badges = texts(linksTable({ ...en, ...operations }, known)).filter((text) => text.startsWith("badge"));
  assert.deepEqual(badges.slice(0, 4), ["badge down: broken", "badge up: connected", "badge: unknown", "badge down: broken"]);
});
