/** Bugs by which the bytes of an incomplete message count for more than contact. */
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
    claim: "the round of heartbeats begins after the read has come (thesis, 6.4)",
    file,
    find: "round: role.round,",
    replace: "round: role.round + 1,",
    unseen: "behind a long message, the leader's round is already many heartbeats ahead of its follower's",
    test: "core/test/raft/consensus/slow-link",
    title: "repeats the newest round"
  }
]
