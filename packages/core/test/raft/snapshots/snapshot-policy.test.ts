/**
 * Tests what `SnapshotPolicy` remembers of the newest snapshot. `snapshotter.test.ts` tests when one is due.
 */
import { assert, it } from "@effect/vitest"
import * as SnapshotPolicy from "../../../src/internal/raft/snapshots/SnapshotPolicy.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index } from "../../support/consensus/Harness.ts"

it("a write that ends after a leader's newer snapshot was restored leaves that one's index and size", () => {
  const policy = SnapshotPolicy.make(Build.config({}), index(0))
  policy.onInstalled(index(200))
  policy.onRestored(5000)

  policy.onWritten({ lastIndex: index(100), sizeBytes: 10, applyMillis: 0 })

  assert.strictEqual(policy.lastIndex(), 200)
  assert.strictEqual(policy.snapshotBytes(), 5000)
})
