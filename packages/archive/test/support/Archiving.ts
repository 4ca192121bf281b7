/** A state machine, a store with faults, and an archiver that needs nothing but fibers and the clock. */
import { StateMachine } from "@effect-raft/core"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { hash } from "node:crypto"
import * as Archiver from "../../src/internal/archiver/Archiver.ts"
import * as Catalog from "../../src/internal/Catalog.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"

/** Its state depends on every command and on their order. */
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

export const layerDigest = Layer.succeed(Digest.Digest, {
  digest: (_, data) => Effect.sync(() => hash("sha256", data, "buffer")),
  digestHex: (_, data) => Effect.sync(() => hash("sha256", data))
})

export const layer = (store: ObjectStore.Service, settings: Archiver.Settings = {}) =>
  Layer.provide(
    Layer.effectDiscard(Archiver.start(store, settings, { isNewCluster: () => true })),
    layerDigest
  )

/** Collects the messages of an effect in `lines` instead of printing them. */
export const logTo = (lines: Array<string>) =>
  Effect.provideService(
    Logger.CurrentLoggers,
    new Set([Logger.make(({ message }) => void lines.push(String(message)))])
  )

export const unavailable = Effect.fail(
  new ObjectStore.ObjectStoreError({ reason: "Unavailable", message: "injected" })
)

export type Around = <A, E>(
  request: Effect.Effect<A, E>,
  name: string
) => Effect.Effect<A, E | ObjectStore.ObjectStoreError>

export const listAll = (store: ObjectStore.Service, prefix = "", after?: string) =>
  Stream.runCollect(store.list(prefix, after))

/** Passes the archiver's requests through `around`, with a name such as "put KEY". */
export const intercept = (store: ObjectStore.Service, around: Around): ObjectStore.Service => ({
  ...store,
  put: (key, content) => Effect.suspend(() => around(store.put(key, content), `put ${key}`)),
  list: (prefix, after) =>
    Stream.fromArrayEffect(Effect.suspend(() => around(listAll(store, prefix, after), `list ${prefix}`))),
  delete: (key) => Effect.suspend(() => around(store.delete(key), `delete ${key}`))
})

export const listHistories = (store: ObjectStore.Service) =>
  Effect.map(Effect.orDie(listAll(store)), Catalog.toHistories)
