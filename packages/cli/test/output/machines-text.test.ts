import { NodeId } from "@effect-raft/core/Identity"
import { expect, it } from "vitest"
import * as MachinesText from "../../src/output/MachinesText.ts"

const schedule = {
  count: 0,
  bytes: 0,
  oldestOverdue: null,
  overdueMillis: 0,
  failed: 0,
  failingJobs: 0,
  mostFailed: null
}

const format = (...oldestVersions: ReadonlyArray<number>) =>
  MachinesText.formatRunning(
    oldestVersions.map((oldestVersion, at) => ({
      nodeId: `n${at + 1}`,
      machines: [{ name: "app/Bank", state: "Active", version: 2, oldestVersion, schedule }]
    }))
  )

it("status names only the versions that none of the nodes needs", () => {
  expect(format(2, 1)).toContain("app/Bank: versions before 1 are not needed by n1, n2")
  expect(format(2, 0)).not.toContain("not needed")
})

it("status tells that a machine is over its quota", () => {
  const machine = { name: "app/Bank", state: "Active", version: 2, oldestVersion: 0, schedule } as const
  expect(
    MachinesText.formatRunning([{ nodeId: "n1", machines: [{ ...machine, isOverQuota: true }] }])
  ).toContain("app/Bank: over its quota")
  expect(format(0)).not.toContain("quota")
})

it("status names a limit that only a follower is near, with the highest share", () => {
  const machine = { name: "app/Bank", state: "Active", version: 2, oldestVersion: 0, schedule } as const
  const nodes = [0.4, 0.99, 0.85].map((memoryQuotaBytes, at) => ({
    nodeId: `n${at + 1}`,
    machines: [{ ...machine, usage: { memoryQuotaBytes, idempotencyKeys: 0 } }]
  }))
  expect(MachinesText.formatRunning(nodes).match(/uses .*"/g)).toEqual([
    'uses 99 % of its limit "memoryQuotaBytes"'
  ])
})

it("status tells why an upgrade has failed", () => {
  const failedUpgrade = { version: 3, error: "UNIQUE constraint failed" }
  const machine = { name: "app/Bank", state: "Active", version: 2, oldestVersion: 0, schedule } as const
  expect(MachinesText.formatRunning([{ nodeId: "n1", machines: [{ ...machine, failedUpgrade }] }])).toContain(
    "app/Bank: the upgrade to version 3 failed and changed nothing: UNIQUE constraint failed"
  )
})

it("status names the members for which a version waits, until the leader has switched", () => {
  const pendingUpgrade = { version: 3, waitingFor: [NodeId.make("n1"), NodeId.make("n3")] }
  const machine = { name: "app/Bank", state: "Active", version: 2, oldestVersion: 0, schedule } as const
  const withLeaderAt = (version: number) =>
    MachinesText.formatRunning([
      { nodeId: "n1", machines: [{ ...machine, version }] },
      { nodeId: "n2", machines: [{ ...machine, pendingUpgrade }] }
    ])
  expect(withLeaderAt(2)).toContain("app/Bank: version 3 is waiting for n1, n3")
  expect(withLeaderAt(3)).not.toContain("waiting")
})

it("the preview of a removal shows the migrations of a SQL machine, and the version of any other", () => {
  const machine = { name: "app/Bank", state: "Active", version: 0, oldestVersion: 0, schedule } as const
  const migrations = { applied: 2, listed: 2, lastName: null, failed: [] }
  const text = MachinesText.formatContents({ ...machine, migrations })
  expect(text).toContain("migrations applied: 2")
  expect(text).not.toContain("version")
  expect(MachinesText.formatContents({ ...machine, version: 3 })).toContain("version 3")
})

it("the preview of a removal has no control characters, although the machine's name has one", () => {
  const machine = { name: "app/\u001B[2J", state: "Active", version: 0, oldestVersion: 0, schedule } as const
  expect(MachinesText.formatContents(machine)).not.toContain("\u001B")
})
