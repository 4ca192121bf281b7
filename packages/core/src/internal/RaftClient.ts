/**
 * A client of a cluster, for a process that need not be one of its nodes.
 *
 * It gets the addresses of some nodes, finds the leader through any of them, follows it when it changes, and uses one
 * connection for all calls. A call is only retried if that is safe: always for a query, and for a command only while it
 * certainly had no effect. Otherwise the call fails with `OutcomeUnknown`, and the caller decides.
 *
 * Interruption ends only the wait: a command that was already sent may still be applied.
 */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as MutableRef from "effect/MutableRef"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import { type QueryConsistency, RaftClientTransport } from "./ports/RaftClientTransport.ts"
import { type ClientOptions, decodeOption, InvalidOptions } from "../RaftConfig.ts"
import type { RaftError } from "../RaftError.ts"
import * as Requests from "./client/Requests.ts"
import * as Router from "./client/Router.ts"
import * as Subscriptions from "./client/Subscriptions.ts"
import { ClusterId } from "./model/ClusterIdentity.ts"
import { ClusterName, GroupId } from "./model/NodeId.ts"
import type { SessionOperations } from "./sessions/SessionOperations.ts"

/** A remote client of a group. */
export interface RaftClient<Command, Reply, Query, Answer> {
  /**
   * Replicates a command, and returns the state machine's reply when the command is durable on a quorum and applied by
   * the leader. If the call fails, `error.outcome` says whether the command may have taken effect.
   */
  readonly propose: (command: Command) => Effect.Effect<Reply, RaftError>

  /** Sends a query to the state machine. Linearizable by default. */
  readonly query: (
    query: Query,
    options?: { readonly consistency?: QueryConsistency }
  ) => Effect.Effect<Answer, RaftError>

  /**
   * Subscribes to items of the state machine, at any node. `request` returns the bytes for the machine's `subscribe`. It
   * is called again after the connection was lost, when the consumer waits for the next item, so it must say from which
   * item to continue. Then no item is lost or repeated, unless an operator between the stream and its consumer, such as
   * `Stream.buffer`, reads ahead.
   *
   * The node sends only a limited number of bytes before the consumer takes them. Fails with `InvalidQuery` if the
   * machine refuses the request, with `AnswerTooLarge` if an item is too large for the transport, with `Overloaded` above
   * the node's `maxClientStreams`, and with `Unreachable` if no node serves it within the timeout of a call.
   */
  readonly subscribe: (options: {
    readonly request: () => Uint8Array
    /**
     * Whether an item says that this node lacks what the request needs. Then the other endpoints are tried, and the item
     * is emitted only if none of them does better.
     */
    readonly isMiss?: ((item: Uint8Array) => boolean) | undefined
  }) => Stream.Stream<Uint8Array, RaftError>

  /**
   * The operations for exactly-once commands. `Session.open(client.sessions)` opens a session. It retries a command
   * after its reply was lost, and the command is applied once.
   */
  readonly sessions: SessionOperations<Command, Reply>

  /** The number of pending calls. */
  readonly callsUnderWay: Effect.Effect<number>
}

type Durations = "timeout" | "connectTimeout" | "stallTimeout" | "firstPause" | "maxPause"

/** `ClientOptions` with numbers for its durations. */
export interface Options
  extends Omit<ClientOptions, Durations | "exactlyOnce">, Partial<Record<`${Durations}Millis`, number>> {}

export const defaultTimeoutMillis = 10_000

export const optionNames: ReadonlyArray<keyof Options> = [
  "endpoints",
  "clusterName",
  "clusterId",
  "groupId",
  "timeoutMillis",
  "connectTimeoutMillis",
  "stallTimeoutMillis",
  "firstPauseMillis",
  "maxPauseMillis",
  "maxCalls",
  "queryAt"
]

/** Creates a client that is closed with the Scope. It connects with the first call. */
export const make = <Command, Reply, Query, Answer>(
  machine: Requests.Codecs<Command, Reply, Query, Answer>,
  options: Options
): Effect.Effect<
  RaftClient<Command, Reply, Query, Answer>,
  InvalidOptions,
  RaftClientTransport | Scope.Scope
> =>
  Effect.gen(function* () {
    const transport = yield* RaftClientTransport
    const settings = { ...(yield* check(options, transport)), machineName: machine.name, transport }
    const leader = yield* Router.make(settings, "leader")
    const reader = options.queryAt === "any" ? yield* Router.make(settings, "any") : leader
    return {
      propose: (command) => Requests.propose(leader, machine, command),
      query: (query, options) =>
        Requests.query(reader, machine, query, options?.consistency ?? "linearizable"),
      subscribe: yield* Subscriptions.make(settings),
      sessions: Requests.makeSessions(leader, machine),
      callsUnderWay: Effect.sync(() => (leader === reader ? leader.size : leader.size + reader.size))
    }
  })

const check = Effect.fnUntraced(function* (options: Options, transport: RaftClientTransport["Service"]) {
  const endpoints = yield* decodeOption("endpoints", Schema.Array(Schema.String), options.endpoints)
  yield* decodeOption("queryAt", Schema.optional(Schema.Literals(["leader", "any"])), options.queryAt)
  if (endpoints.length === 0) return yield* invalid("endpoints", "expected the address of at least one node")
  for (const endpoint of endpoints) {
    const problem = transport.problemWith(endpoint)
    if (problem !== undefined) return yield* invalid("endpoints", `invalid address "${endpoint}": ${problem}`)
  }
  const settings = {
    timeoutMillis: options.timeoutMillis ?? defaultTimeoutMillis,
    connectTimeoutMillis: options.connectTimeoutMillis ?? 1000,
    stallTimeoutMillis: options.stallTimeoutMillis ?? 50,
    firstPauseMillis: options.firstPauseMillis ?? 4,
    maxPauseMillis: options.maxPauseMillis ?? 250,
    maxCalls: options.maxCalls ?? 16_384
  }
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
