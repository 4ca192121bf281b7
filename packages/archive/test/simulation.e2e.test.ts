/**
 * Runs simulated clusters whose nodes, network and object store fail at random. After each change of the
 * object store, `ArchiveRuns` exports states that `Archive.list` shows as restorable, and compares them with
 * the states that the cluster had. At the first difference it throws an error that names the seed.
 */
import { expect, it } from "vitest"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as ArchiveRuns from "./support/ArchiveRuns.ts"

it("the ranges that Archive.list shows export the right states, under random faults and while old objects are deleted", () => {
  const lastSeed = scaled(20, 2)
  const { deletions, exports } = ArchiveRuns.run(1, lastSeed)
  // A run without exports or deletions would pass without showing anything.
  expect(exports).toBeGreaterThan(0)
  expect(deletions).toBeGreaterThan(0)
})
