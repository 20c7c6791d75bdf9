// Trace files of `quorate-lab sim` (docs/develop/trace.md). A file names the command that repeats its run, so the page runs it again: every view
// works, and the visitor can act in it. Another release may behave differently, so the beginning of both is compared.

/** @import { TraceEvent, World } from "./engine.js" */

const COMPARED_BYTES = 2 << 20;
const END_BYTES = 1 << 20;
const BEFORE_US = 100_000;

/** Kinds of events that occur only in the file or only in the page's run. */
const OWN = new Set(["header", "state", "timer", "mend", "violation", "end"]);

/**
 * The event in a line; nothing if the line is cut off, as the last one is of a run that was stopped.
 * @param {string} line
 * @returns {TraceEvent | undefined}
 */
function parse(line) {
  try {
    return JSON.parse(line);
  } catch {
    return undefined;
  }
}

/**
 * The flags of the run; the moment before its violation, if it has one; and whether the file says what the page will show.
 * @param {() => Pick<World, "ask">} make
 * @param {Blob} file
 * @returns {Promise<{ flags: string, at: number | undefined, isSame: boolean }>}
 */
export async function read(make, file) {
  const lines = (await file.slice(0, COMPARED_BYTES).text()).split("\n");
  const [header, ...recorded] = lines.map(parse).filter((event) => event !== undefined);
  const flags = header?.command?.replace(/^.*\bsim\s+/, "");
  if (header?.kind !== "header" || !flags) throw new TypeError("the first line is not the header of a trace");
  const tail = (await file.slice(-END_BYTES).text()).trimEnd();
  const end = parse(tail.slice(tail.lastIndexOf("\n") + 1));
  const told = recorded.filter(({ kind }) => !OWN.has(kind)).map((event) => JSON.stringify(event));
  const world = make();
  world.ask(`new ${flags}`);
  const shown = world.ask(`run ${recorded.at(-1)?.t ?? 0}`).filter(({ kind }) => !OWN.has(kind));
  const isSame = told.every((event, at) => event === JSON.stringify(shown[at]));
  const at = end?.kind === "end" && end.property ? Math.max(0, end.t - BEFORE_US) : undefined;
  return { flags, at, isSame };
}
