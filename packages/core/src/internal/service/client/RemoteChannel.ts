/**
 * The channel to a cluster, for a process that need not be one of its nodes.
 *
 * It gets the addresses of some nodes, finds the leader through any of them, follows it when it changes, and
 * uses one connection for all calls. A call is only retried if that is safe: a query unless its node has
 * stopped responding, and a command only while it certainly had no effect. Otherwise the call fails with
 * `QueryStalled` or `OutcomeUnknown`, and the caller decides.
 *
 * After an interruption the node drops a call that still waits. A command that was already sent may also be
 * applied.
 */
import * as Effect from "effect/Effect"
import * as MutableRef from "effect/MutableRef"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { hideCredentials } from "../../util/OptionErrors.ts"
import * as OptionSchema from "../../util/OptionSchema.ts"
import { RaftClientTransport } from "../ports/RaftClientTransport.ts"
import { type ClientOptions, InvalidOptions } from "../../../RaftConfig.ts"
import type { NodeChannel } from "../../machines/sessions/Session.ts"
import * as SessionRecord from "../../machines/sessions/SessionRecord.ts"
import * as Router from "./Router.ts"
import * as Subscriptions from "./Subscriptions.ts"
import { ClusterId } from "../../raft/model/ClusterIdentity.ts"
import { ClusterName, GroupId } from "../../raft/model/NodeId.ts"

export interface RemoteChannel extends NodeChannel {
  readonly pendingCalls: () => number
}

export const defaultTimeoutMillis = 10_000

export const schema = OptionSchema.struct<ClientOptions>()({
  endpoints: Schema.Array(Schema.String).check(
    Schema.isMinLength(1, { expected: "the address of at least one node" })
  ),
  clusterName: OptionSchema.withDefault(ClusterName, "effect-raft"),
  clusterId: Schema.optional(ClusterId),
  groupId: OptionSchema.withDefault(GroupId, "default"),
  exactlyOnce: Schema.optional(Schema.Boolean),
  timeoutMillis: OptionSchema.duration(defaultTimeoutMillis),
  connectTimeoutMillis: OptionSchema.duration("1 second"),
  stallTimeoutMillis: OptionSchema.duration("300 millis"),
  maxCalls: OptionSchema.count(16_384),
  queryAt: Schema.optional(Schema.Literals(["leader", "any"]))
})

/** Creates a channel that is closed with the Scope. It connects with the first call. */
export const make = Effect.fnUntraced(function* (
  machineName: string,
  given: ClientOptions
): Effect.fn.Return<RemoteChannel, InvalidOptions, RaftClientTransport | Scope.Scope> {
  const transport = yield* RaftClientTransport
  const options = yield* OptionSchema.decode(schema, given)
  for (const endpoint of options.endpoints) {
    const problem = transport.validateAddress(endpoint)
    if (problem !== undefined)
      return yield* new InvalidOptions({
        option: "endpoints",
        detail: `invalid address "${hideCredentials(endpoint)}": ${problem}`
      })
  }
  const settings = {
    ...options,
    endpoints: [...new Set(options.endpoints)],
    clusterId: MutableRef.make(options.clusterId ?? null),
    machineName,
    transport
  }
  const anyNode = yield* Router.make(settings, "any")
  const leader = yield* Router.make(settings, "leader", anyNode)
  const reader = options.queryAt === "any" ? anyNode : leader
  return {
    sendCommand: (command, options) =>
      options?.failFast === true
        ? leader.callFailingFast((id) => ({ _tag: "Propose", id, command, failFast: true }))
        : leader.call((id) => ({ _tag: "Propose", id, command }), false),
    // A record whose answer is lost is retried by `Session`, which knows whether an earlier attempt may have
    // been applied.
    sendRecord: (request, deadline) => {
      const { decode } = SessionRecord.answerCodec
      if (request._tag === "Open")
        return Effect.map(
          leader.call((id) => ({ _tag: "OpenSession", id }), false),
          decode
        )
      const record = SessionRecord.encode(request)
      return Effect.map(
        request._tag === "Close"
          ? leader.callFailingFast((id) => ({ _tag: "Session", id, record, failFast: true }))
          : leader.call((id) => ({ _tag: "Session", id, record }), false, deadline),
        decode
      )
    },
    query: (query, options) => {
      const consistency = options?.consistency === "stale" ? "stale" : "linearizable"
      return reader.call((id) => ({ _tag: "Query", id, consistency, query }), true)
    },
    subscribe: yield* Subscriptions.make(settings),
    attributes: () => ({ "raft.group": settings.groupId }),
    pendingCalls: () => (leader === reader ? leader.size : leader.size + reader.size)
  }
})
