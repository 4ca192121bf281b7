/**
 * The text of `/metrics` on the etcd port: the metrics of the process, and those that alerts for etcd use,
 * under etcd's names.
 */
import { RaftMetrics } from "@effect-raft/core/unstable"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Metric from "effect/Metric"
import * as PrometheusMetrics from "effect/observability/PrometheusMetrics"
import type { Backend } from "../services/Backend.ts"

const hasLeader = Metric.gauge("etcd_server_has_leader", { description: "etcd port: raft_has_leader" })
const isLeader = Metric.gauge("etcd_server_is_leader", { description: "etcd port: 1 on the leader" })
const leaderChanges = Metric.counter("etcd_server_leader_changes_seen_total", {
  description: "etcd port: raft_leader_changes_total"
})
const failedProposals = Metric.counter("etcd_server_proposals_failed_total", {
  description: "etcd port: raft_proposals_total with the outcomes none and unknown"
})
const quota = Metric.gauge("etcd_server_quota_backend_bytes", { description: "etcd port: kv_quota_bytes" })
const size = Metric.gauge("etcd_mvcc_db_total_size_in_bytes", { description: "etcd port: kv_size_bytes" })
const sizeInUse = Metric.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", {
  description: "etcd port: kv_size_bytes"
})
const fsyncSeconds = Metric.histogram("etcd_disk_wal_fsync_duration_seconds", {
  description: "etcd port: raft_fsync_duration_seconds",
  boundaries: []
})
// `etcdctl check datascale` reads it.
const residentBytes = Metric.gauge("process_resident_memory_bytes", { description: "etcd port: RSS" })

export const format = Effect.fnUntraced(function* ({ node, usage }: Backend) {
  const series = (yield* Metric.snapshot).filter(
    ({ attributes }) => attributes?.["node"] === node.nodeId && attributes["group"] === node.groupId
  )
  const sum = (metric: { readonly id: string }, attribute: Record<string, string> = {}) =>
    series
      .filter(({ id }) => id === metric.id)
      .filter(({ attributes }) => Object.entries(attribute).every(([name, is]) => attributes?.[name] === is))
      .map((one) =>
        Number(one.type === "Gauge" ? one.state.value : one.type === "Counter" && one.state.count)
      )
      .reduce((total, value) => total + value, 0)

  // As in etcd, these series do not name their node, so they must stay out of the registry of the process.
  const context = Context.make(Metric.MetricRegistry, new Map())
  hasLeader.updateUnsafe(sum(RaftMetrics.hasLeader), context)
  isLeader.updateUnsafe(sum(RaftMetrics.role, { role: "Leader" }), context)
  leaderChanges.updateUnsafe(sum(RaftMetrics.leaderChanges), context)
  for (const outcome of ["none", "unknown"])
    failedProposals.updateUnsafe(sum(RaftMetrics.proposals, { outcome }), context)
  residentBytes.updateUnsafe(process.memoryUsage.rss(), context)
  const fsyncs = series.find(({ id }) => id === RaftMetrics.fsyncSeconds.id)
  if (fsyncs?.type === "Histogram")
    Metric.registerUnsafe(fsyncSeconds, context, {
      get: () => fsyncs.state,
      update: constVoid,
      modify: constVoid
    })
  // A node that has stopped has no size, and its other metrics are needed all the more.
  const stored = yield* Effect.orElseSucceed(usage, () => undefined)
  if (stored !== undefined) {
    quota.updateUnsafe(stored.quotaBytes, context)
    for (const gauge of [size, sizeInUse]) gauge.updateUnsafe(stored.bytes, context)
  }
  return (yield* PrometheusMetrics.format()) + PrometheusMetrics.formatUnsafe(context)
})
