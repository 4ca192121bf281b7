/**
 * Tests the text that the CLI prints about state machines. `formatRunning` is the part of `effect-raft
 * status` that combines what several nodes report, with the leader's report first. `formatContents` shows an
 * operator what the removal of a machine would delete. The reports are made up; no node runs.
 */
import { NodeId } from "@effect-raft/core/Identity"
import type { MachineStatus } from "@effect-raft/core/RaftNode"
import { describe, expect, it } from "vitest"
import * as MachinesText from "../../src/output/MachinesText.ts"

/** The status of a machine that has no timers or jobs. */
const emptySchedule = {
  count: 0,
  bytes: 0,
  oldestOverdue: null,
  overdueMillis: 0,
  failed: 0,
  failingJobs: 0,
  mostFailed: null
}

/**
 * A node's report on a machine about which there is nothing to remark. `oldestVersion` is the oldest version
 * of the machine that the node needs to load its data.
 */
const bank = {
  name: "app/Bank",
  state: "Active",
  version: 2,
  oldestVersion: 0,
  schedule: emptySchedule
} as const

/** The text of `status` if the nodes n1, n2, … report these statuses, one each. n1 is the leader. */
const formatReports = (...statuses: ReadonlyArray<MachineStatus>) =>
  MachinesText.formatRunning(
    statuses.map((status, index) => ({ nodeId: `n${index + 1}`, machines: [status] }))
  )

it("the description of a backup names each field that it lacks", () => {
  const section = { name: "app/Bank", version: 0, sessionBytes: 0, scheduleBytes: 0 }
  const lines = MachinesText.formatStored({ machines: [{ ...section, droppedFields: ["state.note"] }] })
  expect(lines).toEqual([
    "machine: app/Bank, version 0",
    expect.stringContaining("lacks state.note of app/Bank")
  ])
})

it("the description of a backup tells paused lanes from paused names", () => {
  const section = { name: "app/Bank", version: 0, sessionBytes: 0, scheduleBytes: 0 }
  const paused = ["Remind", '["Mail","acme"]', '["Mail","a, b"]']
  expect(MachinesText.formatStored({ machines: [{ ...section, paused }] }).slice(1)).toEqual([
    "paused in the schedule of app/Bank: Remind",
    'paused lanes of Mail in app/Bank: acme, "a, b"'
  ])
})

describe("status", () => {
  it("counts the paused lanes whose keys a node has hidden", () => {
    const schedule = { ...emptySchedule, pausedLanes: [{ name: "Mail", lane: null }] }
    expect(formatReports({ ...bank, schedule })).toContain("Mail in app/Bank: 1; their keys are not shown")
  })

  it("counts the failing jobs even if the node has found none of them", () => {
    const schedule = { ...emptySchedule, failingJobs: 5 }
    expect(formatReports({ ...bank, schedule })).toContain("failing jobs of app/Bank: 5")
  })

  it("calls old versions unneeded only if none of the nodes needs them", () => {
    const needing = (oldestVersion: number) => ({ ...bank, oldestVersion })
    expect(formatReports(needing(2), needing(1))).toContain(
      "app/Bank: versions before 1 are not needed by n1, n2"
    )
    expect(formatReports(needing(2), needing(0))).not.toContain("not needed")
  })

  it("mentions the quota only if a machine is over it", () => {
    expect(formatReports({ ...bank, isOverQuota: true })).toContain("app/Bank: over its quota")
    expect(formatReports(bank)).not.toContain("quota")
  })

  it("warns once of a limit that only followers are near, with the highest share that a node reports", () => {
    // `usage` has the used share of each limit. The warning begins at 0.8.
    const using = (share: number) => ({ ...bank, usage: { memoryQuotaBytes: share, idempotencyKeys: 0 } })
    const warnings = formatReports(using(0.4), using(0.99), using(0.85)).match(/uses .*"/g)
    expect(warnings).toEqual(['uses 99 % of its limit "memoryQuotaBytes"'])
  })

  it("says why an upgrade has failed", () => {
    const failedUpgrade = { version: 3, error: "UNIQUE constraint failed" }
    expect(formatReports({ ...bank, failedUpgrade })).toContain(
      "app/Bank: the upgrade to version 3 failed and changed nothing: UNIQUE constraint failed"
    )
  })

  it("names the members for which an upgrade waits, unless the leader already has the new version", () => {
    const pendingUpgrade = { version: 3, waitingFor: [NodeId.make("n1"), NodeId.make("n3")] }
    const follower = { ...bank, pendingUpgrade }
    expect(formatReports({ ...bank, version: 2 }, follower)).toContain(
      "app/Bank: version 3 is waiting for n1, n3"
    )
    // Here the upgrade has happened, and the follower's report is out of date.
    expect(formatReports({ ...bank, version: 3 }, follower)).not.toContain("waiting")
  })
})

describe("the preview of a machine's removal", () => {
  it("shows the migrations of a SQL machine instead of a version", () => {
    const migrations = { applied: 2, listed: 2, lastName: null, failed: [] }
    const text = MachinesText.formatContents({ ...bank, version: 0, migrations })
    expect(text).toContain("migrations applied: 2")
    expect(text).not.toContain("version")
  })

  it("shows the version of a machine without migrations", () => {
    expect(MachinesText.formatContents({ ...bank, version: 3 })).toContain("version 3")
  })

  it("does not pass an escape code in the machine's name on to the terminal", () => {
    const clearScreen = "\u001B[2J"
    const text = MachinesText.formatContents({ ...bank, name: `app/${clearScreen}`, version: 0 })
    expect(text).not.toContain("\u001B")
  })
})
