/**
 * The channel to a cluster, for a process that need not be one of its nodes.
 *
 * It gets the addresses of some nodes, finds the leader through any of them, follows it when it changes, and uses one
 * connection for all calls. A call is only retried if that is safe: a query unless its node has stopped responding,
 * and a command only while it certainly had no effect. Otherwise the call fails with `QueryStalled` or `OutcomeUnknown`, and
 * the caller decides.
 *
 * After an interruption the node drops a call that still waits. A command that was already sent may also be applied.
 */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as MutableRef from "effect/MutableRef"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { RaftClientTransport } from "../ports/RaftClientTransport.ts"
import { type ClientOptions, InvalidOptions } from "../../../RaftConfig.ts"
import { decodeOption } from "../../util/Options.ts"
import type { NodeChannel } from "../../machines/sessions/Session.ts"
import * as SessionRecord from "../../machines/sessions/SessionRecord.ts"
import * as Router from "./Router.ts"
import * as Subscriptions from "./Subscriptions.ts"
import { ClusterId } from "../../raft/model/ClusterIdentity.ts"
import { ClusterName, GroupId } from "../../raft/model/NodeId.ts"

export interface RemoteChannel extends NodeChannel {
  readonly pendingCalls: () => number
}

type Durations = "timeout" | "connectTimeout" | "stallTimeout" | "initialBackoff" | "maxBackoff"

/** `ClientOptions` with numbers for its durations. */
export interface Options
  extends Omit<ClientOptions, Durations | "exactlyOnce">, Partial<Record<`${Durations}Millis`, number>> {}

/** The options that are whole numbers above 0, with their defaults. */
export const defaults = {
  timeoutMillis: 10_000,
  connectTimeoutMillis: 1000,
  stallTimeoutMillis: 50,
  initialBackoffMillis: 4,
  maxBackoffMillis: 250,
  maxCalls: 16_384
}

export const optionNames: ReadonlyArray<keyof Options> = [
  "endpoints",
  "clusterName",
  "clusterId",
  "groupId",
  ...Record.keys(defaults),
  "queryAt"
]

/** Creates a channel that is closed with the Scope. It connects with the first call. */
export const make = Effect.fnUntraced(function* (
  machineName: string,
  options: Options
): Effect.fn.Return<RemoteChannel, InvalidOptions, RaftClientTransport | Scope.Scope> {
  const transport = yield* RaftClientTransport
  const settings = { ...(yield* check(options, transport)), machineName, transport }
  const anyNode = yield* Router.make(settings, "any")
  const leader = yield* Router.make(settings, "leader", anyNode)
  const reader = options.queryAt === "any" ? anyNode : leader
  return {
    propose: (command, options) =>
      options?.failFast === true
        ? leader.callFailingFast((id) => ({ _tag: "Propose", id, command, failFast: true }))
        : leader.call((id) => ({ _tag: "Propose", id, command }), false),
    // A record whose answer is lost is retried by `Session`, which knows whether an earlier attempt may have been applied.
    proposeRecord: (proposed, deadline) => {
      const { decode } = SessionRecord.answerCodec
      if (proposed._tag === "Open")
        return Effect.map(
          leader.call((id) => ({ _tag: "OpenSession", id }), false),
          decode
        )
      const record = SessionRecord.encode(proposed)
      return Effect.map(
        proposed._tag === "Close"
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

const check = Effect.fnUntraced(function* (options: Options, transport: RaftClientTransport["Service"]) {
  const endpoints = yield* decodeOption("endpoints", Schema.Array(Schema.String), options.endpoints)
  yield* decodeOption("queryAt", Schema.optional(Schema.Literals(["leader", "any"])), options.queryAt)
  if (endpoints.length === 0) return yield* invalid("endpoints", "expected the address of at least one node")
  for (const endpoint of endpoints) {
    const problem = transport.validateAddress(endpoint)
    if (problem !== undefined) return yield* invalid("endpoints", `invalid address "${endpoint}": ${problem}`)
  }
  const settings = Record.map(defaults, (byDefault, option) => options[option] ?? byDefault)
  for (const [option, value] of Object.entries(settings)) {
    if (!Number.isInteger(value) || value <= 0)
      return yield* invalid(
        option.replace("Millis", ""),
        `expected a whole number above 0, got ${Formatter.format(value)}`
      )
  }
  return {
    ...settings,
    endpoints,
    clusterName: yield* decodeOption("clusterName", ClusterName, options.clusterName ?? "effect-raft"),
    clusterId: MutableRef.make(
      yield* decodeOption("clusterId", Schema.NullOr(ClusterId), options.clusterId ?? null)
    ),
    groupId: yield* decodeOption("groupId", GroupId, options.groupId ?? "default")
  }
})

const invalid = (option: string, detail: string) => Effect.fail(new InvalidOptions({ option, detail }))
