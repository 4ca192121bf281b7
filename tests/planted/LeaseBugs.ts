/** Bugs by which leases of state machines end early or never. */
import type { Bug } from "./Bug.ts"

export const leaseBugs: ReadonlyArray<Bug> = [
  {
    name: "the log's time runs twice as fast as the leader's clock",
    claim:
      "while one leader is in office, the log's time runs at most 10/9 as fast as true time (docs/decisions/entry-timestamps.md)",
    file: "raft/consensus/Timestamps.ts",
    find: "const fastest = 11 / 10",
    replace: "const fastest = 2",
    machine: "Leases"
  },
  {
    name: "a new leader's clock expires leases",
    seed: 11,
    claim: "the gap between two terms does not count for a lease (docs/decisions/entry-timestamps.md)",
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
    name: "a restored node does not know the uptime",
    claim: "a lease expires at the same entry on every node (docs/decisions/entry-timestamps.md)",
    file: "machines/replica/Replicas.ts",
    find: "uptimeMillis: meta.uptimeMillis ?? 0",
    replace: "uptimeMillis: 0",
    machine: "Leases"
  }
]
