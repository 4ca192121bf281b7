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
 * The cases for retained entries need a store that is not short of space. If it deletes whole files, they
 * must be smaller than 64 MiB.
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
   * "Many": the service has a store for each owner. "One": its stores belong to the first node that opens
   * one.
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
    run: writeReopening(script)
  })),
  ...[...longScripts, ...LogBaseScripts.longScripts].map((script) => ({
    name: script.name,
    run: writeThrough(script)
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

const writeThrough = ({ batches }: StorageScript) =>
  Effect.andThen(
    session(home, (store) => writeAll(store, batches)),
    expectReopened(sumOf(batches))
  )

/** Closes and reopens the store after each batch. */
const writeReopening = ({ batches }: StorageScript) =>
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

const expectRefused = (misfit: WriteBatch, what: string) =>
  Effect.gen(function* () {
    const written = [knowing(2, append(block(1, 1, 3)))]
    yield* session(home, (store) =>
      Effect.andThen(writeAll(store, written), expectDefect(store.write(misfit), what))
    )
    yield* expectReopened(sumOf(written))
  })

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
        const second = session(home, () => Effect.void)
        yield* expectReason(second, "StoreLocked", "a second open")
        yield* store.write(append(block(1, 1)))
        yield* expectReason(second, "StoreLocked", "a third open")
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

const manyHomesCases: ReadonlyArray<ContractCase> = [
  {
    name: "keeps the nodes, groups and clusters apart",
    run: Effect.gen(function* () {
      const owners = [
        home,
        ownerOf("n2"),
        ownerOf("n1", GroupId.make("other")),
        ownerOf("n1", defaultGroup, "another")
      ]
      const batchesOf = (position: number) => [
        vote(position + 1, `n${position}`, block(1, position + 1, position + 2))
      ]
      for (const [position, owner] of owners.entries()) {
        yield* session(owner, (store) => writeAll(store, batchesOf(position)))
      }
      for (const [position, owner] of owners.entries()) {
        yield* expectReopened(sumOf(batchesOf(position)), owner)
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

const foreign = (what: string, owner: StoreOwner): ContractCase => ({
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

const oneHomeCases: ReadonlyArray<ContractCase> = [
  foreign("node", ownerOf("n2")),
  foreign("cluster", ownerOf("n1", defaultGroup, "another"))
]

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
      for (let written = 0; written <= batches.length; written++) {
        const before = sumOf(batches.slice(0, Math.max(0, written - 1)))
        yield* session(home, (store) =>
          Effect.gen(function* () {
            yield* expectStored(before, store, "after a power failure")
            yield* writeAll(store, batches.slice(Math.max(0, written - 1), written))
            yield* losePower(home)
          })
        )
        yield* expectReopened(sumOf(batches.slice(0, written)))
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
