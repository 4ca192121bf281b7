/**
 * The requirements for every database (the module `DatabasePort` of the core), which SQLite's files and the
 * simulator's must meet.
 *
 * A case passes if its effect succeeds. The cases use the state as a list of numbers, and each gets new
 * directories.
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

/** All cases that apply to the state. Run each as a test: `it.live(name, () => run)`. */
export const cases = <State, R = never>(
  options: ContractOptions<State, R>
): ReadonlyArray<ContractCase<R>> => {
  const kit = makeKit(options)
  const { losePower } = options
  const table = options.structure.databasePort?.schedule
  return [
    ...commitCases(kit),
    ...copyCases(kit),
    ...installCases(kit),
    ...(table === undefined ? [] : tableCases(kit, table)),
    ...(losePower === undefined ? [] : powerCases(kit, losePower))
  ]
}

const commitCases = <State, R>({ add, commit, expectItems, expectReopened, open, test }: Kit<State, R>) => [
  test("a new directory has the initial state and no position, also after changes without a commit", (directory) =>
    Effect.gen(function* () {
      yield* expectReopened(directory, undefined)
      yield* Effect.scoped(Effect.map(open(directory), (files) => add(files, 1, 3)))
      yield* expectReopened(directory, undefined)
    })),
  test("closing keeps the last commit with its position, and discards later changes", (directory) =>
    Effect.gen(function* () {
      for (const last of [3, 6, 9]) {
        yield* Effect.gen(function* () {
          const files = yield* open(directory)
          yield* commit(files, last - 2, last - 1)
          yield* commit(files, last, last)
          add(files, last + 1, last + 2)
          yield* expectItems(files, last + 2, "before a commit")
        }).pipe(Effect.scoped)
        yield* expectReopened(directory, last)
      }
    })),
  test("a commit without changes stores its position, also a large one", (directory) =>
    Effect.gen(function* () {
      const position = Uint8Array.from({ length: 200_000 }, (_, at) => at % 251)
      yield* Effect.scoped(Effect.map(open(directory), (files) => files.commit(position)))
      yield* expectEqual((yield* open(directory)).recovered, position, "the position")
    })),
  test("commands and commits continue during a flush, which commits nothing", (directory) =>
    Effect.gen(function* () {
      yield* Effect.gen(function* () {
        const files = yield* open(directory)
        yield* commit(files, 1, 2)
        add(files, 3, 3)
        const flushing = yield* Effect.forkChild(files.flush, { startImmediately: true })
        yield* commit(files, 4, 4)
        add(files, 5, 5)
        yield* Fiber.join(flushing)
        yield* files.flush
        yield* expectItems(files, 5, "after a flush")
      }).pipe(Effect.scoped)
      yield* expectReopened(directory, 4)
    }))
]

const copyCases = <State, R>(kit: Kit<State, R>) => {
  const { add, commit, expectCopy, expectItems, open, test } = kit
  return [
    test("a copy has the last commit and no later change", (directory) =>
      Effect.gen(function* () {
        const files = yield* open(directory)
        yield* commit(files, 1, 3)
        add(files, 4, 5)
        yield* expectCopy(yield* files.export(Effect.void), [3, 3])
        yield* expectItems(files, 5, "after an export")
        if (!(files.sizeBytes() > 0)) return yield* violated(`sizeBytes is ${files.sizeBytes()}`)
      })),
    test("a recovered state can be copied before any commit", (directory) =>
      Effect.gen(function* () {
        yield* Effect.scoped(Effect.flatMap(open(directory), (files) => commit(files, 1, 3)))
        yield* expectCopy(yield* (yield* open(directory)).export(Effect.void), [3, 3])
      })),
    test("a copy runs onPinned, and has no commit that is made after that", (directory) =>
      Effect.gen(function* () {
        const files = yield* open(directory)
        yield* commit(files, 1, 200)
        let isPinned = false
        const onPinned = Effect.suspend(() => ((isPinned = true), Effect.orDie(commit(files, 201, 210))))
        const copy = yield* files.export(onPinned)
        if (!isPinned) return yield* violated("export has returned without running onPinned")
        yield* expectCopy(copy, [200, 200])
        yield* expectCopy(yield* files.export(Effect.void), [210, 210])
      })),
    test("copies that are made while commands continue have one commit each", (directory) =>
      Effect.gen(function* () {
        const files = yield* open(directory)
        yield* commit(files, 1, 200)
        const exporting = yield* Effect.forkChild(
          Effect.all([files.export(Effect.void), files.export(Effect.void)], { concurrency: 2 })
        )
        let last = 200
        for (; last < 300; last += 2) {
          add(files, last + 1, last + 1)
          yield* Effect.yieldNow
          yield* commit(files, last + 2, last + 2)
        }
        for (const copy of yield* Fiber.join(exporting)) yield* expectCopy(copy, [200, last])
      })),
    test("a copy can be read again at any offset, after later commits and the end of another copy", (directory) =>
      Effect.gen(function* () {
        const files = yield* open(directory)
        yield* commit(files, 1, 50)
        const copy = yield* files.export(Effect.void)
        const bytes = yield* readAll(copy)
        yield* commit(files, 51, 60)
        yield* files.flush
        yield* Effect.scoped(
          Effect.flatMap(files.export(Effect.void), (other) => expectCopy(other, [60, 60]))
        )
        for (const offset of [bytes.byteLength - 1, 0, bytes.byteLength >> 1, 1]) {
          const again = yield* readAll(copy, { offset, maxBytes: 1_001 })
          yield* expectEqual(again, bytes.subarray(offset), `the copy from byte ${offset}`)
        }
      }))
  ]
}

const installCases = <State, R>(kit: Kit<State, R>) => {
  const { add, commit, copyOf, expectCopy, expectItems, expectReopened, open, snapshotOf, test } = kit
  const sources = { "a copy": copyOf, "a snapshot of a state in memory": snapshotOf }
  const lost = new StorageError({
    reason: new IoFailed({ operation: "read", location: "a snapshot", detail: "EIO" })
  })
  const invalid: Record<string, (valid: Uint8Array) => Stream.Stream<Uint8Array, StorageError>> = {
    "no bytes": () => Stream.empty,
    "other bytes": (valid) => chunksOf(valid.map((_, at) => at % 7)),
    "half of a copy": (valid) => chunksOf(valid.subarray(0, valid.byteLength >> 1)),
    "a copy without its last byte": (valid) => chunksOf(valid.subarray(0, -1)),
    "a stream that fails at its end": (valid) => Stream.concat(chunksOf(valid), Stream.fail(lost))
  }
  return [
    ...Object.entries(sources).map(([source, bytesOf]) =>
      test(`${source} replaces the state, but not before the returned function is called`, (directory) =>
        Effect.gen(function* () {
          const bytes = yield* bytesOf(100)
          yield* Effect.gen(function* () {
            const files = yield* open(directory)
            const { state } = files
            yield* commit(files, 1, 2)
            add(files, 3, 3)
            const chunks = Stream.tap(chunksOf(bytes), () =>
              Effect.orDie(expectItems(files, 3, "during an installation"))
            )
            const replace = yield* files.install(chunks, positionOf(100))
            yield* expectItems(files, 3, "before the switch")
            replace()
            if (files.state !== state)
              return yield* violated("the state is another object after an installation")
            yield* expectItems(files, 100, "after the switch")
            yield* expectCopy(yield* files.export(Effect.void), [100, 100])
            add(files, 101, 101)
          }).pipe(Effect.scoped)
          yield* expectReopened(directory, 100)
        }))
    ),
    test("an installation stores its own position, not that of the copy", (directory) =>
      Effect.gen(function* () {
        const chunks = chunksOf(yield* copyOf(5))
        yield* Effect.gen(function* () {
          const replace = yield* (yield* open(directory)).install(chunks, positionOf(1_000))
          replace()
        }).pipe(Effect.scoped)
        const files = yield* open(directory)
        yield* expectEqual(files.recovered, positionOf(1_000), "the position")
        yield* expectItems(files, 5, "opened again")
      })),
    test("commits, flushes and an earlier copy continue after installations", (directory) =>
      Effect.gen(function* () {
        yield* Effect.gen(function* () {
          const files = yield* open(directory)
          yield* commit(files, 1, 2)
          const earlier = yield* files.export(Effect.void)
          for (const last of [10, 20]) {
            const replace = yield* files.install(chunksOf(yield* copyOf(last)), positionOf(last))
            replace()
            yield* commit(files, last + 1, last + 2)
            yield* files.flush
          }
          yield* expectCopy(earlier, [2, 2])
        }).pipe(Effect.scoped)
        yield* expectReopened(directory, 22)
      })),
    test("an installation without the switch leaves one of the two states", (directory) =>
      Effect.gen(function* () {
        yield* Effect.gen(function* () {
          const files = yield* open(directory)
          yield* commit(files, 1, 2)
          yield* files.install(chunksOf(yield* copyOf(10)), positionOf(10))
        }).pipe(Effect.scoped)
        yield* expectReopened(directory, 2, 10)
      })),
    ...Object.entries(invalid).map(([what, spoil]) =>
      test(`the installation of ${what} fails and changes nothing`, (directory) =>
        Effect.gen(function* () {
          const chunks = spoil(yield* copyOf(100))
          yield* Effect.gen(function* () {
            const files = yield* open(directory)
            yield* commit(files, 1, 2)
            add(files, 3, 3)
            const exit = yield* Effect.exit(files.install(chunks, positionOf(100)))
            if (!Exit.hasFails(exit))
              return yield* violated(`expected a StorageError, but got ${String(exit)}`)
            yield* expectItems(files, 3, "after a failed installation")
            yield* commit(files, 4, 4)
          }).pipe(Effect.scoped)
          yield* expectReopened(directory, 4)
        }))
    )
  ]
}

const powerCases = <State, R>(
  { add, commit, copyOf, expectReopened, open, test }: Kit<State, R>,
  losePower: NonNullable<ContractOptions<State, R>["losePower"]>
) => [
  test("a power failure leaves one commit, and none before the last flush", (directory) =>
    Effect.gen(function* () {
      yield* Effect.gen(function* () {
        const files = yield* open(directory)
        yield* commit(files, 1, 2)
        yield* commit(files, 3, 4)
        yield* files.flush
        yield* commit(files, 5, 6)
        yield* commit(files, 7, 8)
        add(files, 9, 9)
        yield* losePower(directory)
      }).pipe(Effect.scoped)
      yield* expectReopened(directory, 4, 6, 8)
    })),
  test("a recovered commit survives a power failure", (directory) =>
    Effect.gen(function* () {
      yield* Effect.scoped(Effect.flatMap(open(directory), (files) => commit(files, 1, 2)))
      yield* Effect.scoped(Effect.andThen(open(directory), losePower(directory)))
      yield* expectReopened(directory, 2)
    })),
  test("an installed state survives a power failure", (directory) =>
    Effect.gen(function* () {
      yield* Effect.gen(function* () {
        const files = yield* open(directory)
        yield* commit(files, 1, 2)
        const replace = yield* files.install(chunksOf(yield* copyOf(10)), positionOf(10))
        replace()
        yield* losePower(directory)
      }).pipe(Effect.scoped)
      yield* expectReopened(directory, 10)
    }))
]
