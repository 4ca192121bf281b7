/**
 * Compares the key-value store's state machine with a simple model, a list of entries (`StoreModel`).
 *
 * `StoreRounds.run` applies random puts, deletions, compactions and transactions to both, reads random
 * ranges, and sometimes replaces the state machine with one that is restored from its snapshot. It asserts
 * that all answers are equal. This file also checks that the random commands reach each interesting outcome.
 */
import { assert, describe, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as StoreRounds from "../support/StoreRounds.ts"

const seeds = [1, 2, 3, 4]
/** A small `TEST_SCALE` does not reduce this, because the rare outcomes need that many rounds. */
const roundsPerSeed = scaled(400, 400)

/** The outcomes have the names under which `StoreRounds.run` counts them. */
const commonOutcomes = [
  // A transaction whose comparisons held, and one whose comparisons did not.
  "Txn Done true",
  "Txn Done false",
  // A range that was read, and one at a revision that the state machine no longer has.
  "Entries",
  "NoHistory",
  // A restore from a snapshot.
  "restored",
  // An invalid transaction, which the codec refused.
  "refused"
]
/** Each of these is the tag of a command and the tag of its reply. */
const rareOutcomes = ["Txn KeyNotFound", "Compact Done", "Compact Compacted", "Compact FutureRevision"]

describe("the state machine", () => {
  it("answers random commands and range reads as the model does, also after a restore", () => {
    const countsPerSeed = seeds.map((seed) => StoreRounds.run(seed, roundsPerSeed))
    const total = (outcome: string) => countsPerSeed.reduce((sum, counts) => sum + (counts[outcome] ?? 0), 0)
    for (const outcome of commonOutcomes) assert.isAbove(total(outcome), 10, outcome)
    for (const outcome of rareOutcomes) assert.isAbove(total(outcome), 5, outcome)
  })
})
