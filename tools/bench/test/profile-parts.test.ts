/** The profiler assigns time to parts by the paths of source files, which go stale when a file moves. */
import { existsSync } from "node:fs"
import { expect, it } from "vitest"
import { partOf } from "../src/profile/Parts.ts"

it.each([
  ["core/src/internal/raft/model/LogEntry.ts", "log"],
  ["core/src/internal/raft/snapshots/SnapshotSender.ts", "replicate"],
  ["core/src/internal/raft/consensus/Transition.ts", "step"],
  ["core/src/internal/machines/replica/Replica.ts", "apply"],
  ["core/src/internal/machines/sessions/SessionTable.ts", "apply"],
  ["core/src/internal/service/client/Router.ts", "client's call"],
  ["workflows/src/ClusterMachine.ts", "cluster storage"]
])("the time spent in %s counts as %s", (file, part) => {
  const url = new URL(`../../../packages/${file}`, import.meta.url)
  expect(existsSync(url)).toBe(true)
  expect(partOf(url.href)).toBe(part)
})
