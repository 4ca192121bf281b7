/**
 * Tools for the cases of the contract of `OnDiskStateMachine`: engines at named places, their states, and
 * crashes in their calls.
 */
import { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import * as Bytes from "effect/Bytes"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import { constVoid } from "effect/Function"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { ContractViolation } from "../../Contract.ts"
import type { Fate } from "../disk/FaultyDisk.ts"
import { Disk, Volume } from "../disk/ServiceDisk.ts"
import * as DataComparison from "../invariants/DataComparison.ts"
import * as Difference from "../invariants/Difference.ts"

export interface Options {
  readonly open: (name: string) => Layer.Layer<OnDiskStateMachine, unknown, unknown>
  readonly observe?: DataComparison.Observe
}

type Machine = OnDiskStateMachine["Service"]

export interface Engine extends Omit<Machine, "apply"> {
  /** `from` is the number of earlier commands, which determines the indexes and timestamps. */
  readonly apply: (
    commands: ReadonlyArray<Uint8Array>,
    position: string,
    from?: number
  ) => ReturnType<Machine["apply"]>
  /** A value that is equal for equal states. It may change the position. */
  readonly state: Effect.Effect<unknown, unknown>
  /** The bytes of an export. */
  readonly exported: Effect.Effect<Uint8Array, unknown>
  /** Crashes its `Disk`. A real engine does not notice that. */
  readonly crash: (fate: Fate) => void
}

/** A position like those of Raft. */
export const positionAt = (index: number): string => `${"0123456789abcdef".repeat(2)}:${index}`

const entryAt = (index: number) => ({ index, timestampMillis: 1_800_000_000_000 + index * 1000 })

export const collect = (bytes: Stream.Stream<Uint8Array, unknown>) =>
  Effect.map(Stream.runCollect(bytes), Bytes.concat)

export const inChunks = (bytes: Uint8Array, sizeBytes: number): Stream.Stream<Uint8Array> =>
  Stream.fromIterable(
    Array.from({ length: Math.ceil(bytes.byteLength / sizeBytes) }, (_, at) =>
      bytes.slice(at * sizeBytes, (at + 1) * sizeBytes)
    ),
    { chunkSize: 1 }
  )

export const violated = (detail: string) => Effect.fail(new ContractViolation({ detail }))

export const expectSame = (what: string, actual: unknown, expected: unknown, path = "state") => {
  const found = Difference.find(actual, expected, path)
  return found === undefined
    ? Effect.void
    : violated(`${what}: ${found.path} is ${found.values[0]}, expected ${found.values[1]}`)
}

/** Each call of a `Disk` waits, so that a crash can hit it. It needs no clock to move. */
const awaitPromise = () => Effect.promise(() => Promise.resolve())

/**
 * Returns the function that opens the engine at a place while `use` runs. The names of the places begin with
 * `prefix`.
 */
export const makeSessions = ({ observe, open }: Options, prefix: string) => {
  const volumes = new Map<string, Volume>()
  const session = Effect.fnUntraced(function* <A>(
    place: string,
    use: (engine: Engine) => Effect.Effect<A, unknown, Scope.Scope>
  ) {
    const name = `${prefix}-${place}`
    if (!volumes.has(name)) volumes.set(name, new Volume(name))
    const volume = volumes.get(name)!
    const opened = volume.open(awaitPromise)
    const { disk, refusal } = opened
    // An engine whose disk has crashed may fail to close.
    const scope = yield* Effect.acquireRelease(Scope.make(), (own, exit) =>
      Effect.catchCauseIf(
        Scope.close(own, exit),
        () => refusal() !== undefined,
        () => Effect.void
      )
    )
    // The type of each case has the other requirements of the layer.
    const layer = Layer.fresh(open(name)) as Layer.Layer<OnDiskStateMachine, unknown, Disk>
    const services = yield* Effect.provideService(Layer.buildWithScope(layer, scope), Disk, disk)
    const machine = Context.get(services, OnDiskStateMachine)
    const exported = Effect.scoped(Effect.flatMap(machine.export, collect))
    // A row may hold both data and the position, so an engine without commands must have written it too.
    const state = Effect.andThen(
      Effect.suspend(() =>
        observe === undefined ? machine.apply([], positionAt(1_000_000), []) : Effect.void
      ),
      DataComparison.read(observe, services, opened)
    )
    return yield* use({
      position: machine.position,
      isEmpty: machine.isEmpty,
      apply: (commands, position, from = 0) =>
        Effect.suspend(() =>
          machine.apply(
            commands,
            position,
            commands.map((_, at) => entryAt(from + at + 1))
          )
        ),
      flush: machine.flush,
      sizeBytes: machine.sizeBytes,
      export: machine.export,
      install: (bytes) => Effect.suspend(() => machine.install(bytes)),
      state,
      exported,
      crash: (fate) => volume.crash(fate)
    })
  }, Effect.scoped)
  return session
}

export type Session = ReturnType<typeof makeSessions>

/**
 * Kills the process when `call` begins its wait number `wait`. Returns false if the call has ended before
 * that.
 */
export const crashAtWait = Effect.fnUntraced(function* (
  engine: Engine,
  wait: number,
  call: Effect.Effect<unknown, unknown>
) {
  let waits = 0
  let caller: Fiber.Fiber<unknown, unknown> | undefined
  const exit = yield* Effect.exit(
    Effect.withSupervisor(call, {
      onStart: (started) => void (caller ??= started),
      onEnd: constVoid,
      onUnblock: constVoid,
      onBlock: () => {
        if (++waits !== wait) return
        engine.crash("Kept")
        caller!.interruptUnsafe()
      }
    })
  )
  return waits >= wait || (yield* Effect.as(exit, false))
})
