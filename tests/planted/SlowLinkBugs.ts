/**
 * Planted bugs in the handling of a long message that is still crossing a slow link. `Bug.ts` explains the
 * fields, and `SlowLinkRuns.ts` has the simulated runs.
 *
 * The bytes that arrive show that their sender is alive, which keeps a leader in office. But they may have
 * been sent before another leader was elected, so they must not count as the reply to a _round_, one of the
 * numbered sets of heartbeats with which a leader confirms reads and extends its lease. With these bugs, they
 * do.
 */
import type { Bug } from "./Bug.ts"

const file = "raft/consensus/SlowLink.ts"

export const slowLinkBugs: ReadonlyArray<Bug> = [
  {
    name: "arriving bytes confirm a read",
    seed: 3,
    claim: "a leader exchanges heartbeats with a majority before it answers a read (paper, 8)",
    file,
    find: "receivingMillis: nowMillis",
    replace: "receivingMillis: nowMillis, confirmedRound: role.round",
    machine: "SlowLinks"
  },
  {
    name: "arriving bytes extend a leader's lease",
    seed: 19,
    claim: "a lease begins with a round of heartbeats that a majority has answered (thesis, 6.4.1)",
    file,
    find: "receivingMillis: nowMillis",
    replace: "receivingMillis: nowMillis, confirmedMillis: nowMillis",
    machine: "SlowLinks"
  },
  {
    name: "arriving bytes make a follower confirm the next round",
    claim: "a read is confirmed by a round of heartbeats that began after the read arrived (thesis, 6.4)",
    file,
    find: "round: role.round,",
    replace: "round: role.round + 1,",
    unseen:
      "while heartbeats wait behind a long message, the leader gets many rounds ahead of the follower, so one round more confirms nothing new",
    test: "core/test/raft/consensus/slow-link",
    title: "repeats the newest round"
  }
]
