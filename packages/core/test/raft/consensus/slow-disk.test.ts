/**
 * Elections with slow disks. A leader's own disk is in check-quorum.test.ts. The election timeout is 100 ms.
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { follower, followerOf, type Subject } from "../../support/consensus/Harness.ts"

const waitOf = (node: Subject): number => node.electionDeadlineMillis - node.nowMillis

describe("a node whose disk is slow", () => {
  it.each([
    { writes: [25, 25], timeout: 100 },
    { writes: [200, 200], timeout: 800 },
    { writes: [60_000, 60_000], timeout: 2000 },
    { writes: [1, 200], timeout: 100 },
    { writes: [200, 200, 1], timeout: 100 }
  ])("gives its election $timeout ms after writes of $writes ms", ({ timeout, writes }) => {
    const node = follower({ term: 3 })
      .withSlowDisk()
      .hasWrittenIn(...writes)
    expect(waitOf(node.timesOut())).toBe(timeout)
  })

  it("forgets its slow writes after a while without any", () => {
    const node = follower({ term: 3 }).withSlowDisk().hasWrittenIn(200, 200)
    expect(waitOf(node.waits(5999).timesOut())).toBe(800)
    expect(waitOf(node.timesOut())).toBe(100)
  })

  it("notices a silent leader as soon as any other node", () => {
    const heartbeat = Build.appendEntries({ term: 3, prev: Build.start })
    const slow = follower({ term: 3 }).hasWrittenIn(200, 200).receives("n2", heartbeat)
    expect(waitOf(slow)).toBe(waitOf(followerOf("n2", { term: 3 })))
  })

  it("leaves a candidate the time to store its vote, after a pre-vote and after a vote", () => {
    const node = follower({ term: 3 }).withSlowDisk().hasWrittenIn(200, 200)
    expect(waitOf(node.receives("n2", Build.preVote({ term: 4, last: Build.start })))).toBeGreaterThan(700)
    expect(waitOf(node.receives("n2", Build.requestVote({ term: 4, last: Build.start })))).toBe(800)
  })

  it("answers a repeated probe at once, even if it has grown by new entries", () => {
    const node = followerOf("n2", { term: 3 }).withSlowDisk()
    const probe = (...entries: Array<number>) => Build.appendEntries({ term: 3, prev: Build.start, entries })
    expect(node.receives("n2", probe(3)).sent).toEqual([])
    expect(node.receives("n2", probe(3, 3)).sent).toMatchObject([["n2", { matchIndex: 0 }]])
    expect(node.persists().sent.at(-1)).toMatchObject(["n2", { matchIndex: 2 }])
  })
})
