/**
 * A cluster in memory for a state machine that is an Effect service: the calls of its clients advance the virtual time
 * until they end.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import {
  type History,
  type Machine,
  NodeState,
  type Raft,
  type Reply,
  type Tagged
} from "@effect-raft/core/unstable"
import { fromReason, type RaftError, VersionNotActive } from "@effect-raft/core/RaftError"
import type { RaftNode } from "@effect-raft/core/RaftNode"
import type { Class } from "@effect-raft/core/StateMachine"
import type { NodeId } from "@effect-raft/core/Identity"
import * as TestCluster from "./TestCluster.ts"
import * as MachineChecks from "../invariants/MachineChecks.ts"

type Low = TestCluster.Cluster<Tagged, Reply, History<unknown>>

/** A cluster whose nodes run the state machine with these methods. */
export interface MachineCluster<State, Command, Methods> extends Omit<Low, "propose" | "raft" | "read"> {
  /**
   * The service of the state machine, as `yield* Bank` returns it in an application, through a running node that knows the
   * leader. Its commands are retried and applied exactly once.
   */
  readonly client: Methods
  /** The methods through one node, without retries: `error.outcome` says whether a command may have been applied. */
  readonly at: (nodeId: NodeId) => Methods
  /** The service `Bank.Node` of one node. Its calls do not advance the time. */
  readonly node: (nodeId: NodeId) => RaftNode<State, Command>
  /** The state that one node has now. */
  readonly stateOf: (nodeId: NodeId) => State
}

/** Starts a cluster that runs until the scope closes; see `TestCluster.make`. */
export const make = <Self, Name extends string, State, Command, Methods>(
  machine: Class<Self, Name, State, Command, Methods>,
  options: TestCluster.Options & Pick<MachineChecks.Options<State>, "invariant">,
  programOf: (nodeId: NodeId) => Pick<Class<unknown, Name, unknown, unknown, unknown>, "internals"> = () =>
    machine
): Effect.Effect<MachineCluster<State, Command, Methods>, Raft.RaftStartError, Scope.Scope> =>
  Effect.gen(function* () {
    const { internals } = machine
    const program = MachineChecks.make(internals, { invariant: options.invariant, mustNotThrow: false })
    const cluster = yield* TestCluster.make(program, options, (nodeId) => programOf(nodeId).internals)
    const raftOf = (nodeId: NodeId) =>
      programOf(nodeId) === machine
        ? cluster.raft(nodeId)
        : refusingNewer(cluster.raft(nodeId), internals.machine)
    /** An isolated node does not know the leader of the newest term. */
    const serving = () => {
      const running = cluster.nodeIds.filter(cluster.isUp)
      const newestFirst = running.toSorted((a, b) => termOfLeader(b) - termOfLeader(a))
      return raftOf(newestFirst[0] ?? cluster.nodeIds[0]!)
    }
    const termOfLeader = (nodeId: NodeId): number => {
      const state = cluster.state(nodeId)
      return NodeState.leaderOf(state) === null ? 0 : state.currentTerm
    }
    // Closing a session takes time, which passes only if the test advances it.
    const scope = yield* Effect.acquireRelease(Scope.make(), (opened) =>
      Effect.gen(function* () {
        const closing = yield* Effect.forkChild(Scope.close(opened, Exit.void), { startImmediately: true })
        // Also after a violation, which each step reports, and which the cluster reports when it closes.
        while (closing.pollUnsafe() === undefined) yield* Effect.exit(cluster.advance(5))
      })
    )
    const client = yield* Scope.provide(internals.methodsAt(serving), scope)
    const each = new Map<NodeId, Methods>()
    for (const nodeId of cluster.nodeIds) {
      const methods = internals.methodsAt(() => raftOf(nodeId), { exactlyOnce: false })
      each.set(nodeId, driven(cluster, yield* Scope.provide(methods, scope)))
    }
    return {
      ...cluster,
      client: driven(cluster, client),
      at: (nodeId) => each.get(nodeId)!,
      node: (nodeId) =>
        ({
          ...internals.nodeOf(raftOf(nodeId)),
          channel: programOf(nodeId).internals.nodeOf(cluster.raft(nodeId)).channel
        }) as unknown as RaftNode<State, Command>,
      stateOf: (nodeId) =>
        Effect.runSync(
          cluster.raft(nodeId).read((history) => internals.implementation.stateOf(history.current) as State, {
            consistency: "stale"
          })
        )
    }
  })

type LowRaft = ReturnType<Low["raft"]>

/** A node of an earlier version cannot encode newer commands. It refuses them as it does those of a remote client. */
const refusingNewer = (
  raft: LowRaft,
  { sinceVersion }: Machine<Tagged, Reply, History<unknown>>
): LowRaft => {
  const ifActive = <A>(command: Tagged, call: Effect.Effect<A, RaftError>) =>
    Effect.flatMap(raft.status, ({ machineVersion: current }) => {
      const needed = sinceVersion?.(command) ?? 0
      return needed > current ? Effect.fail(fromReason(new VersionNotActive({ needed, current }))) : call
    })
  return {
    ...raft,
    proposeAt: (command) => ifActive(command, raft.proposeAt(command)),
    submit: (command) => ifActive(command, raft.submit(command)),
    sessions: {
      ...raft.sessions,
      propose: (request) => ifActive(request.command, raft.sessions.propose(request))
    }
  }
}

/** Longer than a session retries a command. */
const within = { within: "1 minute" } as const

type AnyMethod = (
  ...args: ReadonlyArray<unknown>
) => Effect.Effect<unknown, unknown> | Stream.Stream<unknown, unknown>

/** Lets the time pass during each call. Streams, also those of queries, are returned as they are. */
const driven = <Methods>(cluster: Low, methods: Methods): Methods =>
  Object.fromEntries(
    Object.entries(methods as Record<string, AnyMethod>).map(([name, method]) => [
      name,
      Object.assign((...args: ReadonlyArray<unknown>) => {
        const call = method(...args)
        return Effect.isEffect(call) ? cluster.drive(call, within) : call
      }, method)
    ])
  ) as Methods
