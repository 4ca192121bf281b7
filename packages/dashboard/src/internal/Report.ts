/**
 * What a node tells about itself, to its own page and to the nodes whose pages show it too: `GET /reports`, one JSON text in each line.
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import * as AdminHandlers from "@effect-raft/kv/internal/http/AdminHandlers"
import * as Metrics from "@effect-raft/kv/internal/http/Metrics"
import type { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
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
  keys: Schema.Natural,
  /** As `writes` in `Frame`. */
  writes: Schema.Array(Schema.Natural),
  /** The messages to each other node, by tag. */
  sent: Schema.Record(Schema.String, Schema.Record(Schema.String, Schema.Natural)),
  /** The newest notes on elections and members. */
  notes: Schema.Array(Contract.Note)
})
export type Report = typeof Report.Type

export const reportsPath = "/reports"

/** The messages that this process has sent to each other node, by tag. Nodes of `effect-raft up` count them. */
export const SentMessages = Context.Reference<() => Report["sent"]>(
  "@effect-raft/dashboard/Report/SentMessages",
  { defaultValue: () => () => ({}) }
)

export interface Options {
  readonly raft: (typeof KvMachine.Node)["Service"]
  readonly notes: Notes
  readonly sent: () => Report["sent"]
  /** The URL of this node's HTTP API. */
  readonly url: string | null
}

/** Reads the report of this node. It costs a few microseconds. */
export const read = ({ notes, raft, sent, url }: Options): Effect.Effect<Report> =>
  Effect.gen(function* () {
    const status = yield* raft.status
    const log = yield* raft.log
    const members = AdminHandlers.describeMembers(raft, status, AdminHandlers.urlsKnownTo(raft, url))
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
        commit: status.commitIndex,
        applied: status.appliedIndex,
        durable: log.durableIndex,
        last: status.lastIndex,
        base: log.baseIndex,
        terms: log.terms.map(({ firstIndex, term }) => [term, firstIndex] as const)
      },
      members: members.map(({ http, id, membership }) => ({ id, url: http, membership })),
      keys: yield* Effect.orElseSucceed(numberOfKeys(raft), () => 0),
      writes: yield* Metrics.writesByDuration(raft.nodeId),
      sent: sent(),
      notes: notes.newest()
    }
  })

const numberOfKeys = (raft: (typeof KvMachine.Node)["Service"]): Effect.Effect<number, RaftError> =>
  raft.read((view) => view.size, { consistency: "stale" })
