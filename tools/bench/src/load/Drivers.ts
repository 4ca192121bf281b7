/**
 * A common client interface for the benchmarked systems: a put, and a read of a given kind.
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
  /** A put as Kubernetes sends it. */
  readonly txn?: Driver["put"]
  /** Whether this is what `get` answers where there is no such key. */
  readonly isNothing: (answer: unknown) => boolean
}

/** One instance of the client library for `spec.clients` callers, until the scope closes. */
export const make = (spec: LoadSpec): Effect.Effect<Driver, BenchFailed, Scope.Scope> => {
  switch (spec.protocol) {
    case "etcd":
      return etcd(spec)
    case "gateway":
      return PlainHttp.gateway(spec.endpoints[0]!)
    case "http":
      return PlainHttp.ours(spec.endpoints[0]!)
    case "native":
      return native(spec)
  }
}

/** What is wrong with this answer to `get` for a key that was written, if anything. */
export const validateAnswer = (driver: Driver, answer: unknown): string | undefined =>
  driver.isNothing(answer) ? "A key that was written was not found" : undefined

const maxConnections = 8
const clientsPerConnection = 32
const timeoutMillis = 5000
const [notEqual, modRevision] = [3, 2]
/** Only the count of a `RangeResponse`, because decoding all of it would slow the generator down. */
const rangeCount = Table.codec(Table.message("RangeCount", { count: [4, Table.int] }))

const etcd = ({ clients, endpoints }: LoadSpec) =>
  Effect.map(
    EtcdCalls.connect({
      endpoints,
      connections: Math.min(maxConnections, Math.ceil(clients / clientsPerConnection)),
      timeoutMillis
    }),
    (call): Driver => ({
      put: (key, value) => call("Put", { key: Buffer.from(key), value }),
      // The comparison holds, so the key is put; otherwise it would be read.
      txn: (text, value) => {
        const key = Buffer.from(text)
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

/** Like a put of etcd, one whose reply is lost is not sent again. */
const native = ({ endpoints, stallTimeoutMillis }: LoadSpec) =>
  Effect.tap(
    overKv(
      NodeRaft.layerClient(KvMachine, {
        endpoints,
        queryAt: "leader",
        exactlyOnce: false,
        ...(stallTimeoutMillis !== undefined && { stallTimeout: stallTimeoutMillis })
      })
    ),
    connected
  )

/**
 * A client connects when it is first asked. That thousands do so at once, from one process, is not what is
 * measured.
 */
const connected = (driver: Driver) =>
  Effect.mapError(driver.get("any", "stale"), ({ message }) => new BenchFailed({ message }))

const overKv = (layer: Layer.Layer<KvMachine, { readonly message: string }>) =>
  Layer.build(Layer.fresh(Layer.provide(Kv.layer, layer))).pipe(
    Effect.flatMap((context) => Effect.provide(Kv, context)),
    Effect.map(ofKv),
    Effect.mapError((error) => new BenchFailed({ message: error.message }))
  )

const ofKv = (kv: Kv["Service"]): Driver => ({
  put: kv.put,
  get: (key, consistency) => kv.get(key, consistency === "stale" ? stale : linearizable),
  isNothing: (entry) => Option.isOption(entry) && Option.isNone(entry)
})

const stale = { consistency: "stale" } as const
const linearizable = { consistency: "linearizable" } as const
