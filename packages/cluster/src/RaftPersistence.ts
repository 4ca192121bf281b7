/**
 * Effect's `BackingPersistence` on the replicated state machine, for `Persistence` and `PersistedCache`.
 *
 * It needs `ClusterMachine`: a node, a client, or `ClusterMachine.layerMemory`.
 *
 * An entry expires by the time of the log, so the clocks of the processes that write do not matter. It is removed with one of the
 * next writes. Until then a reader compares the time with its own clock.
 *
 * All stores together take at most 128 MiB of memory on each node. Above that, writes fail with a `PersistenceError`, and nothing
 * is removed to make room, because an application may rely on a result. A value that does not fit into a command of the log fails in the same way.
 *
 * @example
 * ```ts
 * import { Layer } from "effect"
 * import { Persistence } from "effect/persistence"
 * import { ClusterMachine, RaftPersistence } from "@effect-raft/cluster"
 *
 * const layer = Persistence.layer.pipe(
 *   Layer.provide(RaftPersistence.layer),
 *   Layer.provide(ClusterMachine.layerMemory)
 * )
 * ```
 *
 * @since 0.1.0
 */
import { RaftError } from "@effect-raft/core/RaftError"
import type * as Arr from "effect/Array"
import type * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Persistence from "effect/persistence/Persistence"
import { ClusterMachine } from "./ClusterMachine.ts"
import { limited, partsOf, toMillis } from "./internal/persistence/Calls.ts"
import type { EntriesFull, NewEntry } from "./internal/persistence/PersistedEntries.ts"

/**
 * The entries of caches and stores, in the state machine.
 *
 * @category layers
 * @since 0.1.0
 */
export const layer: Layer.Layer<Persistence.BackingPersistence, never, ClusterMachine> = Layer.effect(
  Persistence.BackingPersistence,
  Effect.map(ClusterMachine, (machine) =>
    Persistence.BackingPersistence.of({ make: (store) => Effect.succeed(make(machine, store)) })
  )
)

type Entries = Arr.NonEmptyReadonlyArray<
  readonly [key: string, value: object, ttl: Duration.Duration | undefined]
>

const make = (machine: ClusterMachine["Service"], store: string): Persistence.BackingPersistenceStore => {
  const getMany = Effect.fnUntraced(function* (keys: Arr.NonEmptyArray<string>) {
    const nowMillis = yield* Clock.currentTimeMillis
    const values: Array<object | undefined> = []
    // Commands are encoded, which replaces half of a surrogate pair. The query of a node is not.
    const stored = keys.map((key) => key.toWellFormed())
    for (const part of partsOf(stored, ({ length }) => length))
      // An answer may have only the first values.
      for (let left = part; left.length > 0;) {
        const found = yield* call("read from", machine.PersistedValues({ store, keys: left, nowMillis }))
        values.push(...found.map(parse))
        left = left.slice(found.length)
      }
    // There is one for each key.
    return values as Arr.NonEmptyArray<object | undefined>
  })

  const setMany = (entries: Entries) =>
    Effect.try({
      try: () =>
        entries.map(([key, value, ttl]): typeof NewEntry.Type => ({
          key,
          value: JSON.stringify(value),
          ttlMillis: ttl === undefined ? null : toMillis(ttl)
        })),
      catch: (cause) =>
        new Persistence.PersistenceError({
          message: `A value for the store "${store}" is not valid JSON`,
          cause
        })
    }).pipe(
      Effect.flatMap((encoded) => {
        const parts = partsOf(encoded, ({ key, value }) => key.length + value.length)
        const tooLarge: Array<Persistence.PersistenceError> = []
        const write = (part: ReadonlyArray<typeof NewEntry.Type>) =>
          Effect.catchIf(
            call("write to", machine.SetPersisted({ store, entries: part })),
            isTooLarge,
            (error) => Effect.sync(() => void tooLarge.push(error))
          )
        // An entry that is too large does not keep the others from being stored.
        return Effect.andThen(
          Effect.forEach(parts, write, { discard: true }),
          Effect.suspend(() => (tooLarge[0] === undefined ? Effect.void : Effect.fail(tooLarge[0])))
        )
      })
    )

  const call = <A>(what: string, effect: Effect.Effect<A, RaftError | EntriesFull>) =>
    Effect.mapError(limited(effect), (cause) => failed(`Cannot ${what} the store "${store}"`, cause))

  return {
    get: (key) => Effect.map(getMany([key]), ([value]) => value),
    getMany,
    set: (key, value, ttl) => setMany([[key, value, ttl]]),
    setMany,
    remove: (key) => call("remove from", machine.RemovePersisted({ store, key })),
    clear: call("clear", machine.ClearPersisted({ store }))
  }
}

const isTooLarge = ({ cause }: Persistence.PersistenceError): boolean =>
  cause instanceof RaftError && cause.reason._tag === "CommandTooLarge"

const parse = (value: string | null): object | undefined =>
  value === null ? undefined : (JSON.parse(value) as object)

const failed = (message: string, cause: RaftError | EntriesFull | Cause.TimeoutError) =>
  new Persistence.PersistenceError({ message: `${message}: ${cause.message}`, cause })
