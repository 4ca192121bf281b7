/**
 * Planted bugs that make a state machine's leases expire too early, never, or at different entries on
 * different nodes. `Bug.ts` explains the fields.
 *
 * These are the leases that clients hold and renew, not the leader's lease for reads. They depend on two
 * clocks. The _log's time_ gives entries their timestamps. It follows the leader's wall clock, at a rate
 * between `slowest` and `fastest`. The _uptime_ is the log's time without the gaps between terms, and a
 * lease's duration is measured in it.
 */
import type { Bug } from "./Bug.ts"

export const leaseBugs: ReadonlyArray<Bug> = [
  {
    name: "the log's time runs twice as fast as the leader's clock",
    claim:
      "while one leader is in office, the log's time runs at most 10/9 as fast as true time (raft/consensus/Timestamps.ts)",
    file: "raft/consensus/Timestamps.ts",
    find: "const fastest = 11 / 10",
    replace: "const fastest = 2",
    machine: "Leases"
  },
  {
    name: "the time between two terms counts as uptime, and expires leases",
    seed: 11,
    claim:
      "the time between two terms does not count towards the duration of a lease (docs/decisions/entry-timestamps.md)",
    file: "machines/replica/Replicas.ts",
    find: "(isSameTerm ? timestampMillis - before.timestampMillis : 0)",
    replace: "(timestampMillis - before.timestampMillis)",
    machine: "Leases"
  },
  {
    name: "the log's time stands still after the leader's clock was set back",
    seed: 5,
    claim: "a lease that is not renewed expires while there is a leader (docs/decisions/entry-timestamps.md)",
    file: "raft/consensus/Timestamps.ts",
    find: "const slowest = 1 / 2",
    replace: "const slowest = 0",
    machine: "Leases"
  },
  {
    name: "a node that restores a snapshot resets the uptime to 0",
    claim: "a lease expires at the same entry on every node (docs/decisions/entry-timestamps.md)",
    file: "machines/replica/Replicas.ts",
    find: "uptimeMillis: meta.uptimeMillis ?? 0",
    replace: "uptimeMillis: 0",
    machine: "Leases"
  }
]
