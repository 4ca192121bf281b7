/**
 * The requirements for every `RaftStorage`, as named effects for any test runner.
 *
 * A case passes if its effect succeeds. Each needs a new, empty store:
 *
 * ```ts
 * for (const { name, run } of RaftStorageContract.cases({ homes: "Many" })) {
 *   it.effect(name, () => Effect.provide(run, Layer.fresh(MyStorage.layer)))
 * }
 * ```
 *
 * Some cases test _retained entries_: compacted entries that a store keeps, so that a peer can catch up
 * without a snapshot. They need a store that is not short of space. If the store deletes such entries a whole
 * file at a time, its files must be smaller than 64 MiB.
 *
 * @since 0.1.0
 */
import * as Effect from "effect/Effect"
import type { StoreOwner, WriteBatch } from "@effect-raft/core/RaftStorage"
import { GroupId } from "@effect-raft/core/Identity"
import { defaultGroup, OptionSchema } from "@effect-raft/core/unstable"
import * as Schema from "effect/Schema"
import * as CatchUpContract from "./internal/contracts/CatchUpContract.ts"
import * as IdentityContract from "./internal/contracts/IdentityContract.ts"
import * as LogBaseScripts from "./internal/contracts/LogBaseScripts.ts"
import * as SnapshotContract from "./internal/contracts/SnapshotContract.ts"
import * as SnapshotWriterContract from "./internal/contracts/SnapshotWriterContract.ts"
import {
  type ContractCase,
  expectDefect,
  expectReason,
  expectReopened,
  expectStored,
  home,
  ownerOf,
  session,
  sumOf,
  writeAll,
  writeCovered
} from "./internal/contracts/StorageContractKit.ts"
import * as StorageModel from "./internal/contracts/StorageModel.ts"
import {
  append,
  block,
  knowing,
  longScripts,
  shortScripts,
  type StorageScript,
  truncate,
  vote
} from "./internal/contracts/StorageScripts.ts"

/**
 * What the cases may assume about the storage under test.
 *
 * @since 0.1.0
 * @category models
 */
export interface ContractOptions<R = never> {
  /**
   * Whose stores the service can hold. The owner of a store is a cluster name, a group and a node id.
   *
   * - "Many": the service keeps a separate store for each owner.
   * - "One": its stores belong to the first node that opens one, as in a data directory. It must refuse
   *   another node or cluster with `ForeignStore`.
   */
  readonly homes: "Many" | "One"
  /** Simulates a power failure: everything that was not durable is lost, and the open store is closed. */
  readonly losePower?: (owner: StoreOwner) => Effect.Effect<void, never, R>
}

const schema = OptionSchema.struct<ContractOptions>()({
  homes: Schema.Literals(["Many", "One"]),
  losePower: Schema.optional(OptionSchema.Callback)
})

/**
 * All cases that apply to the store.
 *
 * @since 0.1.0
 * @category functions
 */
export const cases = <R = never>(options: ContractOptions<R>): ReadonlyArray<ContractCase<R>> => [
  ...[...shortScripts, ...LogBaseScripts.shortScripts].map((script) => ({
    name: script.name,
    run: checkAfterEachBatch(script)
  })),
  ...[...longScripts, ...LogBaseScripts.longScripts].map((script) => ({
    name: script.name,
    run: checkAfterLastBatch(script)
  })),
  ...sessionCases,
  ...IdentityContract.cases,
  ...SnapshotContract.cases,
  ...SnapshotWriterContract.cases,
  ...CatchUpContract.cases,
  ...(OptionSchema.decodeOrThrow(schema, options).homes === "Many"
    ? [...manyHomesCases, IdentityContract.manyHomesCase, ...SnapshotContract.manyHomesCases]
    : oneHomeCases),
  ...(options.losePower === undefined
    ? []
    : [
        ...powerCases(options.losePower),
        IdentityContract.powerCase(options.losePower),
        ...SnapshotWriterContract.powerCases(options.losePower)
      ])
]

// The cases below are written with the helpers of `StorageContractKit` and `StorageScripts`:
//
// - `session(owner, use)` opens a store while `use` runs, and then closes it. `home` is the usual owner, n1.
// - `block(firstIndex, term, count = 1)` makes log entries.
// - `append(…)`, `truncate(fromIndex, …)` and `vote(term, votedFor, …)` each make a batch of such blocks.
// - `knowing(commitIndex, batch)` adds a commit index to a batch.
// - `sumOf(batches)` is what a correct store contains after those batches, according to `StorageModel`.
// - A _script_ is a named list of batches.

/** Writes a whole script in one session, and checks what the reopened store has recovered. */
const checkAfterLastBatch = ({ batches }: StorageScript) =>
  Effect.andThen(
    session(home, (store) => writeAll(store, batches)),
    expectReopened(sumOf(batches))
  )

/** Closes and reopens the store after each batch of a script, and checks what it has recovered each time. */
const checkAfterEachBatch = ({ batches }: StorageScript) =>
  Effect.gen(function* () {
    let expected = StorageModel.empty
    for (const batch of batches) {
      yield* session(home, (store) =>
        Effect.andThen(expectStored(expected, store, "reopened"), writeCovered(store, batch))
      )
      expected = StorageModel.after(expected, batch)
    }
    yield* expectReopened(expected)
  })

/**
 * Checks that the store refuses `invalidBatch` with a defect, and that the batch leaves no trace. Before that
 * batch, the log has the entries 1 to 3 of term 1, and the commit index is 2.
 */
const expectRefused = (invalidBatch: WriteBatch, what: string) =>
  Effect.gen(function* () {
    const written = [knowing(2, append(block(1, 1, 3)))]
    yield* session(home, (store) =>
      Effect.andThen(writeAll(store, written), expectDefect(store.write(invalidBatch), what))
    )
    yield* expectReopened(sumOf(written))
  })

/** Opening, locking and closing a store, and the batches that it must refuse. */
const sessionCases: ReadonlyArray<ContractCase> = [
  { name: "is empty when new: term 0, no vote, no entry", run: expectReopened(StorageModel.empty) },
  {
    name: "is still empty after it was opened and closed",
    run: Effect.andThen(expectReopened(StorageModel.empty), expectReopened(StorageModel.empty))
  },
  {
    name: "recovers the same state each time it is opened",
    run: Effect.gen(function* () {
      const batches = [vote(2, "n3", block(1, 1, 3)), truncate(3, block(3, 2))]
      yield* session(home, (store) => writeAll(store, batches))
      for (let round = 0; round < 5; round++) yield* expectReopened(sumOf(batches))
    })
  },
  {
    // `store.recovered` is what the store contained when it was opened, which here is nothing.
    name: "does not change the recovered state while it writes",
    run: session(home, (store) =>
      Effect.andThen(
        store.write(append(block(1, 1, 3))),
        expectStored(StorageModel.empty, store, "after a write")
      )
    )
  },
  {
    name: "is locked while it is open",
    run: session(home, () =>
      expectReason(
        session(home, () => Effect.void),
        "StoreLocked",
        "a second open"
      )
    )
  },
  {
    name: "keeps its lock after a second open was refused",
    run: session(home, (store) =>
      Effect.gen(function* () {
        const openAgain = session(home, () => Effect.void)
        yield* expectReason(openAgain, "StoreLocked", "a second open")
        yield* store.write(append(block(1, 1)))
        yield* expectReason(openAgain, "StoreLocked", "a third open")
      })
    )
  },
  {
    name: "refuses writes after it was closed",
    run: Effect.gen(function* () {
      const closed = yield* session(home, Effect.succeed)
      yield* expectReason(closed.write(append(block(1, 1))), "IoFailed", "a write to a closed store")
      yield* expectReopened(StorageModel.empty)
    })
  },
  { name: "refuses a batch after a gap", run: expectRefused(append(block(5, 1)), "a gap") },
  { name: "refuses an overlapping batch", run: expectRefused(append(block(3, 2)), "an overlap") },
  { name: "refuses a gap within a batch", run: expectRefused(append(block(4, 1), block(6, 1)), "a gap") },
  {
    name: "refuses decreasing terms within a batch",
    run: expectRefused(append(block(4, 3), block(5, 2)), "a decreasing term")
  },
  { name: "refuses a gap after a truncation", run: expectRefused(truncate(2, block(4, 2)), "a gap") },
  {
    name: "refuses a batch that removes committed entries",
    run: expectRefused(truncate(2, block(2, 2)), "a loss of committed entries")
  },
  {
    name: "refuses a commit index after the end of the log",
    run: expectRefused(knowing(5, append(block(4, 1))), "a commit after the end of the log")
  }
]

/** For a service that keeps a separate store for each owner. */
const manyHomesCases: ReadonlyArray<ContractCase> = [
  {
    name: "keeps the nodes, groups and clusters apart",
    run: Effect.gen(function* () {
      // The other owners each differ from `home` in one part: the node, the group or the cluster.
      const owners = [
        home,
        ownerOf("n2"),
        ownerOf("n1", GroupId.make("other")),
        ownerOf("n1", defaultGroup, "another")
      ]
      // Each owner gets a different term, vote and number of entries, so that any mix-up shows.
      const batchesOf = (ownerIndex: number) => [
        vote(ownerIndex + 1, `n${ownerIndex}`, block(1, ownerIndex + 1, ownerIndex + 2))
      ]
      for (const [ownerIndex, owner] of owners.entries()) {
        yield* session(owner, (store) => writeAll(store, batchesOf(ownerIndex)))
      }
      for (const [ownerIndex, owner] of owners.entries()) {
        yield* expectReopened(sumOf(batchesOf(ownerIndex)), owner)
      }
    })
  },
  {
    name: "opens the stores of two nodes at the same time",
    run: session(home, (first) =>
      session(ownerOf("n2"), (second) =>
        Effect.gen(function* () {
          yield* first.write(append(block(1, 1)))
          yield* second.write(append(block(1, 2, 2)))
          yield* first.write(append(block(2, 1)))
        })
      )
    ).pipe(
      Effect.andThen(expectReopened(sumOf([append(block(1, 1, 1), block(2, 1))]))),
      Effect.andThen(expectReopened(sumOf([append(block(1, 2, 2))]), ownerOf("n2")))
    )
  }
]

/**
 * The case that `owner` cannot open a store that belongs to `home`. `what` says how the two owners differ.
 */
const foreignOwnerCase = (what: string, owner: StoreOwner): ContractCase => ({
  name: `refuses another ${what} and changes nothing`,
  run: Effect.gen(function* () {
    const batches = [vote(1, "n1", block(1, 1, 3))]
    yield* session(home, (store) => writeAll(store, batches))
    yield* expectReason(
      session(owner, () => Effect.void),
      "ForeignStore",
      `opening as another ${what}`
    )
    yield* expectReopened(sumOf(batches))
  })
})

/** For a service whose stores belong to a single node. */
const oneHomeCases: ReadonlyArray<ContractCase> = [
  foreignOwnerCase("node", ownerOf("n2")),
  foreignOwnerCase("cluster", ownerOf("n1", defaultGroup, "another"))
]

/** For a service whose test can simulate a power failure. */
const powerCases = <R>(
  losePower: (owner: StoreOwner) => Effect.Effect<void, never, R>
): ReadonlyArray<ContractCase<R>> => [
  {
    name: "keeps every acknowledged batch when the power fails",
    run: Effect.gen(function* () {
      const batches = [
        vote(1, "n1"),
        append(block(1, 1, 3)),
        truncate(2, block(2, 2)),
        append(block(3, 2, 2))
      ]
      // Each round writes one more batch and then cuts the power. The first round writes nothing.
      for (let countAfter = 0; countAfter <= batches.length; countAfter++) {
        const countBefore = Math.max(0, countAfter - 1)
        const before = sumOf(batches.slice(0, countBefore))
        yield* session(home, (store) =>
          Effect.gen(function* () {
            yield* expectStored(before, store, "after a power failure")
            yield* writeAll(store, batches.slice(countBefore, countAfter))
            yield* losePower(home)
          })
        )
        yield* expectReopened(sumOf(batches.slice(0, countAfter)))
      }
    })
  },
  {
    name: "refuses writes through a store that was opened before a power failure",
    run: Effect.gen(function* () {
      const stale = yield* session(home, (store) => Effect.as(losePower(home), store))
      yield* expectReason(stale.write(append(block(1, 1))), "IoFailed", "a write through the old store")
      yield* expectReopened(StorageModel.empty)
    })
  }
]
