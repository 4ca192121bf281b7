/**
 * Planted bugs in how a node keeps the files of a database consistent with its log and its snapshots.
 * `Bug.ts` explains the fields.
 *
 * A _commit_ stores the changes of the state in the files, without an fsync, and a _flush_ makes them
 * durable. A _mark_ is the snapshot of such a state. It does not contain the database, but promises that the
 * files are durable up to its index, so that the log can be compacted (see the core's DatabaseFiles.ts).
 */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

const common = { file: "machines/database/DatabaseFiles.ts", withDatabase: true } as const

export const databaseBugs: ReadonlyArray<Bug> = [
  {
    ...common,
    name: "a mark is written without a flush of the state",
    seed: 7,
    claim: "the log is compacted only as far as the state is durable (docs/decisions/databases.md)",
    find: "Effect.tapError(this.files.flush, this.stopNode)",
    replace: "Effect.void",
    aim: Aims.all(Aims.powerCuts, Aims.compacting)
  },
  {
    ...common,
    name: "a failed flush of the state is tried again",
    seed: 2,
    claim: "a node whose disk failed stops (docs/ARCHITECTURE.md)",
    find: "Effect.tapError(this.files.flush, this.stopNode)",
    replace: "Effect.retry(this.files.flush, { times: 1 })",
    aim: Aims.segmentReuse
  },
  {
    ...common,
    name: "a restarted node does not install a snapshot that it received before its crash",
    seed: 504,
    claim: "there is no gap between a node's state and the first entry of its log (paper, 7)",
    file: "machines/database/DatabaseReplicas.ts",
    find: "meta.lastIndex <= findInFiles(replicas)!.openedIndex",
    replace:
      "meta.lastIndex <= findInFiles(replicas)!.openedIndex || (replicas.clock.index === 0 && disk.index > 0)",
    aim: Aims.all(Aims.laggards, Aims.slowDisks, Aims.busy)
  },
  {
    ...common,
    name: "commands do not wait for a commit or its backpressure",
    seed: 8,
    claim: "no entry is applied until afterCommit has completed (the module DatabasePort)",
    file: "machines/database/DatabaseApplier.ts",
    find: "disk?.change(effect) ?? effect",
    replace: "effect",
    aim: Aims.all(Aims.slowDisks, Aims.busy)
  }
]
