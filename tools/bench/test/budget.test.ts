import { describe, expect, it } from "@effect/vitest"
import * as Budget from "../src/Budget.ts"
import * as EtcdVersion from "../src/etcd/EtcdVersion.ts"
import type { Case, Measurement } from "../src/Measurement.ts"

const rounds = (subject: string, measured: Case, ...all: ReadonlyArray<Measurement["figures"]>) =>
  all.map((figures, at): Measurement => ({
    scenario: "budget",
    subject,
    case: measured,
    run: 1,
    round: at + 1,
    figures,
    machineLoad: 0
  }))

describe("the table of the budget", () => {
  const { failover, put1, put64, put64Connections } = Budget.cases
  const lines = Budget.table([
    ...rounds("etcd", put64, { perSecond: 1000, p99Millis: 10 }),
    ...rounds("now", put64, ...[9000, 2600, 100].map((perSecond) => ({ perSecond, p99Millis: 9 }))),
    ...rounds("etcd", put64Connections, { perSecond: 1000 }),
    ...rounds("now", put64Connections, { perSecond: 1260, failed: 2 }),
    ...rounds("now", put1, { perSecond: 500 }),
    ...rounds("etcd", failover, { longestGapMillis: 1000, failed: 300 }),
    ...rounds("now", failover, { longestGapMillis: 50 })
  ]).split("\n")

  it.each([
    "| puts/s, 64 callers in one client | 2,600 | 1,000 | 2.60 | too few runs | ≥2.6: met |",
    "| puts/s, 64 clients with a connection each | 1,260 | 1,000 | 1.26 | too few runs | ≥1.4: **missed** in 1 of 1 |",
    "| p99 of a put, 64 callers, ms | 9.0 | 10.0 | 0.90 | too few runs | ≤0.6: **missed** in 1 of 1 |",
    "| `kill -9` of the leader to the next write, ms | 50 | 1,000 | 0.05 | too few runs | ≤0.15: met |",
    "| puts/s, 1 client | 500 | | | | ≥0.7: not measured |"
  ])("compares the ratio of the medians with the limit: %s", (line) => expect(lines).toContain(line))

  it("has a row of large values for each set of flags", () => {
    const [native] = Budget.largeCases
    const ours = (nodeFlags: string, perSecond: number) =>
      rounds("now", native, { perSecond }).map((one) => ({ ...one, nodeFlags }))
    const table = Budget.table([
      ...rounds("etcd", native, { perSecond: 100 }),
      ...ours("--flag", 200),
      ...ours("", 90)
    ])
    expect(table).toContain("KiB per second, 16 callers, with `--flag` | 200 | 100 | 2.00 |")
    expect(table).toContain("KiB per second, 16 callers | 90 | 100 | 0.90 |")
  })

  it("reports failed operations, except those of a failover", () => {
    expect(lines.filter((line) => line.includes("failed"))).toEqual([
      "2 operations failed: now, operation put, clients 64, connections 64, run 1, round 1."
    ])
  })
})

describe("the version of etcd", () => {
  const said = (output: string) => EtcdVersion.describe(EtcdVersion.parse(output))

  it("is named without advice if it is 3.5", () => {
    expect(said("etcd Version: 3.5.30\nGo Version: go1.24.0\n")).toBe("Found etcd 3.5.30")
  })

  it("comes with how to get 3.5 if it is another or missing", () => {
    expect(said("etcd Version: 3.4.23\n")).toMatch(
      /^Found etcd 3\.4\.23, expected 3\.5\. Put etcd 3\.5 first/
    )
    expect(said("")).toMatch(/^Found no etcd on the PATH\. Put etcd 3\.5 first/)
  })
})
