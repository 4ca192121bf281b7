/** Bugs around a database: when the log may rely on it, and which position belongs to which bytes. */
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
    aim: Aims.reusing
  },
  {
    ...common,
    name: "a start does not install a snapshot that was received before a crash",
    seed: 504,
    claim: "a log begins after its snapshot or before it (paper, 7)",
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
