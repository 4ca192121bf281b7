/**
 * Bugs that leave the cluster correct, but make something many times slower. The hunt must find them in the
 * plans that `effect-raft sim --faults overload` draws, without an aim, or else a test of one rate must
 * fail.
 */
import type { Bug } from "./Bug.ts"

const failsRateTest = {
  unseen: "the bounds that hold for every plan are too loose for it",
  test: "core/test/raft/node/rates.slow"
}

export const progressBugs: ReadonlyArray<Bug> = [
  {
    name: "an import and small commands take turns on a follower's link",
    seed: 23,
    claim: "small commands pass the large ones (docs/concepts/timeouts.md)",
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
    name: "the limit on entries never learns of answers",
    claim: "the limit on entries grows with the rate at which they are applied (docs/decisions/overload.md)",
    file: "raft/node/LogAdmission.ts",
    find: "entryLimit.onAnswered(applied - reportedIndex)",
    replace: "entryLimit.onAnswered(0)",
    ...failsRateTest,
    title: "many callers with small commands"
  },
  {
    name: "a leader does not report which forwarded bytes have arrived",
    claim: "a slow disk does not look like a full link (docs/decisions/overload.md)",
    file: "raft/calls/ForwardReceiver.ts",
    find: "bytes >= reportEveryBytes",
    replace: "bytes < 0",
    ...failsRateTest,
    title: "an import through a follower"
  },
  {
    name: "an idle lane builds up credit",
    claim: "a small write does not wait for a whole import (docs/decisions/overload.md)",
    file: "raft/calls/ProposalQueue.ts",
    find: "Math.max(lane.work, this.baselineWork)",
    replace: "Math.max(lane.work, 0 * this.baselineWork)",
    ...failsRateTest,
    title: "small commands keep their share"
  },
  {
    name: "after a lost append, each rejection has the window sent again",
    seed: 72,
    claim: "a node gets only the entries that it has missed (docs/concepts/catching-up.md)",
    file: "raft/consensus/Progress.ts",
    find: " && round >= progress.probeRound",
    replace: " && round >= 0",
    machine: "OverloadedStore"
  },
  {
    name: "a slow renewal is interrupted by the next one",
    seed: 78,
    claim: "a renewal counts if its answer comes in time (docs/guides/store/locks.md)",
    package: "kv",
    file: "LeaseHolder.ts",
    find: "Math.max(attemptTimeoutMillis, marginMillis)",
    replace: "Math.max(attemptTimeoutMillis, renewalFraction * ttlMillis)",
    machine: "OverloadedStore"
  }
]
