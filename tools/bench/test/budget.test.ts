/**
 * Tests the tables that `pnpm bench compare` prints, with made-up measurements. They are called the _budget_,
 * because their rows set limits for the ratio of our figure to etcd's. The subject "now" is the current
 * checkout of effect-raft. Also tests what the benchmark says about the version of etcd that it finds.
 */
import { describe, expect, it } from "@effect/vitest"
import * as Budget from "../src/Budget.ts"
import * as EtcdVersion from "../src/etcd/EtcdVersion.ts"
import type { Case, Measurement } from "../src/Measurement.ts"

/** One run of a subject in one case, with a round for each record of figures. */
const makeRun = (subject: string, measured: Case, ...rounds: ReadonlyArray<Measurement["figures"]>) =>
  rounds.map((figures, index): Measurement => ({
    scenario: "budget",
    subject,
    case: measured,
    run: 1,
    round: index + 1,
    figures,
    machineLoad: 0
  }))

describe("the tables of the budget", () => {
  const { failover, put1, put64, put64Connections } = Budget.cases
  const tables = Budget.formatTables([
    ...makeRun("etcd", put64, { perSecond: 1000, p99Millis: 10 }),
    // Three rounds, whose median is 2,600.
    ...makeRun("now", put64, ...[9000, 2600, 100].map((perSecond) => ({ perSecond, p99Millis: 9 }))),
    ...makeRun("etcd", put64Connections, { perSecond: 1000 }),
    ...makeRun("now", put64Connections, { perSecond: 1260, failed: 2 }),
    // This case has no measurement of etcd.
    ...makeRun("now", put1, { perSecond: 500 }),
    ...makeRun("etcd", failover, { longestGapMillis: 1000, failed: 300 }),
    ...makeRun("now", failover, { longestGapMillis: 50 })
  ])
  const lines = Object.values(tables).flatMap((table) => table.split("\n"))

  // The columns are: title, our median, etcd's median, their ratio, win or loss, and the limit with its
  // verdict. A win or a loss needs three runs, and there is only one.
  it.each([
    [
      "a ratio that equals its lower limit meets the budget",
      "| puts/s, 64 callers in one client | 2,600 | 1,000 | 2.60 | too few runs | ≥2.6: met |"
    ],
    [
      "a ratio below its lower limit misses the budget",
      "| puts/s, 64 clients with a connection each | 1,260 | 1,000 | 1.26 | too few runs | ≥1.4: **missed** in 1 of 1 |"
    ],
    [
      "a ratio above its upper limit misses the budget",
      "| p99 of a put, 64 callers, ms | 9.0 | 10.0 | 0.90 | too few runs | ≤0.6: **missed** in 1 of 1 |"
    ],
    [
      "a ratio below its upper limit meets the budget",
      "| `kill -9` of the leader to the next write, ms | 50 | 1,000 | 0.05 | too few runs | ≤0.15: met |"
    ],
    [
      "a case without a figure of etcd counts as not measured",
      "| puts/s, 1 client | 500 | | | | ≥0.7: not measured |"
    ]
  ])("%s", (_title, row) => expect(lines).toContain(row))

  it("a rate and a time of the same case are in different tables, which say what is better", () => {
    expect(tables["etcd native rates"]).toMatch(/^\| higher is better [^]*puts\/s, 64 callers/)
    expect(tables["etcd native rates"]).not.toContain("p99")
    expect(tables["etcd native costs"]).toMatch(/^\| lower is better [^]*p99 of a put/)
  })

  it("a feature's large size has the budget, the growth from its small size, and the ratio before", () => {
    const listOf = (size: number) => ({ feature: "list", size })
    const { "etcd growth": table = "" } = Budget.formatTables([
      ...makeRun("etcd", listOf(10_000), { cpuMillis: 10 }),
      ...makeRun("now", listOf(10_000), { cpuMillis: 10 }),
      ...makeRun("etcd", listOf(100_000), { cpuMillis: 100 }),
      ...makeRun("now", listOf(100_000), { cpuMillis: 200 }),
      ...makeRun("before", listOf(100_000), { cpuMillis: 440 })
    ])
    // The first two lines are the heading.
    expect(table.split("\n").slice(2)).toEqual([
      "| list 10,000 keys, ms | 10 | 10 | 1.00 | too few runs | | | | |",
      "| list 100,000 keys, ms | 200 | 100 | 2.00 | too few runs | ≤3: met (aim 1.5) | 20.0 | ≤15: **missed** in 1 of 1 (aim 10) | 4.40 |"
    ])
  })

  it("private memory gets a row beside RSS, unless no run has measured it", () => {
    const footprintOf = (figures: Measurement["figures"]) =>
      Budget.formatTables(makeRun("now", Budget.cases.idle, figures))["etcd footprint"]
    const table = footprintOf({ serverResidentMb: 300, serverPrivateMb: 140 })
    expect(table).toMatch(/RSS of three idle servers, MB \| 300 .*\n.*private memory, MB \| 140 /)
    expect(footprintOf({ serverResidentMb: 300 })).not.toContain("private")
  })

  it("failed operations are listed, except those of a failover, where they are expected", () => {
    expect(lines.filter((line) => line.includes("failed"))).toEqual([
      "2 operations failed: now, operation put, clients 64, connections 64, run 1, round 1."
    ])
  })
})

describe("the message about the version of etcd", () => {
  /** The message for this output of `etcd --version`. */
  const messageFor = (output: string) => EtcdVersion.describe(EtcdVersion.parse(output))

  it("only names the version if it is 3.5, with which the benchmark is meant to compare", () => {
    expect(messageFor("etcd Version: 3.5.30\nGo Version: go1.24.0\n")).toBe("Found etcd 3.5.30")
  })

  it("says how to get 3.5 if another version is installed", () => {
    expect(messageFor("etcd Version: 3.4.23\n")).toMatch(
      /^Found etcd 3\.4\.23, expected 3\.5\. Put etcd 3\.5 first/
    )
  })

  it("says how to get 3.5 if no etcd is installed", () => {
    expect(messageFor("")).toMatch(/^Found no etcd on the PATH\. Put etcd 3\.5 first/)
  })
})
