/**
 * Generates the table of `docs/reference/metrics.md`: every metric that a package defines, with the
 * description that `/metrics` shows. It finds the metrics by searching the text of the sources, and throws if
 * one has no description.
 */
import { globSync } from "node:fs"
import { packages, read } from "./Source.ts"
import { code, table } from "./Table.ts"

/**
 * Matches a definition such as `Metric.counter("name", { description: "text"`, and captures the name and the
 * text. The description is found only if it is the first option.
 */
const metricDefinition =
  /Metric\.(?:counter|gauge|histogram|timer)\(\s*"(\w+)"(?:,\s*\{\s*description:\s*"(.*?)")?/g

/**
 * Orders the files: Raft's metrics come first, then the others of the core, and then those of other packages.
 */
const rankOf = (file: string): number => {
  if (file.endsWith("RaftMetrics.ts")) return 0
  if (file.startsWith("core")) return 1
  return 2
}

const byRankThenPath = (a: string, b: string): number => rankOf(a) - rankOf(b) || (a < b ? -1 : 1)

/** Returns a row of the table for each metric that this file defines. */
const readRows = (file: string): ReadonlyArray<ReadonlyArray<string>> =>
  Array.from(read(file).matchAll(metricDefinition), ([, name, description]) => {
    if (description === undefined) throw new Error(`${name} in packages/${file} has no description`)
    return [code(name!), description]
  })

export const metrics = (): string => {
  const files = globSync("*/src/**/*.ts", { cwd: packages }).toSorted(byRankThenPath)
  return table(["metric", "meaning"], files.flatMap(readRows))
}
