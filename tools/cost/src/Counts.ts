/**
 * Turns a measurement of `pnpm cost` into counts per operation. The measurement is a `Window` of
 * `Measure.ts`, which tells how often each JavaScript function was called during a known number of
 * operations.
 *
 * A _counter_ is a kind of work, such as starting a fiber. Nothing is instrumented for it: it is the number
 * of calls of those functions in Node or Effect that do this work.
 */
import type { Window } from "./Measure.ts"

/**
 * The counts of one case per operation, by the name of a counter or of a file. A file without calls is
 * absent.
 */
export type Counts = ReadonlyMap<string, number>

/** Matches the functions that have one of these names, in the files whose name starts with `filePrefix`. */
const functionsIn =
  (filePrefix: string, ...names: ReadonlyArray<string>) =>
  (file: string, name: string) =>
    file.startsWith(filePrefix) && names.includes(name)

/** For each counter, the test of whether a function's calls count towards it. */
const callCounters = {
  /** The calls of all functions. */
  calls: () => true,
  /** The steps of Effect's run loop, which asks before a step whether the fiber should yield. */
  steps: functionsIn("effect/", "shouldYield"),
  /** The fibers that are created. */
  fibers: functionsIn("effect/", "FiberImpl"),
  /** How often a fiber is suspended, or forked to start later. Effect saves its async context each time. */
  waits: functionsIn("effect/", "captureAsyncContext"),
  /** The reads of Effect's monotonic clock. */
  clock: functionsIn("effect/", "monotonicTimeNanosUnsafe"),
  /** The tasks that are scheduled with `setImmediate`. */
  tasks: functionsIn("node:internal/timers", "Immediate"),
  /** The writes to sockets. */
  writes: functionsIn("node:internal/stream_base_commons", "writeGeneric", "writevGeneric"),
  fsyncs: functionsIn("node:fs", "fdatasync", "fdatasyncSync", "fsync", "fsyncSync")
}

/**
 * The names of all counters, in the order of the output. Only `copies` does not count calls; see
 * `countCopies`.
 */
export const counters: ReadonlyArray<string> = [...Object.keys(callCounters), "copies"]

const rootUrl = new URL("../../../", import.meta.url).href

/**
 * Turns a module's URL into a name that is the same on every host: "effect/dist/Queue.js" for a dependency, a
 * path from the repository's root for our own code, or "node:fs". Code that has no URL is "(eval)".
 */
export const toFileName = (url: string): string => {
  const path = url.startsWith(rootUrl) ? url.slice(rootUrl.length) : url
  return path.replace(/.*node_modules\//, "") || "(eval)"
}

export const isProjectFile = (file: string): boolean => /^(packages|apps|tools)\//.test(file)

/** Rounds to four significant digits, which is exact enough for the baseline's tolerance of 3 %. */
export const round = (count: number): number => Number(count.toPrecision(4))

/** Adds up the calls for each counter and each file, and divides them by the number of operations. */
export const fromWindow = ({ functions, operations, ownTasks }: Window): Counts => {
  const totals = new Map(Object.keys(callCounters).map((counter) => [counter, 0]))
  const add = (name: string, calls: number) => totals.set(name, (totals.get(name) ?? 0) + calls)
  for (const { calls, name, url } of functions) {
    const file = toFileName(url)
    add(file, calls)
    for (const [counter, matches] of Object.entries(callCounters))
      if (matches(file, name)) add(counter, calls)
  }
  // The tool itself calls `setImmediate` to let the nodes settle, which is not their work.
  add("tasks", -ownTasks)
  return new Map(Array.from(totals, ([name, total]) => [name, round(total / operations)]))
}

/**
 * Returns `copies`, the only count of a case with large values. It is the bytes of new buffers for each byte
 * that was written, summed over the client and all nodes.
 */
export const countCopies = ({ bufferBytes, operations }: Window, valueBytes: number): Counts =>
  new Map([["copies", round(bufferBytes / operations / valueBytes)]])

/** Picks the files from the keys of `Counts`, sorted and without duplicates. */
export const listFiles = (names: Iterable<string>): ReadonlyArray<string> =>
  [...new Set(names)].filter((name) => !counters.includes(name)).sort()
