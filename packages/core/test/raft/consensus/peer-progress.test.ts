/**
 * Tests `ProgressMap`, the immutable map in which a leader keeps what it knows about each peer's log. It is a
 * pair of arrays instead of a `Map`, because it is copied for every reply.
 */
import { describe, expect, it } from "@effect/vitest"
import { ProgressMap } from "../../../src/internal/raft/consensus/Progress.ts"
import * as Progress from "../../../src/internal/raft/consensus/Progress.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import * as Build from "../../support/consensus/Build.ts"

const progressAt = (nextIndex: number) =>
  Progress.initial({ nextIndex: LogIndex.plus(LogIndex.zero, nextIndex), nowMillis: 0 })

// Two values that the tests can tell apart.
const initial = progressAt(1)
const advanced = progressAt(7)

const n2 = Build.id("n2")
const n3 = Build.id("n3")
const n4 = Build.id("n4")

describe("a ProgressMap", () => {
  const original = ProgressMap.of([n2, n3], initial)

  it("has the progress of its peers, and of no other node", () => {
    expect(original.get(n3)).toEqual(initial)
    expect(original.get(n4)).toBeUndefined()
    expect(original.size).toBe(2)
  })

  it("replaces the progress of one peer in a copy, and stays unchanged itself", () => {
    const copy = original.with(n3, advanced)
    expect(copy.get(n2)).toEqual(initial)
    expect(copy.get(n3)).toEqual(advanced)
    expect(original.get(n3)).toEqual(initial)
  })

  it("adds a new peer at the end of a copy, and stays unchanged itself", () => {
    const copy = original.with(n4, advanced)
    expect(copy.peers).toEqual([n2, n3, n4])
    expect(copy.get(n4)).toEqual(advanced)
    expect(original.peers).toEqual([n2, n3])
  })

  it("filters out a peer together with its progress", () => {
    const filtered = original.with(n3, advanced).filter((_, peer) => peer !== n2)
    expect(filtered.peers).toEqual([n3])
    expect(filtered.values()).toEqual([advanced])
  })
})
