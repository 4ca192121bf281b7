/**
 * Bugs that we have had, which left the cluster correct but made something many times slower. The hunt must
 * find them in the plans that `effect-raft sim --faults overload` draws, without an aim.
 */
import type { Bug } from "./Bug.ts"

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
    file: "raft/node/LogAdmission.ts",
    find: "links.bytes < minWindowBytes ? targetMillis : 0",
    replace: "0",
    unseen: "the bounds that hold for every plan are too loose for it",
    test: "core/test/raft/node/log-admission.slow",
    title: "large commands between regions"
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
    replace: "Math.max(attemptTimeoutMillis, renewalPart * ttlMillis)",
    machine: "OverloadedStore"
  }
]
