/** A leader's progress table of its peers, which is immutable. */
import { describe, expect, it } from "@effect/vitest"
import { ProgressMap } from "../../../src/internal/raft/consensus/Progress.ts"
import * as Progress from "../../../src/internal/raft/consensus/Progress.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import * as Build from "../../support/consensus/Build.ts"

const at = (index: number) =>
  Progress.initial({ nextIndex: LogIndex.plus(LogIndex.zero, index), nowMillis: 0 })
const [n2, n3, n4] = [Build.id("n2"), Build.id("n3"), Build.id("n4")]

describe("a leader's peers", () => {
  const table = ProgressMap.of([n2, n3], at(1))

  it("are found by their id, and no other node is", () => {
    expect(table.get(n3)).toEqual(at(1))
    expect(table.get(n4)).toBeUndefined()
    expect(table.size).toBe(2)
  })

  it("change one by one, and the previous table does not change", () => {
    const next = table.with(n3, at(7))
    expect(next.get(n2)).toEqual(at(1))
    expect(next.get(n3)).toEqual(at(7))
    expect(table.get(n3)).toEqual(at(1))
  })

  it("are added at the end of a new table, and the previous table does not change", () => {
    const next = table.with(n4, at(7))
    expect(next.peers).toEqual([n2, n3, n4])
    expect(next.get(n4)).toEqual(at(7))
    expect(table.peers).toEqual([n2, n3])
  })

  it("are removed together with their progress", () => {
    const next = table.with(n3, at(7)).filter((_, peer) => peer !== n2)
    expect(next.peers).toEqual([n3])
    expect(next.values()).toEqual([at(7)])
  })
})
