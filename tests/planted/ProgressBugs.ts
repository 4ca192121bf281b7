/**
 * Planted bugs that leave the cluster correct, but make something many times slower. `Bug.ts` explains the
 * fields of a planted bug. Each is detected in one of two ways:
 *
 * - With `machine: "OverloadedStore"`, the simulator runs the key-value store under the random plans of
 *   `effect-raft sim --faults overload`. These bugs have no `aim`, because the ordinary plans must suffice.
 * - With `failsRateTest`, a test that measures one particular rate must fail.
 *
 * A queue of commands is divided into _lanes_, such as one for small and one for large commands. Each lane is
 * _charged_ for the time or the bytes that its commands take, and the lane with the lowest total goes next.
 * An _import_ is a group of callers that keep writing large values.
 */
import type { Bug } from "./Bug.ts"

/** The fields of a bug that only a test of one rate detects. Its `title` selects that test. */
const failsRateTest = {
  unseen: "the simulator's checks of progress must hold for every plan, so they tolerate this slowdown",
  test: "core/test/raft/node/rates.slow"
}

export const progressBugs: ReadonlyArray<Bug> = [
  {
    name: "a follower divides its link to the leader by commands' running time instead of their bytes",
    seed: 23,
    claim: "small commands overtake large ones (docs/concepts/timeouts.md)",
    file: "raft/calls/ForwardAdmission.ts",
    find: "workOf: ({ payload }) => headerBytes + payload.byteLength",
    replace: "",
    machine: "OverloadedStore"
  },
  {
    name: "a lane is charged for a round trip in which the links were idle",
    claim: "each kind of command gets an equal share of the leader's time (docs/concepts/overload.md)",
    file: "raft/node/LinkWindow.ts",
    find: "this.bytes < minWindowBytes ? this.options.roundTripMillis : 0",
    replace: "0",
    ...failsRateTest,
    title: "large commands between regions"
  },
  {
    name: "a leader's limit on unapplied entries never grows",
    claim: "the limit grows with the rate at which entries are applied (raft/calls/ConcurrencyLimit.ts)",
    file: "raft/node/LogAdmission.ts",
    find: "entryLimit.onAnswered(applied - reportedIndex)",
    replace: "entryLimit.onAnswered(0)",
    ...failsRateTest,
    title: "many callers with small commands"
  },
  {
    name: "a leader does not tell a follower which of its forwarded bytes have arrived",
    claim: "a slow disk does not look like a full link (raft/calls/ByteWindow.ts)",
    file: "raft/calls/ForwardReceiver.ts",
    find: "bytes >= reportEveryBytes",
    replace: "bytes < 0",
    ...failsRateTest,
    title: "an import through a follower"
  },
  {
    name: "a lane that was idle goes first until it is charged as much as the others",
    claim: "a small write does not wait for a whole import (raft/calls/ByteWindow.ts)",
    file: "raft/calls/ProposalQueue.ts",
    find: "Math.max(lane.work, this.baselineWork)",
    replace: "Math.max(lane.work, 0 * this.baselineWork)",
    ...failsRateTest,
    title: "small commands keep their share"
  },
  {
    name: "after a lost append, a leader resends its entries for each rejection",
    seed: 72,
    claim: "a node gets only the entries that it has missed (docs/concepts/catching-up.md)",
    file: "raft/consensus/Progress.ts",
    find: " && round >= progress.probeRound",
    // An old acknowledgement now passes for the reply to the leader's probe, so the leader resends its
    // entries. Then the next old rejection starts another probe.
    replace: " && round >= 0",
    machine: "OverloadedStore"
  },
  {
    name: "a slow renewal of a lease times out when the next one starts",
    seed: 78,
    claim: "a renewal counts if it is answered while the lease is still trusted (docs/guides/store/locks.md)",
    package: "kv",
    file: "LeaseHolder.ts",
    find: "Math.max(attemptTimeoutMillis, marginMillis)",
    replace: "Math.max(attemptTimeoutMillis, renewalFraction * ttlMillis)",
    machine: "OverloadedStore"
  }
]
