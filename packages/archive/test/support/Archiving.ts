/**
 * What the archive's tests share: a small state machine, the archiver as a layer for simulated nodes, and
 * helpers that inspect an object store or make it misbehave.
 */
import { StateMachine } from "@effect-raft/core"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { hash } from "node:crypto"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as Archiver from "../../src/internal/archiver/Archiver.ts"
import * as Catalog from "../../src/internal/Catalog.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"

/**
 * A state machine whose `hash` depends on every command and on their order. So a restore that loses, repeats
 * or reorders a command ends in a different state. `index` is the log index of the last command.
 */
export class Chain extends StateMachine.Service<Chain>()("Chain", {
  state: Schema.Struct({ index: Schema.Int, hash: Schema.Int }),
  initial: { index: 0, hash: 0 },
  commands: {
    Add: {
      payload: { value: Schema.Int },
      apply: (state, { value }, { index }) => ({
        state: { index, hash: (state.hash * 31 + value) % 1_000_003 }
      })
    }
  }
}) {}

/** Computes SHA-256 synchronously, so that a simulated run never waits for real asynchronous work. */
export const layerDigest = Layer.succeed(Digest.Digest, {
  digest: (_, data) => Effect.sync(() => hash("sha256", data, "buffer")),
  digestHex: (_, data) => Effect.sync(() => hash("sha256", data))
})

/**
 * The archiver of one node, to be passed as the `app` of a test cluster. It leaves out the guard that checks
 * the archive before a cluster is created, and always takes the cluster for a new one.
 */
export const layerArchiver = (store: ObjectStore.Service, settings: Archiver.Settings = {}) =>
  Layer.provide(
    Layer.effectDiscard(Archiver.start(store, settings, { isNewCluster: () => true })),
    layerDigest
  )

/** Appends the messages that an effect logs to `lines`, instead of printing them. */
export const logTo = (lines: Array<string>) => {
  const { logger } = LogCapture.make({ onEntry: ({ text }) => lines.push(text) })
  return Effect.provideService(Logger.CurrentLoggers, new Set([logger]))
}

/** Fails as a request does during an outage of the object store. */
export const unavailable = Effect.fail(
  new ObjectStore.ObjectStoreError({ reason: "Unavailable", message: "injected" })
)

/**
 * Decides what happens to one request to an object store: it may run the request, delay it, or fail in its
 * place. `name` is "put KEY", "list PREFIX" or "delete KEY".
 */
export type Interceptor = <A, E>(
  request: Effect.Effect<A, E>,
  name: string
) => Effect.Effect<A, E | ObjectStore.ObjectStoreError>

/** Collects a store's listing into an array. By default, it lists all objects. */
export const listAll = (store: ObjectStore.Service, prefix = "", after?: string) =>
  Stream.runCollect(store.list(prefix, after))

/** Wraps a store so that each `put`, `list` and `delete` passes through `around`. `get` is left alone. */
export const intercept = (store: ObjectStore.Service, around: Interceptor): ObjectStore.Service => ({
  ...store,
  put: (key, content) => Effect.suspend(() => around(store.put(key, content), `put ${key}`)),
  list: (prefix, after) =>
    Stream.fromArrayEffect(Effect.suspend(() => around(listAll(store, prefix, after), `list ${prefix}`))),
  delete: (key) => Effect.suspend(() => around(store.delete(key), `delete ${key}`))
})

/** The backups and segments in a store, grouped by _history_: the folder of one cluster. */
export const listHistories = (store: ObjectStore.Service) =>
  Effect.map(Effect.orDie(listAll(store)), Catalog.toHistories)
