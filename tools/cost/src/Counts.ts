/** Turns the calls of a window into counts per operation. */
import type { Window } from "./Measure.ts"

/**
 * The counts of one case per operation, by the name of a counter or of a file. A file without calls is
 * absent.
 */
export type Counts = ReadonlyMap<string, number>

const isIn =
  (prefix: string, ...names: ReadonlyArray<string>) =>
  (file: string, name: string) =>
    file.startsWith(prefix) && names.includes(name)

/** Each of these counters is the calls of some functions. */
const definitions = {
  calls: () => true,
  steps: isIn("effect/", "shouldYield"),
  fibers: isIn("effect/", "FiberImpl"),
  waits: isIn("effect/", "captureAsyncContext"),
  clock: isIn("effect/", "monotonicTimeNanosUnsafe"),
  tasks: isIn("node:internal/timers", "Immediate"),
  writes: isIn("node:internal/stream_base_commons", "writeGeneric", "writevGeneric"),
  fsyncs: isIn("node:fs", "fdatasync", "fdatasyncSync", "fsync", "fsyncSync")
}

export const counters: ReadonlyArray<string> = [...Object.keys(definitions), "copies"]

const rootUrl = new URL("../../../", import.meta.url).href

/**
 * A module's name on every machine: its path in its dependency or in the repository, or Node's name for it.
 */
export const toFileName = (url: string): string => {
  const path = url.startsWith(rootUrl) ? url.slice(rootUrl.length) : url
  return path.replace(/.*node_modules\//, "") || "(eval)"
}

export const isProjectFile = (file: string): boolean => /^(packages|apps|tools)\//.test(file)

/** Four digits are exact enough for a tolerance of 3 %. */
export const round = (count: number): number => Number(count.toPrecision(4))

export const fromWindow = ({ functions, operations, ownTasks }: Window): Counts => {
  const totals = new Map(Object.keys(definitions).map((counter) => [counter, 0]))
  const add = (name: string, calls: number) => totals.set(name, (totals.get(name) ?? 0) + calls)
  for (const { calls, name, url } of functions) {
    const file = toFileName(url)
    add(file, calls)
    for (const [counter, matches] of Object.entries(definitions)) if (matches(file, name)) add(counter, calls)
  }
  add("tasks", -ownTasks)
  return new Map(Array.from(totals, ([name, total]) => [name, round(total / operations)]))
}

/** The only count of a case with large values: the bytes of new buffers for each written byte. */
export const countCopies = ({ bufferBytes, operations }: Window, valueBytes: number): Counts =>
  new Map([["copies", round(bufferBytes / operations / valueBytes)]])

/** The files among these names, in order and without duplicates. */
export const listFiles = (names: Iterable<string>): ReadonlyArray<string> =>
  [...new Set(names)].filter((name) => !counters.includes(name)).sort()
