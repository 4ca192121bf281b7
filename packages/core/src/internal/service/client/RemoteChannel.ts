/**
 * The channel from a remote client to one state machine of a cluster. The client's process need not be a
 * node. This file checks the client's options and turns each operation into a request. `Router` sends the
 * calls, and `Subscriptions` serves the streams.
 *
 * Given the addresses of some nodes, the channel finds the leader through any of them, and follows it when it
 * changes. All calls share one connection to the leader, except that `queryAt: "any"` gives queries their
 * own.
 *
 * A call is retried only if that is safe: a query unless its node has stopped responding, and a command only
 * if it has certainly had no effect. Otherwise the call fails with `QueryStalled` or `OutcomeUnknown`, and
 * the caller decides what to do.
 *
 * If a call is interrupted, the node drops it if it is still waiting there. A command that was already sent
 * may still be applied.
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
  /** The number of calls that have not ended yet, for tests. */
  readonly pendingCalls: () => number
}

export const defaultTimeoutMillis = 10_000

/** Decodes `ClientOptions`. A duration such as the option `timeout` becomes the field `timeoutMillis`. */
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
  givenOptions: ClientOptions
): Effect.fn.Return<RemoteChannel, InvalidOptions, RaftClientTransport | Scope.Scope> {
  const transport = yield* RaftClientTransport
  const options = yield* OptionSchema.decode(schema, givenOptions)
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
  // Even with `queryAt: "leader"`, this router takes the queries that the leader's release does not
  // understand. It connects only when it gets a call.
  const anyNodeRouter = yield* Router.make(settings, "any")
  const leaderRouter = yield* Router.make(settings, "leader", anyNodeRouter)
  const queryRouter = options.queryAt === "any" ? anyNodeRouter : leaderRouter
  return {
    sendCommand: (command, sendOptions) =>
      sendOptions?.failFast === true
        ? leaderRouter.callFailingFast((id) => ({ _tag: "Propose", id, command, failFast: true }))
        : leaderRouter.call((id) => ({ _tag: "Propose", id, command }), "command"),
    // If the answer to a session's record is lost, the router does not send the record again. `Session` does,
    // because it must keep track of whether an earlier attempt may have been applied.
    sendRecord: (request, deadline) => {
      const { decode } = SessionRecord.answerCodec
      // A remote client may not choose the limits of its session, so the node writes the `Open` record
      // itself.
      if (request._tag === "Open")
        return Effect.map(
          leaderRouter.call((id) => ({ _tag: "OpenSession", id }), "command"),
          decode
        )
      const record = SessionRecord.encode(request)
      // A client that is closing should not wait for a cluster that is gone. Its session then simply expires.
      const answer =
        request._tag === "Close"
          ? leaderRouter.callFailingFast((id) => ({ _tag: "Session", id, record, failFast: true }))
          : leaderRouter.call((id) => ({ _tag: "Session", id, record }), "command", deadline)
      return Effect.map(answer, decode)
    },
    query: (query, askOptions) => {
      // The client protocol has no "lease" consistency, so such a query is sent as a linearizable one.
      const consistency = askOptions?.consistency === "stale" ? "stale" : "linearizable"
      return queryRouter.call((id) => ({ _tag: "Query", id, consistency, query }), "query")
    },
    subscribe: yield* Subscriptions.make(settings),
    attributes: () => ({ "raft.group": settings.groupId }),
    pendingCalls: () =>
      queryRouter === leaderRouter ? leaderRouter.size : leaderRouter.size + queryRouter.size
  }
})
