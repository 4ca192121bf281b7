/**
 * A test cluster whose nodes run state machines. Beside the checks of TestNodes, their replies and states are
 * compared.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { NodeId } from "@effect-raft/core/Identity"
import type { RaftNode, StartError } from "@effect-raft/core/RaftNode"
import type { Any, Class, CommandOf, StateOf } from "@effect-raft/core/StateMachine"
import {
  type AnyClass,
  checkSameCore,
  LocalNode,
  type Machine,
  NodeServices,
  toContext
} from "@effect-raft/core/unstable"
import * as MemoryDisk from "../disk/MemoryDisk.ts"
import type { DatabaseDisk } from "../disk/DatabaseDisk.ts"
import * as SimulatedDatabases from "../disk/SimulatedDatabases.ts"
import * as Divergence from "../invariants/Divergence.ts"
import { Violation } from "../invariants/Invariant.ts"
import * as MachineChecks from "../invariants/MachineChecks.ts"
import * as ClusterMethods from "./ClusterMethods.ts"
import type { Nodes } from "./Nodes.ts"
import * as TestNodes from "./TestNodes.ts"

/** A version of the state machine. */
export interface Version {
  readonly internals: { readonly machine: Machine }
}

export interface Options extends TestNodes.Options {
  /**
   * The files in which the nodes keep a state: of the machine that has `databasePort`, or else of the first.
   * Default: none.
   */
  readonly states?: DatabaseDisk | undefined
  /**
   * Whether replies and states are compared between nodes, and a difference fails the test. Default: true.
   * Use `false` for a machine that differs on purpose.
   */
  readonly isDeterministic?: boolean
  /** Checks the handlers of the state machines, which costs time for each command. Default: not. */
  readonly checks?: MachineChecks.Options | undefined
  /** Wraps each machine of each node, to observe it. */
  readonly around?: (machine: Machine, nodeId: NodeId) => Machine
}

/** The methods without a machine are those of the first in the list. */
export interface Cluster<State = unknown, Command = never, Methods = unknown>
  extends Nodes, ClusterMethods.ClusterMethods<State, Command, Methods> {
  /** The methods of any machine in the list. */
  readonly of: <M extends Any>(
    machine: M
  ) => ClusterMethods.ClusterMethods<StateOf<M>, CommandOf<M>, M["Service"]>
  readonly raftNode: (nodeId: NodeId) => RaftNode["Service"]
}

/** The cluster of a state machine: `ClusterOf<typeof Counter>`. */
export type ClusterOf<
  M extends {
    readonly Service: unknown
    readonly "~types": { readonly state: unknown; readonly command: unknown }
  }
> = Cluster<StateOf<M>, CommandOf<M>, M["Service"]>

/**
 * Starts a cluster that runs until the scope closes. `versionOf` selects the state machines that a node runs
 * from its next start: other versions of those in `machines`, or only some of them.
 */
export const make = <Self, Name extends string, State, Command, Methods>(
  machines:
    | Class<Self, Name, State, Command, Methods>
    | readonly [Class<Self, Name, State, Command, Methods>, ...ReadonlyArray<Any>],
  options: Options,
  versionOf: (nodeId: NodeId) => Version | ReadonlyArray<Version> = () => machines
): Effect.Effect<Cluster<State, Command, Methods>, StartError, Scope.Scope> =>
  Effect.gen(function* () {
    yield* checkSameCore(toList(machines))
    const listed = toList<Any>(machines).map(({ internals }) => internals)
    const { disk: logs = MemoryDisk.make(), states } = options
    const disk = states === undefined ? logs : SimulatedDatabases.disks(logs, states)

    const started = yield* TestNodes.make<LocalNode.LocalNode>({ ...options, disk }, (violate, tools) => {
      const compare = Divergence.makeTracer(listed, (found) =>
        violate(new Violation("Divergence", found.nodeId, found.message))
      )
      const onThrow = (nodeId: string, detail: string) =>
        tools.report({ property: "Handler", address: tools.addressOf(nodeId), detail })
      const checks = options.checks && MachineChecks.make(listed, options.checks, { onThrow, violate })
      const machinesOf = (nodeId: NodeId) => {
        const running = toList(versionOf(nodeId))
          .map(({ internals }) => checks?.withChecks(internals.machine, nodeId) ?? internals.machine)
          .map((machine) => options.around?.(machine, nodeId) ?? machine)
        return states === undefined ? running : SimulatedDatabases.machines(running, states)
      }
      return {
        start: (nodeOptions, nodeId) =>
          Effect.andThen(
            checkSameCore(toList(versionOf(nodeId))),
            LocalNode.start(machinesOf(nodeId), nodeOptions, tools.onDefectAt(nodeId))
          ),
        servicesOf: (node, { nodeId }) =>
          toContext(toList(versionOf(nodeId)) as ReadonlyArray<AnyClass>, node, {}),
        makeTracer: options.isDeterministic === false ? undefined : compare,
        checkAtEnd: checks?.atEnd
      }
    })

    const { local } = started
    const hosted: Nodes["hosted"] = (nodeId, name) => {
      const { channels, running: node } = local(nodeId)
      const replica = node.replicas.listed.find(({ machine }) => name === undefined || machine.name === name)
      if (replica === undefined) throw new Error(`${nodeId} does not run the state machine ${name}`)
      const { machine } = replica
      return { node, replica, machine, channel: channels.get(machine.name)! }
    }
    const raftNode = (nodeId: NodeId) => NodeServices.toRaftNode(local(nodeId))
    const nodes: Nodes = { ...started, hosted }
    const methods = new Map<string, ClusterMethods.ClusterMethods<unknown, unknown, unknown>>()
    for (const internals of listed)
      methods.set(internals.machine.name, yield* ClusterMethods.make(internals, nodes, raftNode))
    const of = (machine: Any) => {
      const found = methods.get(machine?.key)
      if (found !== undefined) return found as never
      const names = Array.from(methods.keys()).join(", ")
      throw new Error(`invalid state machine ${machine?.key}: expected the class of one of ${names}`)
    }
    const first: ClusterMethods.ClusterMethods<State, Command, Methods> = of(toList<Any>(machines)[0]!)
    return { ...nodes, ...first, of, raftNode }
  })

/** A class alone is the list of one. */
export const toList = <A>(given: A | ReadonlyArray<A>): ReadonlyArray<A> =>
  Array.isArray(given) ? given : [given as A]
