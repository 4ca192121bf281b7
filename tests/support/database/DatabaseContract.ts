/**
 * The tests that every implementation of the core's `DatabasePort` must pass. The real SQLite files and the
 * simulator's fake files both run them. There is no node: each case opens the files in a new directory, and
 * calls them as a node would. A case passes if its effect succeeds.
 *
 * - A _commit_ is a transaction of the database, and not Raft's commit. It need not survive a power failure
 *   until a _flush_ has made it durable.
 * - A _position_ is the bytes that are stored with a commit. A node uses them to record how much of the log
 *   it has applied.
 * - A _copy_ is the state of one commit as bytes, which `export` makes for a follower or for a backup.
 * - An _installation_ replaces the state with such bytes, in two steps: `install` stores them, and returns a
 *   function that switches to the new state.
 *
 * The state is always the list of the numbers from 1 to some last one, and that number names it:
 *
 * - `add(files, 4, 5)` appends the numbers from 4 to 5, without a commit.
 * - `addAndCommit(files, 1, 3)` appends those from 1 to 3, and commits with the position 3.
 * - `expectItems(files, 3, …)` expects the numbers from 1 to 3 in the open state.
 * - `expectCopy(copy, 3)` expects those numbers and the position 3 in a copy.
 * - `expectReopened(directory, 3)` expects the same after opening the files again. With several numbers, any
 *   of them will do, and `undefined` stands for the initial state.
 * - `copyOf(3)` makes the bytes of another node's copy with the numbers from 1 to 3.
 *
 * The files are closed with the Scope in which they were opened, so `Effect.scoped` is how a case closes
 * them.
 */
import { IoFailed, StorageError } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import {
  type ContractCase,
  type ContractOptions,
  expectEqual,
  type Kit,
  makeKit,
  chunksOf,
  positionOf,
  readAll
} from "./DatabaseContractKit.ts"
import { tableCases } from "./DatabaseTableCases.ts"
import { violated } from "@effect-raft/testing/internal/contracts/StorageContractKit"

/** All cases that apply to the state under test. Run each as a test: `it.live(name, () => run)`. */
export const cases = <State, R = never>(
  options: ContractOptions<State, R>
): ReadonlyArray<ContractCase<R>> => {
  const kit = makeKit(options)
  const { losePower } = options
  const scheduleTable = options.structure.databasePort?.schedule
  return [
    ...commitCases(kit),
    ...copyCases(kit),
    ...installCases(kit),
    ...(scheduleTable === undefined ? [] : tableCases(kit, scheduleTable)),
    ...(losePower === undefined ? [] : powerCases(kit, losePower))
  ]
}

const commitCases = <State, R>({
  add,
  addAndCommit,
  expectItems,
  expectReopened,
  open,
  test
}: Kit<State, R>) => [
  test("a new directory has the initial state and no position, even after uncommitted changes", (directory) =>
    Effect.gen(function* () {
      yield* expectReopened(directory, undefined)
      yield* Effect.scoped(Effect.map(open(directory), (files) => add(files, 1, 3)))
      yield* expectReopened(directory, undefined)
    })),
  test("closing keeps the last commit with its position, and discards later changes", (directory) =>
    Effect.gen(function* () {
      // Each round commits three more numbers, in two commits, and then adds two that it does not commit.
      for (const last of [3, 6, 9]) {
        yield* Effect.gen(function* () {
          const files = yield* open(directory)
          yield* addAndCommit(files, last - 2, last - 1)
          yield* addAndCommit(files, last, last)
          add(files, last + 1, last + 2)
          yield* expectItems(files, last + 2, "before a commit")
        }).pipe(Effect.scoped)
        yield* expectReopened(directory, last)
      }
    })),
  test("a commit without changes stores its position, even one of 200 KB", (directory) =>
    Effect.gen(function* () {
      // 251 is prime, so the pattern does not line up with pages or buffers.
      const position = Uint8Array.from({ length: 200_000 }, (_, at) => at % 251)
      yield* Effect.scoped(Effect.map(open(directory), (files) => files.commit(position)))
      const reopened = yield* open(directory)
      yield* expectEqual(reopened.recovered, position, "the position")
    })),
  test("changes and commits are possible during a flush, and a flush itself commits nothing", (directory) =>
    Effect.gen(function* () {
      yield* Effect.gen(function* () {
        const files = yield* open(directory)
        yield* addAndCommit(files, 1, 2)
        add(files, 3, 3)
        const flushing = yield* Effect.forkChild(files.flush, { startImmediately: true })
        yield* addAndCommit(files, 4, 4)
        add(files, 5, 5)
        yield* Fiber.join(flushing)
        yield* files.flush
        yield* expectItems(files, 5, "after a flush")
      }).pipe(Effect.scoped)
      // The number 5 was there during the last flush, but was never committed.
      yield* expectReopened(directory, 4)
    }))
]

const copyCases = <State, R>(kit: Kit<State, R>) => {
  const { add, addAndCommit, expectCopy, expectItems, open, test } = kit
  return [
    test("a copy has the last commit and no later change", (directory) =>
      Effect.gen(function* () {
        const files = yield* open(directory)
        yield* addAndCommit(files, 1, 3)
        add(files, 4, 5)
        yield* expectCopy(yield* files.export(Effect.void), 3)
        yield* expectItems(files, 5, "after an export")
        if (!(files.sizeBytes() > 0)) return yield* violated(`sizeBytes is ${files.sizeBytes()}`)
      })),
    test("reopened files can be copied before they have made a new commit", (directory) =>
      Effect.gen(function* () {
        yield* Effect.scoped(Effect.flatMap(open(directory), (files) => addAndCommit(files, 1, 3)))
        const reopened = yield* open(directory)
        yield* expectCopy(yield* reopened.export(Effect.void), 3)
      })),
    test("export runs onPinned, and its copy includes no commit that is made from then on", (directory) =>
      Effect.gen(function* () {
        const files = yield* open(directory)
        yield* addAndCommit(files, 1, 200)
        // By running `onPinned`, the database tells the node that it may commit again. This test does so at
        // once.
        let isPinned = false
        const onPinned = Effect.suspend(() => {
          isPinned = true
          return Effect.orDie(addAndCommit(files, 201, 210))
        })
        const copy = yield* files.export(onPinned)
        if (!isPinned) return yield* violated("export has returned without running onPinned")
        yield* expectCopy(copy, 200)
        yield* expectCopy(yield* files.export(Effect.void), 210)
      })),
    test("two copies made during further commits each hold exactly one committed state", (directory) =>
      Effect.gen(function* () {
        const files = yield* open(directory)
        yield* addAndCommit(files, 1, 200)
        const exporting = yield* Effect.forkChild(
          Effect.all([files.export(Effect.void), files.export(Effect.void)], { concurrency: 2 })
        )
        // The exports get their turns while an odd number is uncommitted. No copy may end with such a number.
        let last = 200
        for (; last < 300; last += 2) {
          add(files, last + 1, last + 1)
          yield* Effect.yieldNow
          yield* addAndCommit(files, last + 2, last + 2)
        }
        for (const copy of yield* Fiber.join(exporting)) yield* expectCopy(copy, 200, last)
      })),
    test("a copy can be reread from any offset after later commits and after another copy is closed", (directory) =>
      Effect.gen(function* () {
        const files = yield* open(directory)
        yield* addAndCommit(files, 1, 50)
        const copy = yield* files.export(Effect.void)
        const bytes = yield* readAll(copy)

        // The database moves on, and a second copy is made and closed.
        yield* addAndCommit(files, 51, 60)
        yield* files.flush
        yield* Effect.scoped(Effect.flatMap(files.export(Effect.void), (other) => expectCopy(other, 60)))

        // Read the first copy again, from offsets in no particular order, and in pieces of an odd size.
        for (const offset of [bytes.byteLength - 1, 0, Math.floor(bytes.byteLength / 2), 1]) {
          const again = yield* readAll(copy, { offset, maxBytes: 1_001 })
          yield* expectEqual(again, bytes.subarray(offset), `the copy from byte ${offset}`)
        }
      }))
  ]
}

const installCases = <State, R>(kit: Kit<State, R>) => {
  const { add, addAndCommit, copyOf, expectCopy, expectItems, expectReopened, open, snapshotOf, test } = kit
  /** The two kinds of bytes that `install` must accept. */
  const validSources = { "a copy": copyOf, "a snapshot of an in-memory state": snapshotOf }
  const readError = new StorageError({
    reason: new IoFailed({ operation: "read", location: "a snapshot", detail: "EIO" })
  })
  /** Ways to turn the bytes of a valid copy into a stream that `install` must reject. */
  const invalidSources: Record<string, (valid: Uint8Array) => Stream.Stream<Uint8Array, StorageError>> = {
    "no bytes": () => Stream.empty,
    "meaningless bytes": (valid) => chunksOf(valid.map((_, at) => at % 7)),
    "half of a copy": (valid) => chunksOf(valid.subarray(0, Math.floor(valid.byteLength / 2))),
    "a copy without its last byte": (valid) => chunksOf(valid.subarray(0, -1)),
    "a stream that fails at its end": (valid) => Stream.concat(chunksOf(valid), Stream.fail(readError))
  }
  return [
    ...Object.entries(validSources).map(([source, bytesOf]) =>
      test(`installing ${source} replaces the state, but only at the switch`, (directory) =>
        Effect.gen(function* () {
          const bytes = yield* bytesOf(100)
          yield* Effect.gen(function* () {
            const files = yield* open(directory)
            const originalState = files.state
            yield* addAndCommit(files, 1, 2)
            add(files, 3, 3)

            // The old state stays visible while the chunks are read, and until the switch.
            const chunks = Stream.tap(chunksOf(bytes), () =>
              Effect.orDie(expectItems(files, 3, "during an installation"))
            )
            const switchState = yield* files.install(chunks, positionOf(100))
            yield* expectItems(files, 3, "before the switch")

            // The switch changes the state in place, and makes the installed state the last commit.
            switchState()
            if (files.state !== originalState)
              return yield* violated("the state is another object after an installation")
            yield* expectItems(files, 100, "after the switch")
            yield* expectCopy(yield* files.export(Effect.void), 100)

            // A change after the switch is uncommitted, so closing discards it.
            add(files, 101, 101)
          }).pipe(Effect.scoped)
          yield* expectReopened(directory, 100)
        }))
    ),
    test("an installation stores the position that it is given, and not that of the copy", (directory) =>
      Effect.gen(function* () {
        const chunks = chunksOf(yield* copyOf(5))
        yield* Effect.gen(function* () {
          const files = yield* open(directory)
          const switchState = yield* files.install(chunks, positionOf(1_000))
          switchState()
        }).pipe(Effect.scoped)
        const reopened = yield* open(directory)
        yield* expectEqual(reopened.recovered, positionOf(1_000), "the position")
        yield* expectItems(reopened, 5, "opened again")
      })),
    test("after installations, commits and flushes still work, and an earlier copy is still readable", (directory) =>
      Effect.gen(function* () {
        yield* Effect.gen(function* () {
          const files = yield* open(directory)
          yield* addAndCommit(files, 1, 2)
          const earlier = yield* files.export(Effect.void)
          for (const last of [10, 20]) {
            const switchState = yield* files.install(chunksOf(yield* copyOf(last)), positionOf(last))
            switchState()
            yield* addAndCommit(files, last + 1, last + 2)
            yield* files.flush
          }
          yield* expectCopy(earlier, 2)
        }).pipe(Effect.scoped)
        yield* expectReopened(directory, 22)
      })),
    test("closing between an installation and its switch leaves either the old or the new state", (directory) =>
      Effect.gen(function* () {
        yield* Effect.gen(function* () {
          const files = yield* open(directory)
          yield* addAndCommit(files, 1, 2)
          yield* files.install(chunksOf(yield* copyOf(10)), positionOf(10))
        }).pipe(Effect.scoped)
        yield* expectReopened(directory, 2, 10)
      })),
    ...Object.entries(invalidSources).map(([what, spoil]) =>
      test(`the installation of ${what} fails and changes nothing`, (directory) =>
        Effect.gen(function* () {
          const chunks = spoil(yield* copyOf(100))
          yield* Effect.gen(function* () {
            const files = yield* open(directory)
            yield* addAndCommit(files, 1, 2)
            add(files, 3, 3)
            const exit = yield* Effect.exit(files.install(chunks, positionOf(100)))
            if (!Exit.hasFails(exit))
              return yield* violated(`expected a StorageError, but got ${String(exit)}`)
            yield* expectItems(files, 3, "after a failed installation")
            yield* addAndCommit(files, 4, 4)
          }).pipe(Effect.scoped)
          yield* expectReopened(directory, 4)
        }))
    )
  ]
}

const powerCases = <State, R>(
  { add, addAndCommit, copyOf, expectReopened, open, test }: Kit<State, R>,
  losePower: NonNullable<ContractOptions<State, R>["losePower"]>
) => [
  test("a power failure leaves the state of the last flushed commit, or of a later one", (directory) =>
    Effect.gen(function* () {
      yield* Effect.gen(function* () {
        const files = yield* open(directory)
        yield* addAndCommit(files, 1, 2)
        yield* addAndCommit(files, 3, 4)
        yield* files.flush
        yield* addAndCommit(files, 5, 6)
        yield* addAndCommit(files, 7, 8)
        add(files, 9, 9)
        yield* losePower(directory)
      }).pipe(Effect.scoped)
      yield* expectReopened(directory, 4, 6, 8)
    })),
  test("a commit that was never flushed survives a power failure once the files have been reopened", (directory) =>
    Effect.gen(function* () {
      yield* Effect.scoped(Effect.flatMap(open(directory), (files) => addAndCommit(files, 1, 2)))
      yield* Effect.scoped(Effect.andThen(open(directory), losePower(directory)))
      yield* expectReopened(directory, 2)
    })),
  test("an installed state survives a power failure", (directory) =>
    Effect.gen(function* () {
      yield* Effect.gen(function* () {
        const files = yield* open(directory)
        yield* addAndCommit(files, 1, 2)
        const switchState = yield* files.install(chunksOf(yield* copyOf(10)), positionOf(10))
        switchState()
        yield* losePower(directory)
      }).pipe(Effect.scoped)
      yield* expectReopened(directory, 10)
    }))
]
