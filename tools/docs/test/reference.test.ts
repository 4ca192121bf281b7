/**
 * Checks that the generated pages in docs/reference keep up with the packages' sources. The tests read the
 * real files of the repository.
 */
import { globSync, readFileSync } from "node:fs"
import { expect, it } from "vitest"
import { passwordsBound } from "../../../packages/kv/src/internal/Errors.ts"
import { formatLimits } from "../reference/Limits.ts"
import { folder, pages } from "../reference/main.ts"
import { metricGroups } from "../reference/MetricGroups.ts"
import { formatMetrics } from "../reference/Metrics.ts"
import { chapters } from "../reference/SettingSections.ts"
import { listSources, packages, read } from "../reference/Source.ts"

it("the committed pages of settings, limits, metrics and errors equal freshly generated ones", () => {
  for (const [name, text] of Object.entries(pages()))
    expect(readFileSync(`${folder}/${name}`, "utf8"), "run `pnpm docs:reference`").toBe(text)
})

it("the page of limits has every name that an error can have as its bound", () => {
  const literalBounds = listSources().flatMap((file) =>
    Array.from(read(file).matchAll(/\bbound: "(.+?)"/g), ([, bound]) => bound!)
  )
  // Without this, the test would pass if the pattern found nothing.
  expect(literalBounds).toContain("maxQueuedRequests")
  // One bound is a constant instead of a literal, because etcd's API compares errors with it.
  const bounds = [...literalBounds, passwordsBound]

  const page = formatLimits()
  const missing = bounds.filter((bound) => !page.includes(`\`${bound}\``))
  expect(missing, "add them to tools/docs/reference/Limits.ts").toEqual([])
})

it("the page of metrics is not generated if a metric is in no group, in two, or does not exist", () => {
  const withGroupOf = (metric: string) => [
    ...metricGroups,
    { title: "Extra", labelsByMetric: { [metric]: [] } }
  ]

  expect(() => formatMetrics([])).toThrow("must be in one group of MetricGroups.ts, but is in 0")
  expect(() => formatMetrics(withGroupOf("raft_term"))).toThrow(/^raft_term .* but is in 2/)
  expect(() => formatMetrics(withGroupOf("raft_nothing"))).toThrow("raft_nothing, which no package defines")
})

it("each options interface of a public module has a table of settings, with three known exceptions", () => {
  const sections = Object.values(chapters).flat()
  // Both collections hold strings such as "kv/src/Lock.ts Options".
  const documented = new Set(
    sections.flatMap(({ sources }) => sources.map(([file, name]) => `${file} ${name}`))
  )
  // The public modules are the files directly in the `src` of each package other than the CLI.
  const declared = globSync("!(cli)/src/*.ts", { cwd: packages }).flatMap((file) =>
    Array.from(
      read(file).matchAll(/^export interface (\w*Options)\b/gm),
      ([, name]) => `${file.replaceAll("\\", "/")} ${name}`
    )
  )

  // If a new interface appears here, add a section for it to `../reference/SettingSections.ts`.
  const undocumented = declared.filter((name) => !documented.has(name)).toSorted()
  expect(undocumented).toEqual([
    // These two configure contract test suites, which only the author of a storage or a storage engine runs.
    "testing/src/OnDiskStateMachineContract.ts ContractOptions",
    "testing/src/RaftStorageContract.ts ContractOptions",
    // The section on `RaftTest.makeService` describes these options of `makeOnDisk` in its text.
    "testing/src/RaftTest.ts OnDiskOptions"
  ])
})
