/**
 * What a node tells about itself, to its own page and to the nodes whose pages show it too: `GET /reports`,
 * one JSON text in each line.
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

/** Numbers of events are counted since the node started. */
export const Report = Schema.Struct({
  clusterName: Schema.String,
  clusterId: Schema.optionalKey(Schema.NullOr(Schema.String)),
  /** The time of the report by the clock of `notes`, which differs from that of the other nodes. */
  atMillis: Schema.optionalKey(Schema.Natural),
  node: Contract.NodeFrame,
  members: Schema.Array(Contract.Member),
  machines: Schema.Array(RaftNode.MachineStatus),
  keys: Schema.NullOr(Schema.Natural),
  /** As `writes` in `Frame`. */
  writes: Schema.Array(Schema.Natural),
  /** The messages to each other node, by tag. */
  sent: Schema.Record(Schema.String, Schema.Record(Schema.String, Schema.Natural)),
  /** The newest notes on elections and members. */
  notes: Schema.Array(Contract.Note)
})
export type Report = typeof Report.Type

export const reportsPath = "/reports"

/** The bounds of `writes`: those of `raft_proposal_duration_seconds`. */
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
      keys: server.hasRoute("GET", "/kv") ? keysIn(metrics) : null,
      writes: writesIn(metrics),
      sent: sent(),
      notes: notes.newest()
    }
  })

/** The store reports its size as a gauge, so this package does not depend on it. */
const keysIn = (metrics: ReadonlyArray<Metric.Metric.Snapshot>): number => {
  const gauge = metrics.find(({ id }) => id === "kv_keys")
  return gauge?.type === "Gauge" ? Number(gauge.state.value) : 0
}

const writesIn = (metrics: ReadonlyArray<Metric.Metric.Snapshot>): ReadonlyArray<number> => {
  const histogram = metrics.find(({ id }) => id === RaftMetrics.proposalSeconds.id)
  if (histogram?.type !== "Histogram") return []
  const { buckets, count } = histogram.state
  const upTo = writeBoundsSeconds.map((bound) => buckets.findLast(([of]) => of <= bound)?.[1] ?? 0)
  return [...upTo, count].map((total, at) => total - (upTo[at - 1] ?? 0))
}
