/**
 * A replicated state machine as an Effect service.
 *
 * ```ts
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: {
 *     Increment: {
 *       payload: { by: Schema.Int },
 *       success: Schema.Int,
 *       apply: (total, { by }) => ({ state: total + by, success: total + by })
 *     }
 *   }
 * }) {}
 *
 * const program = Effect.gen(function* () {
 *   const counter = yield* Counter
 *   return yield* counter.Increment({ by: 2 })
 * })
 * ```
 *
 * The methods are the same in a node of the cluster (`Counter.layer`), in a remote client (`Counter.layerClient`) and in
 * a test (`Counter.layerMemory`). `yield* Counter.Node` gives what only a node can do.
 *
 * Every node applies the same commands in the same order, so a handler must be deterministic: it must not use a clock,
 * random numbers, input or output. Let the caller choose random values as part of the payload; for the time see
 * `meta.timestampMillis`.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Machine from "./internal/MachineClass.ts"
import * as Raft from "./internal/Raft.ts"
import * as RaftClient from "./internal/RaftClient.ts"
import type { RemoteMachineClass } from "./internal/RaftClient.ts"
import type { RaftClientTransport } from "./internal/ports/RaftClientTransport.ts"
import { RaftConfig } from "./RaftConfig.ts"
import { fromReason, type RaftError } from "./RaftError.ts"
import type { RaftStorage } from "./internal/ports/RaftStorage.ts"
import type { RaftTransport } from "./internal/ports/RaftTransport.ts"
import * as Session from "./internal/Session.ts"
import * as Answers from "./internal/machine/Answers.ts"
import * as Changes from "./internal/machine/Changes.ts"
import type * as D from "./internal/machine/Definition.ts"
import type { Change } from "./internal/machine/StateReplay.ts"
import type { History } from "./internal/machine/History.ts"
import * as Implementation from "./internal/machine/Implementation.ts"
import type { Reply, Tagged } from "./internal/machine/Implementation.ts"
import * as Memory from "./internal/machine/Memory.ts"
import * as Methods from "./internal/machine/Methods.ts"
import { type Settings, toNumbers } from "./internal/machine/Settings.ts"
import { CommandFailed } from "./internal/model/Machine.ts"
import { encodeReply } from "./internal/node/Replica.ts"

export type {
  Codecs,
  CommandOf,
  CommandOptions,
  Outcome,
  QueryOptions,
  Structure,
  StructureRestoration
} from "./internal/machine/Definition.ts"
export type { Change } from "./internal/machine/StateReplay.ts"
export type { Settings } from "./internal/machine/Settings.ts"
export { hasLeaseEnded, leaseRemainingMillis } from "./internal/model/Machine.ts"
export type { ApplyMeta } from "./internal/model/Machine.ts"

/** The methods of every state machine whose state has a Schema. */
export interface StateMethods<State, Command> {
  /** The whole state. Linearizable by default. Remote clients receive all of it; define queries for large states. */
  readonly state: (options?: D.QueryOptions) => Effect.Effect<State, RaftError>
  /**
   * The state now, and then after each change, in order. With `after`, the index of the last change that was seen, the
   * stream continues from there, also at another node or client. Where changes are missing, {@link Change.command} is
   * absent. In a node, the stream fails when the node stops or is not up to date: see `Raft.outdated`.
   */
  readonly changes: (options?: {
    readonly after?: number | undefined
  }) => Stream.Stream<Change<State, Command>, RaftError>
}

/** The identifier of the service `Node` of a state machine, in the requirements of an effect. */
export interface NodeOf<Self> {
  readonly "~effect-raft/NodeOf": Self
}

/** The node of this process. */
export interface Node<State> extends Pick<
  Raft.Raft<never, never, never>,
  | "attributesOf"
  | "changeMembership"
  | "failure"
  | "nodeId"
  | "snapshot"
  | "status"
  | "transferLeadership"
  | "clientService"
> {
  /** The status now and after every change of role, term, leader or membership; see `Raft.changes`. */
  readonly statusChanges: Stream.Stream<Raft.RaftStatus, RaftError>
  /** Reads the state. `f` runs synchronously on this node and must neither modify nor keep a mutable structure. */
  readonly read: <A>(f: (state: State) => A, options?: D.QueryOptions) => Effect.Effect<A, RaftError>
}

interface ExactlyOnce {
  /**
   * Whether a command is sent again after its reply was lost, and still applied once. Without it, such a call fails with
   * `OutcomeUnknown`, and commands cost about half as much. Default: true.
   */
  readonly exactlyOnce?: boolean | undefined
}

/** The options of a node, as in `Raft.Options`, with durations and sizes in Effect's notation. */
export interface NodeOptions extends Omit<Raft.Options, "config">, ExactlyOnce {
  readonly config?: Settings<typeof RaftConfig.Encoded> | undefined
}

/** The options of a client, as in `RaftClient.Options`, with durations in Effect's notation. */
export interface ClientOptions
  extends
    Settings<Omit<RaftClient.Options, "endpoints" | "queryAt">>,
    Pick<RaftClient.Options, "endpoints" | "queryAt">,
    ExactlyOnce {}

/** The class of a state machine: the key of its service, and the layers that provide it. */
export interface Class<Self, Name extends string, State, Command, Methods> extends Context.ServiceClass<
  Self,
  Name,
  Methods
> {
  /** Runs a node of the cluster. */
  readonly layer: (
    options: NodeOptions
  ) => Layer.Layer<Self | NodeOf<Self>, Raft.RaftStartError, RaftTransport | RaftStorage>
  /** Connects to a cluster from a process that is not a node. */
  readonly layerClient: (
    options: ClientOptions
  ) => Layer.Layer<Self, RaftClient.InvalidClientOptions, RaftClientTransport>
  /** The state machine alone, without a cluster, for tests of code that uses it. Works with any clock. */
  readonly layerMemory: Layer.Layer<Self>
  /** The node of this process. Only `layer` provides it. */
  readonly Node: Context.Service<NodeOf<Self>, Node<State>>
  /** For the testing kit and `MachineRpc`. */
  readonly internals: Internals<Methods>
  readonly "~Command": Command
}

/**
 * The `Raft` service below the methods, without the types of the state machine. Its view is a `History`: the current state
 * on this node, and the last commands.
 */
type UntypedRaft = Raft.Raft<Tagged, Reply, History<unknown>>

/** The untyped parts of a class. */
export interface Internals<Methods> {
  readonly machine: RemoteMachineClass<object, Tagged, Reply, History<unknown>, Tagged, Uint8Array>
  /**
   * The methods through the node that `raft` returns. It is asked for each call, because in the testing kit nodes stop
   * and start again. `layer` always returns its own node.
   */
  readonly methodsAt: (
    raft: () => UntypedRaft,
    options?: ExactlyOnce
  ) => Effect.Effect<Methods, never, Scope.Scope>
  readonly nodeOf: (raft: UntypedRaft) => Node<unknown>
  readonly schemas: Readonly<Record<string, Implementation.AnySchemas>>
}

/** Defines a state machine by its state, commands and queries. */
export const Service =
  <Self>() =>
  <
    const Name extends string,
    S extends D.PlainSchema | D.AnyStructure,
    CP,
    CA,
    CE,
    const CO extends {
      readonly [K in keyof CO]: D.Outcome<D.StateOf<S>, D.Success<D.At<CA, K>>, D.Failure<D.At<CE, K>>>
    },
    QP,
    QA,
    const QO extends { readonly [K in keyof QO]: D.Success<D.At<QA, K>> }
  >(
    name: Name,
    definition: {
      /**
       * A Schema of an immutable value, or a {@link D.Structure}. The keys of a `Schema.Record` can be in another order on
       * another node, so handlers must not depend on it.
       */
      readonly state: S
      readonly initial: D.InitialOf<S>
      readonly commands: D.Payloads<CP> & D.Successes<CA> & D.Errors<CE> & D.Appliers<D.StateOf<S>, CP, CO>
      readonly queries?: D.Payloads<QP> & D.Successes<QA> & D.Readers<D.StateOf<S>, QP, QO>
      /** The highest version that this program supports. Default: the highest `since` of a command. */
      readonly version?: number
      /** Converts the state when the group changes to a newer version. Default: the state stays the same. */
      readonly upgrade?: (
        state: D.StateOf<S>,
        versions: { readonly from: number; readonly to: number }
      ) => D.StateOf<S>
      readonly codecs?: D.Codecs<D.CommandOf<CP>>
    }
  ): Class<
    Self,
    Name,
    D.StateOf<S>,
    D.CommandOf<CP>,
    D.Methods<CP, CA, CE, QP, QA> &
      (S extends D.PlainSchema ? StateMethods<D.StateOf<S>, D.CommandOf<CP>> : unknown)
  > =>
    // The code below works with schemas and does not know their types.
    makeClass(name, definition as unknown as Implementation.AnyDefinition) as never

/** Commands with a token always use a session, because only session records contain a token. */
const proposerOf = <Command, R>(
  operations: Session.SessionOperations<Command, R>,
  proposeWithoutSession: (command: Command) => Effect.Effect<R, RaftError>,
  { exactlyOnce = true }: ExactlyOnce
) =>
  Effect.map(
    Session.proposer(operations),
    (propose) => (command: Command, options: D.CommandOptions | undefined) =>
      exactlyOnce || options?.token !== undefined ? propose(command, options) : proposeWithoutSession(command)
  )

const makeClass = (name: string, definition: Implementation.AnyDefinition) => {
  const implementation = Implementation.make(name, definition)
  const machine = Machine.makeClass<object, Tagged, Reply, History<unknown>, Tagged, Uint8Array>(
    implementation.machine
  )
  const Key = Context.Service<object, object>(name)
  const Node = Context.Service<NodeOf<unknown>, Node<unknown>>(`${name}/Node`)

  const methodsAt = (raft: () => UntypedRaft, options: ExactlyOnce = {}) => {
    const call = <A, E>(f: (raft: UntypedRaft) => Effect.Effect<A, E>) => Effect.suspend(() => f(raft()))
    const follow = <A>(f: (node: UntypedRaft) => Stream.Stream<A, RaftError>) =>
      Stream.suspend(() => {
        const node = raft()
        return Stream.interruptWhen(f(node), node.outdated)
      })
    const queriesAt = ({ config, read }: UntypedRaft) =>
      Methods.localQueries(
        implementation,
        (look, options) => read(look, consistencyOf(options)),
        config.maxCommandBytes
      )
    const sessions: UntypedRaft["sessions"] = {
      open: call(({ sessions }) => sessions.open),
      propose: (request) => call(({ sessions }) => sessions.propose(request)),
      keepAlive: (request) => call(({ sessions }) => sessions.keepAlive(request)),
      close: (session) => call(({ sessions }) => sessions.close(session))
    }
    // A forwarded reply arrives encoded. A local one is encoded too, so that a reply that violates its schema fails the call on every node.
    const proposeWithoutSession = (command: Tagged) =>
      Effect.flatMap(
        call(({ proposeAt }) => proposeAt(command)),
        ({ index, reply }) => {
          const bytes = encodeReply(implementation.machine.reply, index, reply)
          return bytes instanceof CommandFailed ? Effect.fail(fromReason(bytes)) : Effect.succeed(bytes)
        }
      )
    return Effect.map(proposerOf(sessions, proposeWithoutSession, options), (propose) =>
      Methods.make(implementation, definition, {
        propose,
        query: (query, options) => Effect.suspend(() => queriesAt(raft()).query(query, options)),
        changes: (after) =>
          follow((node) =>
            Changes.fromNode(implementation, after, (look) => node.read(look, { consistency: "stale" }))
          ),
        answers: (query) => follow((node) => queriesAt(node).answers(query)),
        attributes: () => {
          const { groupId, nodeId } = raft()
          return { "raft.group": groupId, "raft.node": nodeId }
        }
      })
    )
  }

  const layer = ({ config, exactlyOnce, ...options }: NodeOptions) =>
    Layer.effectContext(
      Effect.gen(function* () {
        const raft = yield* machine.Raft
        const methods = yield* methodsAt(() => raft, { exactlyOnce })
        return Context.make(Key, methods).pipe(Context.add(Node, nodeOf(raft)))
      })
    ).pipe(
      Layer.provide(
        Raft.layer(machine, {
          ...options,
          ...(config !== undefined && { config: toNumbers(config, Object.keys(RaftConfig.fields)) })
        })
      )
    )

  const layerClient = ({ endpoints, exactlyOnce, queryAt, ...settings }: ClientOptions) =>
    Layer.effect(
      Key,
      Effect.gen(function* () {
        const client = yield* RaftClient.make(implementation.machine, {
          endpoints,
          ...(queryAt !== undefined && { queryAt }),
          ...toNumbers(settings, RaftClient.durations)
        })
        return Methods.make(implementation, definition, {
          propose: yield* proposerOf(client.sessions, client.propose, { exactlyOnce }),
          query: (query, options) =>
            Effect.map(
              client.query(query, {
                consistency: options?.consistency === "stale" ? "stale" : "linearizable"
              }),
              (answer) => implementation.decodeAnswer(query._tag, answer)
            ),
          changes: (after) => Changes.fromClient(implementation, after, client),
          answers: (query) => Answers.fromClient(implementation, query, client),
          attributes: () => ({ "raft.group": settings.groupId ?? "default" })
        })
      })
    )

  const layerMemory = Layer.effect(
    Key,
    Effect.sync(() => Methods.make(implementation, definition, Memory.make(implementation)))
  )

  const internals: Internals<unknown> = {
    machine,
    methodsAt,
    nodeOf,
    schemas: { ...definition.commands, ...definition.queries }
  }
  return Object.assign(Key, { layer, layerClient, layerMemory, Node, internals })
}

const consistencyOf = (options: D.QueryOptions | undefined) =>
  options?.consistency === undefined ? undefined : { consistency: options.consistency }

const nodeOf = (raft: UntypedRaft): Node<unknown> => ({
  nodeId: raft.nodeId,
  status: raft.status,
  statusChanges: raft.changes,
  failure: raft.failure,
  changeMembership: raft.changeMembership,
  transferLeadership: raft.transferLeadership,
  snapshot: raft.snapshot,
  attributesOf: raft.attributesOf,
  clientService: raft.clientService,
  read: (f, options) => raft.read((history) => f(history.state), consistencyOf(options))
})
