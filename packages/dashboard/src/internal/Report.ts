/**
 * A _report_ is a node's description of its own state at one moment. The `Hub` of a dashboard combines the
 * reports of all nodes into what the page shows. It reads those of other nodes from `GET /reports`, which
 * streams one JSON report per line.
 *
 * That route needs no password, so a report must not contain the application's data.
 */
import { Problems, RaftMetrics } from "@effect-raft/core/unstable"
import * as RaftNode from "@effect-raft/core/RaftNode"
import type * as NodeHttp from "@effect-raft/node/NodeHttp"
import { redactMachine, toMembers } from "@effect-raft/node/unstable"
import * as Effect from "effect/Effect"
import type * as Metric from "effect/Metric"
import * as Schema from "effect/Schema"
import * as Contract from "./Contract.ts"
import type { Notes } from "./Notes.ts"

/** `writes` and `sent` are running totals since the node started. */
export const Report = Schema.Struct({
  clusterName: Schema.String,
  clusterId: Schema.optionalKey(Schema.NullOr(Schema.String)),
  /**
   * When the report was made, by the same clock as the times in `notes`. The receiver uses it to convert
   * those times to its own clock.
   */
  atMillis: Schema.optionalKey(Schema.Natural),
  node: Contract.NodeFrame,
  members: Schema.Array(Contract.Member),
  machines: Schema.Array(RaftNode.MachineStatus),
  /** The number of keys in the key-value store; `null` if the node does not serve that store. */
  keys: Schema.NullOr(Schema.Natural),
  /**
   * A histogram of the writes that the node has applied as the leader, by commit latency. It has one count
   * for each of `writeBoundsSeconds`, and a last one for the writes above all bounds.
   */
  writes: Schema.Array(Schema.Natural),
  /** How many messages the node has sent, by receiver and by tag (see `SentMessages`). */
  sent: Schema.Record(Schema.String, Schema.Record(Schema.String, Schema.Natural)),
  /** The last election and the last membership change that the node has recorded. */
  notes: Schema.Array(Contract.Note)
})
export type Report = typeof Report.Type

export const reportsPath = "/reports"

/** The upper bounds of the buckets in `writes`. They are those of `raft_proposal_duration_seconds`. */
export const writeBoundsSeconds = [0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5]

export interface Options {
  readonly raft: RaftNode.RaftNode["Service"]
  readonly notes: Notes
  readonly sent: () => Report["sent"]
  readonly server: NodeHttp.Server["Service"]
}

/** Reads the report of this node. */
export const read = ({ notes, raft, sent, server }: Options): Effect.Effect<Report> =>
  Effect.gen(function* () {
    const status = yield* raft.status
    const log = yield* raft.log
    const problems = (yield* Problems.Current)?.current() ?? []
    const members = toMembers(raft, server.url, status)
    const release = status.releases?.find(({ nodeId }) => nodeId === status.nodeId)
    // The metrics are those of the whole process, which may run several nodes.
    const metrics = (yield* server.metrics).filter(
      ({ attributes }) =>
        attributes?.["node"] === raft.nodeId && (attributes["group"] ?? raft.groupId) === raft.groupId
    )
    return {
      clusterName: status.clusterName,
      clusterId: status.clusterId,
      atMillis: notes.nowMillis(),
      node: {
        id: status.nodeId,
        state: "up",
        role: status.role,
        term: status.term,
        leader: status.leader,
        health: status.health,
        connected: raft["~autopilot"].connected(),
        ...(problems.length > 0 && { problems }),
        ...(release && { release: { label: release.label, apiHash: release.apiHash } }),
        ...(status.archive && { archive: status.archive }),
        commit: status.commitIndex,
        applied: status.appliedIndex,
        durable: log.durableIndex,
        last: status.lastIndex,
        base: log.baseIndex,
        terms: log.terms.map(({ firstIndex, term }) => [term, firstIndex] as const)
      },
      members: members.map(({ http, id, membership }) => ({ id, url: http, membership })),
      machines: status.machines.map(redactMachine),
      keys: server.hasRoute("GET", "/kv") ? countKeys(metrics) : null,
      writes: countWritesByLatency(metrics),
      sent: sent(),
      notes: notes.newest()
    }
  })

/** Reads the number of keys from a metric, so that this package need not depend on the key-value store. */
const countKeys = (metrics: ReadonlyArray<Metric.Metric.Snapshot>): number => {
  const gauge = metrics.find(({ id }) => id === "kv_keys")
  return gauge?.type === "Gauge" ? Number(gauge.state.value) : 0
}

/** Returns the `writes` of a report, or no counts at all if the node does not have that metric yet. */
const countWritesByLatency = (metrics: ReadonlyArray<Metric.Metric.Snapshot>): ReadonlyArray<number> => {
  const histogram = metrics.find(({ id }) => id === RaftMetrics.proposalSeconds.id)
  if (histogram?.type !== "Histogram") return []
  const { buckets, count } = histogram.state
  // The metric's buckets are cumulative: each counts all writes up to its bound. A report counts each write
  // in only one bucket, so subtract the preceding count.
  const countUpTo = (bound: number) => buckets.findLast(([bucketBound]) => bucketBound <= bound)?.[1] ?? 0
  const cumulative = [...writeBoundsSeconds.map(countUpTo), count]
  return cumulative.map((total, index) => total - (cumulative[index - 1] ?? 0))
}
