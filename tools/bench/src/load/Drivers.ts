/**
 * Gives the load generator one interface, a _driver_, for every protocol that it measures: etcd's gRPC API
 * (served by etcd or by us), etcd's JSON gateway, our HTTP API, and our native client. The two drivers that
 * use HTTP are in `PlainHttp.ts`.
 */
import * as EtcdCalls from "@effect-raft/cost/EtcdCalls"
import * as Table from "@effect-raft/etcd/internal/protocol/Table"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import { BenchFailed } from "../Scenario.ts"
import type { LoadSpec } from "./LoadSpec.ts"
import * as PlainHttp from "./PlainHttp.ts"

export interface Driver {
  readonly put: (key: string, value: Uint8Array) => Effect.Effect<unknown, { readonly message: string }>
  readonly get: (
    key: string,
    consistency: "linearizable" | "stale"
  ) => Effect.Effect<unknown, { readonly message: string }>
  /** Puts the key in a conditional transaction, as Kubernetes does. Only the gRPC driver has this. */
  readonly txn?: Driver["put"]
  /** Whether this result of `get` means "there is no such key". Each protocol says that differently. */
  readonly isNothing: (answer: unknown) => boolean
}

/**
 * Creates one instance of the client library for `spec.protocol`, which `spec.clients` concurrent callers
 * will share. Its connections close with the scope.
 */
export const make = (spec: LoadSpec): Effect.Effect<Driver, BenchFailed, Scope.Scope> => {
  switch (spec.protocol) {
    case "etcd":
      return makeEtcdDriver(spec)
    case "gateway":
      return PlainHttp.makeGatewayDriver(spec.endpoints[0]!)
    case "http":
      return PlainHttp.makeHttpDriver(spec.endpoints[0]!)
    case "native":
      return makeNativeDriver(spec)
  }
}

/**
 * Returns an error message if the answer says that a key is missing, and otherwise `undefined`. The load
 * generator writes all keys before it reads any, so a missing key is a bug in the measured system.
 */
export const validateAnswer = (driver: Driver, answer: unknown): string | undefined =>
  driver.isNothing(answer) ? "A key that was written was not found" : undefined

// The gRPC driver opens one HTTP/2 connection for every `clientsPerConnection` callers, up to a maximum.
const clientsPerConnection = 32
const maxConnections = 8

/** A gRPC call that takes longer than this fails, and the driver moves on to the next endpoint. */
const timeoutMillis = 5000

/** `Compare.CompareResult.NOT_EQUAL` in etcd's protocol. */
const notEqual = 3
/** `Compare.CompareTarget.MOD` in etcd's protocol: the revision at which the key was last modified. */
const modRevision = 2

/**
 * Decodes only field 4 of a `RangeResponse`, the number of keys found. Decoding the whole response would slow
 * the load generator down.
 */
export const rangeCount = Table.codec(Table.message("RangeCount", { count: [4, Table.int] }))

const makeEtcdDriver = ({ clients, endpoints }: LoadSpec) =>
  Effect.map(
    EtcdCalls.connect({
      endpoints,
      connections: Math.min(maxConnections, Math.ceil(clients / clientsPerConnection)),
      timeoutMillis
    }),
    (call): Driver => ({
      put: (key, value) => call("Put", { key: Buffer.from(key), value }),
      // "If the key's last modification is not revision 1, put it; otherwise read it." Revision 1 is that of
      // the empty store, so the comparison always holds, and the key is always put.
      txn: (keyText, value) => {
        const key = Buffer.from(keyText)
        return call("Txn", {
          compare: [
            { result: notEqual, target: modRevision, key, target_union: { _tag: "mod_revision", value: 1 } }
          ],
          success: [{ request: { _tag: "request_put", value: { key, value } } }],
          failure: [{ request: { _tag: "request_range", value: { key } } }]
        })
      },
      get: (key, consistency) =>
        Effect.map(
          call("Range", { key: Buffer.from(key), serializable: consistency === "stale" }),
          (bytes) => rangeCount.decode(bytes).count
        ),
      isNothing: (count) => count === 0
    })
  )

/** The driver for our native client. It has the default settings, unless the load asks for others. */
const makeNativeDriver = ({ endpoints, exactlyOnce, stallTimeoutMillis }: LoadSpec) => {
  const client = NodeRaft.layerClient(KvMachine, {
    endpoints,
    exactlyOnce,
    ...(stallTimeoutMillis !== undefined && { stallTimeout: stallTimeoutMillis })
  })
  return Effect.tap(buildKvDriver(client), connectNow)
}

/**
 * Makes the native client connect, by sending a read whose result is ignored. The client connects only on its
 * first call. Without this read, all clients of a load, possibly thousands in one process, would connect at
 * once when the load begins, which is not what we want to measure.
 */
const connectNow = (driver: Driver) =>
  Effect.mapError(driver.get("any", "stale"), ({ message }) => new BenchFailed({ message }))

/** Builds a `Kv` service on top of `client`. `Layer.fresh` keeps drivers from sharing one instance. */
const buildKvDriver = (client: Layer.Layer<KvMachine, { readonly message: string }>) =>
  Layer.build(Layer.fresh(Layer.provide(Kv.layer, client))).pipe(
    Effect.flatMap((context) => Effect.provide(Kv, context)),
    Effect.map(toDriver),
    Effect.mapError((error) => new BenchFailed({ message: error.message }))
  )

const toDriver = (kv: Kv["Service"]): Driver => ({
  put: kv.put,
  get: (key, consistency) => kv.get(key, consistency === "stale" ? stale : linearizable),
  isNothing: (entry) => Option.isOption(entry) && Option.isNone(entry)
})

// The options of `kv.get` are constants, so that a read does not allocate them.
const stale = { consistency: "stale" } as const
const linearizable = { consistency: "linearizable" } as const
