/**
 * Tests elections and replies on a node whose disk is slow. A leader's own disk is tested in
 * check-quorum.test.ts.
 *
 * Votes must be durable, so with slow disks no election would end within the election timeout, here 100 ms. A
 * node therefore stretches that timeout to four times the quicker of its last two writes, up to 20 election
 * timeouts.
 *
 * Each test drives the real consensus rules of one node, n1, by hand (see `Harness.ts`). `reportsWriteTimes`
 * reports the durations of earlier writes, and `withSlowDisk` holds new writes back until the test calls
 * `persists`.
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { follower, followerOf, type Subject } from "../../support/consensus/Harness.ts"

const millisUntilElection = (node: Subject): number => node.electionDeadlineMillis - node.nowMillis

describe("a node whose disk is slow", () => {
  it.each([
    { writes: [25, 25], timeout: 100 },
    { writes: [200, 200], timeout: 800 },
    { writes: [60_000, 60_000], timeout: 2000 },
    { writes: [1, 200], timeout: 100 },
    { writes: [200, 200, 1], timeout: 100 }
  ])(
    "gives its election $timeout ms to succeed if its latest writes took $writes ms",
    ({ timeout, writes }) => {
      const node = follower({ term: 3 })
        .withSlowDisk()
        .reportsWriteTimes(...writes)
      expect(millisUntilElection(node.timesOut())).toBe(timeout)
    }
  )

  it("forgets its slow writes after 60 election timeouts without a write", () => {
    const node = follower({ term: 3 }).withSlowDisk().reportsWriteTimes(200, 200)
    expect(millisUntilElection(node.waits(5999).timesOut())).toBe(800)
    // The next attempt begins 800 ms later, when the 6000 ms are over.
    expect(millisUntilElection(node.timesOut())).toBe(100)
  })

  it("waits no longer for a silent leader than a node with a fast disk does", () => {
    const heartbeat = Build.appendEntries({ term: 3, prev: Build.beforeFirstEntry })
    const slow = follower({ term: 3 }).reportsWriteTimes(200, 200).receives("n2", heartbeat)
    expect(millisUntilElection(slow)).toBe(millisUntilElection(followerOf("n2", { term: 3 })))
  })

  it("leaves a candidate time for slow writes, by postponing its own election when it grants a pre-vote or a vote", () => {
    const node = follower({ term: 3 }).withSlowDisk().reportsWriteTimes(200, 200)
    // After a pre-vote, it adds to its usual short wait the 700 ms by which the timeout is stretched.
    node.receives("n2", Build.preVote({ term: 4, last: Build.beforeFirstEntry }))
    expect(millisUntilElection(node)).toBeGreaterThan(700)
    node.receives("n2", Build.requestVote({ term: 4, last: Build.beforeFirstEntry }))
    expect(millisUntilElection(node)).toBe(800)
  })

  it("answers a repeated append without waiting for its disk, even if new entries have been added to it", () => {
    const node = followerOf("n2", { term: 3 }).withSlowDisk()
    const append = (entryTerms: ReadonlyArray<number>) =>
      Build.appendEntries({ term: 3, prev: Build.beforeFirstEntry, entries: entryTerms })
    expect(node.receives("n2", append([3])).sent).toEqual([])
    // The immediate answer reports only what is durable, which is nothing so far.
    expect(node.receives("n2", append([3, 3])).sent).toMatchObject([["n2", { matchIndex: 0 }]])
    expect(node.persists().sent.at(-1)).toMatchObject(["n2", { matchIndex: 2 }])
  })
})
