/**
 * The gauges of messages and workflows. Every series has the node's name, because a process can have several
 * nodes. None has the name of a workflow: senders choose those, and a series cannot be removed.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import { ClusterMachine } from "../../ClusterMachine.ts"
import { State } from "../workflows/Views.ts"

export const gauges = {
  bytes: Metric.gauge("cluster_messages_bytes", { description: "Size of all stored messages and replies" }),
  oldestSeconds: Metric.gauge("cluster_oldest_unprocessed_message_seconds", {
    description: "How long the oldest due message has been waiting for a final reply"
  }),
  workflows: Metric.gauge("cluster_workflows", { description: "Stored workflows, by state" })
}

/** Reads the node's own state, so that `/metrics` also answers without a leader. */
const stale = { consistency: "stale" } as const

/** Samples the gauges for each request of `/metrics`. A node that has stopped keeps the last values. */
export const layer = Layer.effectDiscard(
  Effect.gen(function* () {
    const cluster = yield* ClusterMachine
    const { nodeId: node } = yield* RaftNode
    const set = (gauge: Metric.Gauge<number>, value: number, attributes = {}) =>
      Metric.update(Metric.withAttributes(gauge, { node, ...attributes }), value)
    const sample = Effect.gen(function* () {
      const usage = yield* cluster.MessageUsage({ nowMillis: yield* Clock.currentTimeMillis }, stale)
      const counts = yield* cluster.CountWorkflows(undefined, stale)
      yield* set(gauges.bytes, usage.bytes)
      yield* set(gauges.oldestSeconds, usage.oldestUnprocessedMillis / 1_000)
      for (const state of State.literals) {
        const total = counts.reduce((sum, one) => sum + (one.state === state ? one.count : 0), 0)
        yield* set(gauges.workflows, total, { state })
      }
    })
    yield* NodeHttp.Server.use((server) =>
      server.onScrape(Effect.withTracerEnabled(Effect.ignore(sample), false))
    )
  })
)
