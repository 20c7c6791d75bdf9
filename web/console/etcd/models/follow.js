// Changes as they happen.

import { Failure } from "../../api.js";
import { fromBase64 } from "../../bytes.js";
import { toRequest } from "../../ranges.js";

/** Milliseconds before a stream that has broken is opened again. */
const PAUSE = 1000;

/**
 * A change of a key. Of a deletion there is no value.
 *
 * @typedef {{
 *   isPut: boolean, key: Uint8Array, value: Uint8Array, revision: number, version: number, lease: string,
 * }} Change
 */

/**
 * Every change of these keys from a revision on, once, and in order within each range. A stream that breaks is continued. An answer without
 * changes says that the stream is open.
 *
 * @param {import('../../api.js').Api} api
 * @param {import('../../ranges.js').Range[]} ranges
 * @param {number} start the first revision; 0 for what is new
 * @param {AbortSignal} signal ends it
 * @returns {AsyncGenerator<{ changes: Change[], compacted: number }>} `compacted`: the changes up to there are gone
 */
export async function* follow(api, ranges, start, signal) {
  // Browsers have few connections, so one stream has the watchers of all ranges.
  const watchers = ranges.map((range) => ({ range, next: start }));
  while (!signal.aborted && watchers.length > 0) {
    const requests = watchers.map(({ range, next }) => ({ create_request: { ...toRequest(range), start_revision: next } }));
    let pause = PAUSE;
    try {
      for await (const answer of api.stream("watch", requests, signal)) {
        const { header = {}, watch_id: id = 0, events = [], canceled, cancel_reason: reason, compact_revision: compacted } = answer;
        const watcher = watchers[Number(id)];
        if (!watcher || (canceled && !compacted)) throw new Failure(reason ?? "", 2);
        if (compacted) {
          watcher.next = Number(compacted);
          yield { changes: [], compacted: watcher.next };
          pause = 0;
          break;
        }
        const changes = events.map(toChange);
        const newest = changes.at(-1)?.revision ?? (watcher.next === 0 ? Number(header.revision ?? 0) : 0);
        watcher.next = Math.max(watcher.next, newest + 1);
        yield { changes, compacted: 0 };
      }
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof Failure) || !error.isUnanswered) throw error;
    }
    await new Promise((done) => setTimeout(done, pause));
  }
}

/**
 * @param {import('../../api.js').Answer} event
 * @returns {Change}
 */
function toChange({ type, kv }) {
  return {
    isPut: type !== "DELETE",
    key: fromBase64(kv.key),
    value: fromBase64(kv.value),
    revision: Number(kv.mod_revision ?? 0),
    version: Number(kv.version ?? 0),
    lease: kv.lease ?? "0",
  };
}
