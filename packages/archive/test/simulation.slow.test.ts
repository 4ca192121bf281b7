import { expect, it } from "vitest"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as ArchiveRuns from "./support/ArchiveRuns.ts"

it("under faults of cluster and archive, everything that list shows can be exported, also while retention runs", () => {
  const { deletions, exports } = ArchiveRuns.run(1, scaled(20, 2))
  expect(exports).toBeGreaterThan(0)
  expect(deletions).toBeGreaterThan(0)
})
