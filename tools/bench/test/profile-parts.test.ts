/**
 * `pnpm run profile` divides CPU time into _parts_, such as "log" or "apply", by matching the paths of source
 * files against patterns. If a file moves, its time silently goes to the wrong part. So this test checks, for
 * a sample of files, that each still exists and gets its part. If one has moved, update both its path here
 * and the patterns in `Parts.ts`.
 */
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
