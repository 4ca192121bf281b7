/**
 * The metadata of a snapshot: "the latest configuration in the log as of last included index" (paper, section
 * 7).
 */
import { describe, expect, it } from "vitest"
import * as Configurations from "../../../src/internal/raft/consensus/Configurations.ts"
import * as Snapshotter from "../../../src/internal/raft/snapshots/Snapshotter.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index, term } from "../../support/consensus/Harness.ts"

const three = Build.membership({ voters: 3 })
const four = Build.membership({ voters: 4 })
const configurations = Configurations.append(
  Configurations.beginning({ index: index(0), membership: three }),
  [Build.configuration({ index: 5, term: 1 }, four)]
)

const metaAt = (place: number) =>
  Snapshotter.makeMeta(Build.id("n1"), 7, configurations, {
    index: index(place),
    term: term(1),
    timestampMillis: 0
  })

describe("the metadata of a snapshot", () => {
  it("has the membership that was in force at its last entry, not a later one", () => {
    expect(metaAt(4).membership).toEqual(three)
    expect(metaAt(5).membership).toEqual(four)
    expect(metaAt(6).membership).toEqual(four)
  })
})
