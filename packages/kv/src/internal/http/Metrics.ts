/**
 * The metrics of the key-value store: number, results and duration of operations over HTTP, and the size of
 * the store. Every series has the node's name, because a process can have several nodes. `RaftMetrics` has
 * those of the node.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import { KvMachine, type KvState } from "../../KvMachine.ts"

export type Operation = "get" | "put" | "delete"

const operationsTotal = Metric.counter("kv_operations_total", {
  description: "Key-value operations served over HTTP, by kind and outcome",
  incremental: true
})

/** The bounds of the durations in seconds, in ascending order. */
const boundsSeconds: ReadonlyArray<number> = [
  0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5
]

const operationSeconds = Metric.histogram("kv_operation_duration_seconds", {
  description: "Time from the request's headers to the response, in seconds",
  boundaries: boundsSeconds
})

/**
 * Counts and times the operations of one kind on one node. Call it once, because building a series takes
 * long.
 */
export const track = (node: string, operation: Operation) => {
  const attributes = { node, operation }
  const seconds = Metric.withAttributes(operationSeconds, attributes)
  const counters: Record<string, Effect.Effect<void>> = {}
  const count = (result: string) =>
    (counters[result] ??= Metric.update(Metric.withAttributes(operationsTotal, { ...attributes, result }), 1))
  return <A, E extends { readonly error: string }, R>(effect: Effect.Effect<A, E, R>) =>
    effect.pipe(
      Effect.tapError(({ error }) => count(error)),
      Effect.tap(count("ok")),
      Effect.trackDuration(seconds, Duration.toSeconds)
    )
}

const gauges = {
  keys: Metric.gauge("kv_keys", { description: "Keys in this node's state machine" }),
  bytes: Metric.gauge("kv_size_bytes", { description: "Size of all records, which counts toward the quota" }),
  quotaBytes: Metric.gauge("kv_quota_bytes", {
    description: "Size of all records at which the store is full"
  }),
  leases: Metric.gauge("kv_leases", { description: "Leases in the store" }),
  watches: Metric.gauge("kv_watches", { description: "Open watches on this node" })
}

/** Reads the gauges of the store from the view, and returns the effect that records them. */
const recordStore = (node: string, view: KvState): Effect.Effect<void> =>
  Effect.forEach(
    Object.entries({ keys: view.size, ...view.usage() }),
    ([name, value]) =>
      Metric.update(Metric.withAttributes(gauges[name as keyof typeof gauges], { node }), value),
    { discard: true }
  )

/** Samples the gauges for each request of `/metrics`. A node that has stopped keeps the last values. */
export const layerGauges = Layer.effectDiscard(
  Effect.gen(function* () {
    const node = yield* KvMachine.Node
    const server = yield* NodeHttp.Server
    const { nodeId } = yield* RaftNode
    const sample = node.read((state) => recordStore(nodeId, state), { consistency: "stale" })
    yield* server.onScrape(Effect.ignore(Effect.flatten(sample)))
  })
)
