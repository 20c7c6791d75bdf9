// The simulator as WebAssembly: a request as text goes in, lines of a trace come out. `proof/web/src/lib.rs` lists the
// requests, `docs/develop/trace.md` the events. Each world is an instance of its own, so a panic ends one world only.

/**
 * An entry of a log: index, round, the node that created it, and what it holds.
 * @typedef {{ i: number, r: number, by: number, text: string }} Entry
 */

/**
 * A line of a trace. Which fields it has depends on `kind`.
 * @typedef {object} TraceEvent
 * @property {number} t microseconds since the start of the world
 * @property {string} kind
 * @property {number} [node]
 * @property {number} [to]
 * @property {number} [from]
 * @property {number | string} [id] the number of a message; the place of a node of Chord on its ring, in 16 hexadecimal digits
 * @property {number[]} [arrives]
 * @property {string} [lost]
 * @property {Message} [message]
 * @property {Message} [request]
 * @property {Message} [reply]
 * @property {number} [client]
 * @property {string} [role]
 * @property {number} [round]
 * @property {number} [promised]
 * @property {number} [leader]
 * @property {number} [durable]
 * @property {number} [commit]
 * @property {number} [first]
 * @property {number} [last]
 * @property {Entry[]} [log]
 * @property {number} [site] the site of atomic commit to which a replica belongs
 * @property {number} [balance] the money in the site's account
 * @property {number} [applied]
 * @property {string[]} [in_doubt] the transactions whose decision the site does not know
 * @property {number} [waiting] how many transactions wait for locks
 * @property {string} [phase]
 * @property {number} [predecessor]
 * @property {number[]} [successors]
 * @property {number[]} [fingers]
 * @property {number} [keys]
 * @property {{ number: number, key: string, node?: number }} [found] the last look-up that ended
 * @property {number} [number]
 * @property {number} [due]
 * @property {number} [life]
 * @property {[number, number][]} [links]
 * @property {string} [property]
 * @property {string} [detail]
 * @property {string} [text]
 * @property {string} [protocol]
 * @property {string} [command]
 * @property {number} [nodes]
 */

/**
 * A message, a request or a reply: its name, and fields that depend on it.
 * @typedef {{ name: string, text: string, [field: string]: string | number | boolean }} Message
 */

/**
 * What the module exports.
 * @typedef {object} Exports
 * @property {WebAssembly.Memory} memory
 * @property {(length: number) => number} input
 * @property {() => number} answer
 * @property {() => number} output
 * @property {() => number} output_len
 */

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/**
 * Loads the module. The result makes worlds.
 * @param {string | URL} url
 * @param {(bytes: number) => void} [onProgress] hears how much has arrived, after decompression
 * @returns {Promise<() => World>}
 */
export async function load(url, onProgress) {
  const response = await fetch(url);
  if (!response.ok) throw new Error(`${url}: ${response.status} ${response.statusText}`);
  let bytes = 0;
  const counted = response.body?.pipeThrough(new TransformStream({
    transform(chunk, output) {
      bytes += chunk.length;
      onProgress?.(bytes);
      output.enqueue(chunk);
    },
  }));
  const module = await WebAssembly.compile(await new Response(counted).arrayBuffer());
  return () => new World(module);
}

export class World {
  /** @param {WebAssembly.Module} module */
  constructor(module) {
    /** @type {unknown} */
    const exports = new WebAssembly.Instance(module, {}).exports;
    this.exports = /** @type {Exports} */ (exports);
  }

  /**
   * Sends a request, such as `run 1200000`, and returns the events that result.
   * @param {string} request
   * @returns {TraceEvent[]}
   */
  ask(request) {
    const { memory, input, answer, output, output_len } = this.exports;
    const bytes = encoder.encode(request);
    // The call may grow the memory, which replaces its buffer. So it comes first.
    const at = input(bytes.length);
    new Uint8Array(memory.buffer, at, bytes.length).set(bytes);
    let panicked = false;
    try {
      answer();
    } catch {
      panicked = true;
    }
    const from = output();
    const text = decoder.decode(new Uint8Array(memory.buffer, from, output_len()));
    if (panicked) throw new Error(text);
    /** @type {TraceEvent[]} */
    const events = text.split("\n").filter(Boolean).map((line) => JSON.parse(line));
    const error = events.find((event) => event.kind === "error");
    if (error) throw new Error(error.text);
    return events;
  }
}
