/**
 * The requirements for every `OnDiskStateMachine`, as named effects for any test runner.
 *
 * A case passes if its effect succeeds. Each case uses its own location names, so they can all share one
 * empty directory:
 *
 * ```ts
 * const open = (name: string) => MyEngine.layer(`${directory}/${name}`)
 *
 * for (const { name, run } of OnDiskStateMachineContract.cases({ open, commands, observe })) {
 *   it.effect(name, () => run)
 * }
 * ```
 *
 * The cases can interrupt and close a real engine, but they cannot cut its power. So they can detect a no-op
 * `flush` only if the engine runs on `RaftTest.Disk`.
 *
 * @since 0.1.0
 */
import type { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import { IoFailed, StorageError } from "@effect-raft/core/RaftStorage"
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { type Case, ContractViolation } from "./Contract.ts"
import {
  collect,
  crashAtWait,
  type Engine,
  expectSame,
  inChunks,
  makeSessions,
  positionAt,
  type Session,
  violated
} from "./internal/contracts/EngineContractKit.ts"
import type { Disk } from "./internal/disk/ServiceDisk.ts"
import * as Difference from "./internal/invariants/Difference.ts"

/**
 * The engine under test. `A` is what its layer provides besides the port.
 *
 * @since 0.1.0
 * @category models
 */
export interface ContractOptions<A = never, R = never> {
  /**
   * Opens the engine at the named location; the name can be used as a directory name. A new location is
   * empty, and a reopened one still has its data. The layer may ask for a `RaftTest.Disk`, which has the same
   * name.
   */
  readonly open: (name: string) => Layer.Layer<A | OnDiskStateMachine, unknown, R>
  /**
   * At least four commands, which are applied in this order to an empty engine. Both halves of the list must
   * change the state. The cases find more bugs if later commands depend on earlier ones, and if the second
   * half creates keys that the first does not.
   */
  readonly commands: ReadonlyArray<Uint8Array>
  /**
   * Reads the whole state as plain data, without the position. Read it as your queries do, and not through
   * `export`, which the suite checks against it. Default: the rows on `RaftTest.Disk`, so a real engine needs
   * this option.
   */
  readonly observe?: Effect.Effect<unknown, unknown, A | OnDiskStateMachine | Disk> | undefined
}

const schema = OptionSchema.struct<ContractOptions>()({
  open: OptionSchema.Callback,
  commands: Schema.Array(Schema.Uint8Array),
  observe: Schema.optional(OptionSchema.opaque("an Effect", Effect.isEffect))
})

/**
 * All cases. An engine error also fails the case with `ContractViolation`.
 *
 * @since 0.1.0
 * @category functions
 */
export const cases = <A = never, R = never>(
  options: ContractOptions<A, R>
): ReadonlyArray<Case<never, Exclude<R, Disk>>> =>
  Object.entries(requirements).map(([name, check], at) => ({
    name,
    run: Effect.suspend(() => {
      const { commands } = OptionSchema.decodeOrThrow(schema, options)
      const session = makeSessions(options, `case${at + 1}`)
      return Effect.flatMap(makeSample(session, commands), (sample) => check(session, sample))
    }).pipe(
      Effect.mapError((error) =>
        error instanceof ContractViolation
          ? error
          : new ContractViolation({ detail: `the engine failed: ${Cause.pretty(Cause.fail(error))}` })
      )
    )
  }))

/**
 * The commands in two halves, and an engine's state after each half when it applies one command at a time.
 */
const makeSample = Effect.fnUntraced(function* (session: Session, all: ReadonlyArray<Uint8Array>) {
  if (all.length < 4) return yield* violated(`expected at least 4 commands, got ${all.length}`)
  const middle = Math.ceil(all.length / 2)
  const stage = Effect.fnUntraced(function* (
    engine: Engine,
    commands: ReadonlyArray<Uint8Array>,
    from: number
  ) {
    const results = yield* applyInBatches(engine, commands, 1, from)
    return { commands, results, bytes: yield* engine.exported, state: yield* engine.state }
  })
  const [empty, first, second] = yield* session("sample", (engine) =>
    Effect.all([
      stage(engine, [], 0),
      stage(engine, all.slice(0, middle), 0),
      stage(engine, all.slice(middle), middle)
    ])
  )
  if (isSame(empty.state, first.state) || isSame(first.state, second.state))
    return yield* violated(
      "each half of the commands must change the state, or the cases would test nothing. If the engine does not keep its data on RaftTest.Disk, pass `observe`, an effect that reads the whole state"
    )
  return { all, empty, first, second }
})

type Sample = Effect.Success<ReturnType<typeof makeSample>>

const isSame = (one: unknown, other: unknown): boolean => Difference.find(one, other) === undefined

/**
 * Returns the results as arrays of numbers, so that a `Buffer` equals a `Uint8Array`. `from` is the number of
 * earlier commands.
 */
const applyInBatches = Effect.fnUntraced(function* (
  engine: Engine,
  commands: ReadonlyArray<Uint8Array>,
  size: number = commands.length,
  from: number = 0
) {
  const results: Array<Uint8Array> = []
  for (let at = 0; at < commands.length; at += size) {
    const batch = commands.slice(at, at + size).map((command) => new Uint8Array(command))
    const replies = yield* engine.apply(batch, positionAt(from + at + batch.length), from + at)
    if (replies.length !== batch.length || !replies.every((reply) => reply instanceof Uint8Array))
      return yield* violated(`apply must return one Uint8Array for each of its ${batch.length} commands`)
    results.push(...replies)
  }
  return results.map((result) => Array.from(result))
})

const expectState = (what: string, engine: Engine, expected: { readonly state: unknown }) =>
  Effect.flatMap(engine.state, (state) => expectSame(what, state, expected.state))

const expectPosition = (what: string, engine: Engine, expected: string | undefined) =>
  Effect.flatMap(engine.position, (position) => expectSame(what, position, expected, "position"))

const expectEmpty = (what: string, engine: Engine, expected: boolean) =>
  Effect.flatMap(engine.isEmpty, (isEmpty) => expectSame(what, isEmpty, expected, "isEmpty"))

/** Makes the same calls that Raft makes to install a copy. */
const install = (engine: Engine, bytes: Uint8Array, chunkBytes = 64) =>
  Effect.all(
    [
      engine.install(inChunks(bytes, chunkBytes)),
      engine.flush,
      engine.apply([], positionAt(99)),
      engine.flush
    ],
    { discard: true }
  )

/** The maximum number of crash points tried per call, because each attempt opens a new engine. */
const maxCrashes = 40

const readFailed = new StorageError({
  reason: new IoFailed({
    operation: "read",
    location: "the snapshot",
    detail: "the contract suite truncated it"
  })
})

const requirements: Record<string, (session: Session, sample: Sample) => Effect.Effect<unknown, unknown>> = {
  "a new engine is empty and has no position, even after it is reopened": (session) =>
    Effect.forEach(["at first", "reopened"], (when) =>
      session("new", (engine) =>
        Effect.andThen(expectPosition(when, engine, undefined), expectEmpty(when, engine, true))
      )
    ),

  "an engine with data is not empty, even if only an install has written to it": (session, { all, first }) =>
    Effect.all([
      session("applied", (engine) =>
        Effect.andThen(applyInBatches(engine, all), expectEmpty("after apply", engine, false))
      ),
      session("installed", (engine) =>
        Effect.andThen(engine.install(inChunks(first.bytes, 64)), engine.flush)
      ),
      session("installed", (engine) => expectEmpty("after install", engine, false))
    ]),

  "a reopened engine keeps its position, and continues from its state": (session, { first, second }) =>
    Effect.andThen(
      session("reopened", (engine) => Effect.andThen(applyInBatches(engine, first.commands), engine.flush)),
      session(
        "reopened",
        Effect.fnUntraced(function* (engine) {
          yield* expectPosition("reopened", engine, positionAt(first.commands.length))
          const results = yield* applyInBatches(engine, second.commands, 1, first.commands.length)
          yield* expectSame("reopened", results, second.results, "results")
          yield* expectState("reopened", engine, second)
        })
      )
    ),

  "an empty batch stores its position, and changes nothing else": Effect.fnUntraced(function* (
    session,
    { first }
  ) {
    const position = positionAt(999_999_999_999_999)
    yield* session(
      "empty",
      Effect.fnUntraced(function* (engine) {
        yield* applyInBatches(engine, first.commands)
        yield* expectSame("for an empty batch", yield* engine.apply([], position), [], "results")
        yield* engine.flush
      })
    )
    yield* session("empty", (engine) =>
      Effect.andThen(
        expectPosition("after an empty batch", engine, position),
        expectState("after an empty batch", engine, first)
      )
    )
  }),

  "the results and the state do not depend on how the commands are divided into batches": (
    session,
    { all, first, second }
  ) =>
    Effect.forEach([2, 3, all.length], (size) =>
      session(
        `batches${size}`,
        Effect.fnUntraced(function* (engine) {
          const what = `with batches of ${size} commands instead of 1`
          const results = yield* applyInBatches(engine, all, size)
          yield* expectSame(what, results, [...first.results, ...second.results], "results")
          yield* expectState(what, engine, second)
        })
      )
    ),

  "after a crash in apply, the engine has both the effects and the position, or neither": Effect.fnUntraced(
    function* (session, { all, first, second }) {
      const [before, after] = [positionAt(first.commands.length), positionAt(all.length)]
      // The writes come last, after any number of reads, so every wait is tried.
      for (let wait = 1, hasCrashed = true; hasCrashed; wait++) {
        hasCrashed = yield* session(`crash${wait}`, (engine) =>
          applyInBatches(engine, first.commands).pipe(
            Effect.andThen(engine.flush),
            Effect.andThen(
              crashAtWait(engine, wait, engine.apply(second.commands, after, first.commands.length))
            )
          )
        )
        yield* session(
          `crash${wait}`,
          Effect.fnUntraced(function* (engine) {
            const isApplied = (yield* engine.position) === after
            const what = `after a crash at wait ${wait} of apply, with the ${isApplied ? "new" : "old"} position`
            if (!isApplied) yield* expectPosition(what, engine, before)
            yield* expectState(what, engine, isApplied ? second : first)
          })
        )
      }
    }
  ),

  "flushed data survives a power failure": (session, { all, second }) =>
    Effect.andThen(
      session("flushed", (engine) =>
        Effect.map(Effect.andThen(applyInBatches(engine, all), engine.flush), () => engine.crash("Lost"))
      ),
      session("flushed", (engine) =>
        Effect.andThen(
          expectPosition("after a flush and a power failure", engine, positionAt(all.length)),
          expectState("after a flush and a power failure", engine, second)
        )
      )
    ),

  "each of several open exports keeps the state from when it was taken": Effect.fnUntraced(function* (
    session,
    { empty, first, second }
  ) {
    const copies = yield* session(
      "exporting",
      Effect.fnUntraced(function* (engine) {
        const ofEmpty = yield* engine.export
        yield* applyInBatches(engine, first.commands)
        const ofFirst = yield* engine.export
        const abandoned = yield* Scope.fork(yield* Effect.scope)
        yield* Stream.runHead(yield* Scope.provide(engine.export, abandoned))
        yield* applyInBatches(engine, second.commands, 1, first.commands.length)
        yield* engine.flush
        yield* Scope.close(abandoned, Exit.void)
        return yield* Effect.forEach([ofEmpty, ofFirst, yield* engine.export], collect)
      })
    )
    for (const [at, expected] of [empty, first, second].entries()) {
      const what = `in the copy from export ${at + 1} of 3, all of which were read after the last command`
      yield* session(`copy${at}`, (engine) =>
        Effect.andThen(install(engine, copies[at]!), expectState(what, engine, expected))
      )
    }
  }),

  "an install replaces all data, whatever the size of its chunks": (session, { all, empty, first, second }) =>
    Effect.forEach([1, 7, 1_000_000], (chunkBytes) => {
      const what = `after an install in chunks of ${chunkBytes} bytes`
      const replace = Effect.fnUntraced(function* (engine: Engine) {
        yield* applyInBatches(engine, all)
        yield* install(engine, first.bytes, chunkBytes)
        yield* expectState(what, engine, first)
        const results = yield* applyInBatches(engine, second.commands, 1, first.commands.length)
        yield* expectSame(`${what} and more commands`, results, second.results, "results")
        yield* expectState(`${what} and more commands`, engine, second)
        yield* install(engine, empty.bytes, chunkBytes)
        engine.crash("Lost")
      })
      return Effect.andThen(
        session(`chunks${chunkBytes}`, replace),
        session(`chunks${chunkBytes}`, (engine) =>
          Effect.andThen(
            expectPosition(`${what}, reopened`, engine, positionAt(99)),
            expectState(`${what} of an empty state, reopened`, engine, empty)
          )
        )
      )
    }),

  "an install fails if its stream does, and can be repeated when the engine is reopened": Effect.fnUntraced(
    function* (session, { all, first }) {
      const half = inChunks(first.bytes.subarray(0, Math.floor(first.bytes.byteLength / 2)), 64)
      const exit = yield* session("cut", (engine) =>
        Effect.andThen(
          applyInBatches(engine, all),
          Effect.exit(engine.install(Stream.concat(half, Stream.fail(readFailed))))
        )
      )
      if (Exit.isSuccess(exit)) return yield* violated("an install succeeded even though its stream failed")
      yield* session("cut", (engine) => repeatInstall("after a failed install", engine, first))
    }
  ),

  "after a crash in an install, the engine opens and the install can be repeated": Effect.fnUntraced(
    function* (session, { all, first }) {
      for (let wait = 1, hasCrashed = true; hasCrashed && wait <= maxCrashes; wait++) {
        hasCrashed = yield* session(`crash${wait}`, (engine) =>
          Effect.andThen(
            applyInBatches(engine, all),
            crashAtWait(engine, wait, engine.install(inChunks(first.bytes, 64)))
          )
        )
        yield* session(`crash${wait}`, (engine) =>
          repeatInstall(`after a crash at wait ${wait} of an install`, engine, first)
        )
      }
    }
  ),

  "an engine that reports its size returns a number of bytes": (session, { all }) =>
    session(
      "measured",
      Effect.fnUntraced(function* (engine) {
        if (engine.sizeBytes === undefined) return
        for (const commands of [[], all]) {
          yield* Effect.andThen(applyInBatches(engine, commands), engine.flush)
          const bytes = yield* engine.sizeBytes
          if (!Number.isFinite(bytes) || bytes < 0)
            return yield* violated(
              `sizeBytes is the ${typeof bytes} ${bytes}, expected a number of 0 or more`
            )
        }
      })
    )
}

/** A node reads the position at every start, whatever the install left behind. */
const repeatInstall = (when: string, engine: Engine, copy: Sample["first"]) =>
  Effect.all([engine.position, install(engine, copy.bytes), expectState(`${when} and a retry`, engine, copy)])
