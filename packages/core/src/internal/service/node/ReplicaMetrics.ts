/** Registers the metrics of a node's state machines. Those of Raft are in `raft/layer/NodeMetrics.ts`. */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import { queryOutcomes } from "../../machines/model/Monitor.ts"
import * as ReplicaStatus from "../../machines/replica/ReplicaStatus.ts"
import { makeRegistry } from "../../raft/layer/NodeMetrics.ts"
import * as MachineMetrics from "../../machines/model/MachineMetrics.ts"
import type { RunningNode } from "./RunningNode.ts"

/** Registers the metrics until the Scope closes. */
export const register = Effect.fnUntraced(function* (node: RunningNode) {
  const { counter, gauge, histogram } = yield* makeRegistry
  gauge(MachineMetrics.runningMigration, () => node.health.runningMigration()?.position ?? 0)
  gauge(MachineMetrics.migrationSeconds, () => (node.health.runningMigration()?.runningMillis ?? 0) / 1000)
  for (const replica of node.replicas.listed) {
    const { machine } = replica
    const status = () => ReplicaStatus.describe(node, replica)
    const quota = node.quotaOf(replica)
    const machineGauge = (metric: Metric.Gauge<number>, read: () => number) =>
      gauge(Metric.withAttributes(metric, { machine: machine.name }), read)

    machineGauge(MachineMetrics.machineVersion, replica.version)
    if (quota !== undefined && Number.isFinite(quota.quotaBytes())) {
      machineGauge(MachineMetrics.quotaUsedBytes, quota.usedBytes)
      machineGauge(MachineMetrics.quotaBytes, quota.quotaBytes)
    }
    for (const [query, { durations, outcomes }] of replica.view().monitor?.queries ?? []) {
      const labels = { machine: machine.name, query }
      counter(
        Metric.withAttributes(MachineMetrics.liveQueryRuns, labels),
        () => replica.liveQueries().runs.get(query) ?? 0
      )
      histogram(Metric.withAttributes(MachineMetrics.querySeconds, labels), durations)
      for (const outcome of queryOutcomes)
        counter(
          Metric.withAttributes(MachineMetrics.queries, { ...labels, outcome }),
          () => outcomes[outcome]
        )
    }
    machineGauge(MachineMetrics.scheduledItems, () => replica.schedule.size)
    machineGauge(MachineMetrics.scheduleBytes, () => replica.schedule.bytes)
    machineGauge(MachineMetrics.scheduleOverdueSeconds, () => status().schedule.overdueMillis / 1000)
    machineGauge(MachineMetrics.failedItems, () => replica.schedule.totals({ state: "Failed" }).count)
  }
})
