/** The machine answers random commands and reads as a simple model does. */
import { assert, describe, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as StoreRounds from "../support/StoreRounds.ts"

describe("the machine", () => {
  it("answers puts, deletions, compactions, transactions and ranges as a list of entries does, also after a restore", () => {
    const counts = [1, 2, 3, 4].map((seed) => StoreRounds.run(seed, scaled(400, 400)))
    const total = (what: string) => counts.reduce((sum, count) => sum + (count[what] ?? 0), 0)
    for (const what of ["Txn Done true", "Txn Done false", "Entries", "NoHistory", "restored", "refused"])
      assert.isAbove(total(what), 10, what)
    for (const what of ["Txn KeyNotFound", "Compact Done", "Compact Compacted", "Compact FutureRevision"])
      assert.isAbove(total(what), 5, what)
  })
})
