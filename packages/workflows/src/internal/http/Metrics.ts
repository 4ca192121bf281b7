/**
 * The gauges for messages and workflows in a node's `/metrics`.
 *
 * Every series is labelled with the node's id, because a process can run several nodes. No series is labelled
 * with a workflow's name. Senders choose those names freely, and a series can never be removed, so their
 * number could grow without limit.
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

/**
 * The gauges are read from this node's own copy of the state, so that `/metrics` answers even when there is
 * no leader.
 */
const stale = { consistency: "stale" } as const

/**
 * Updates the gauges before each scrape of `/metrics`. If the state cannot be read, for example because the
 * node has stopped, the gauges keep their last values.
 */
export const layer = Layer.effectDiscard(
  Effect.gen(function* () {
    const cluster = yield* ClusterMachine
    const { nodeId: node } = yield* RaftNode
    const setGauge = (gauge: Metric.Gauge<number>, value: number, attributes = {}) =>
      Metric.update(Metric.withAttributes(gauge, { node, ...attributes }), value)
    const sample = Effect.gen(function* () {
      const usage = yield* cluster.MessageUsage({ nowMillis: yield* Clock.currentTimeMillis }, stale)
      const counts = yield* cluster.CountWorkflows(undefined, stale)
      yield* setGauge(gauges.bytes, usage.bytes)
      yield* setGauge(gauges.oldestSeconds, usage.oldestUnprocessedMillis / 1_000)
      for (const state of State.literals) {
        // `counts` has one row for each name and state, so add up the rows of all names.
        const total = counts.reduce((sum, row) => sum + (row.state === state ? row.count : 0), 0)
        yield* setGauge(gauges.workflows, total, { state })
      }
    })
    yield* NodeHttp.Server.use((server) =>
      server.onScrape(Effect.withTracerEnabled(Effect.ignore(sample), false))
    )
  })
)
