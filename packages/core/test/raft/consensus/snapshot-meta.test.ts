/**
 * Tests that `CapturedSnapshot.makeMeta` gives a snapshot the right membership: "the latest configuration in
 * the log as of last included index" (paper, section 7).
 */
import { describe, expect, it } from "vitest"
import * as Configurations from "../../../src/internal/raft/consensus/Configurations.ts"
import * as CapturedSnapshot from "../../../src/internal/raft/snapshots/CapturedSnapshot.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index, term } from "../../support/consensus/Harness.ts"

const threeVoters = Build.membership({ voters: 3 })
const fourVoters = Build.membership({ voters: 4 })

/** The configurations of a log that begins with three voters, and whose entry 5 adds a fourth. */
const configurations = Configurations.append(
  Configurations.beginning({ index: index(0), membership: threeVoters }),
  [Build.configuration({ index: 5, term: 1 }, fourVoters)]
)

/** Only makes the snapshot's id unique, so any number will do. */
const idSuffix = 7

/** The metadata of a snapshot of that log up to `lastIndex`. */
const metaAt = (lastIndex: number) =>
  CapturedSnapshot.makeMeta(Build.id("n1"), idSuffix, configurations, {
    index: index(lastIndex),
    term: term(1),
    timestampMillis: 0
  })

describe("the metadata of a snapshot", () => {
  it("has the membership that was in force at its last entry, not a later one", () => {
    expect(metaAt(4).membership).toEqual(threeVoters)
    expect(metaAt(5).membership).toEqual(fourVoters)
    expect(metaAt(6).membership).toEqual(fourVoters)
  })
})
