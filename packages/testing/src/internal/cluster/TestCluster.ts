/**
 * A test cluster whose nodes run state machines. `RaftTest.make` and the simulations of state machines are
 * built on it.
 *
 * `TestNodes` runs the nodes, and checks Raft's safety properties. This file adds methods to call the state
 * machines, and compares their replies and state digests between nodes. A difference fails the test.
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

/**
 * The class of a state machine, in one of its versions. The type omits the state and the commands, which may
 * differ between versions.
 */
export interface Version {
  readonly internals: { readonly machine: Machine }
}

export interface Options extends TestNodes.Options {
  /**
   * Simulated database files, in which one state machine of each node keeps its state: the one that has a
   * `databasePort`, or else the first. Default: none.
   */
  readonly states?: DatabaseDisk | undefined
  /**
   * Whether replies and states are compared between nodes, and a difference fails the test. Default: true.
   * Use `false` for a machine that differs on purpose.
   */
  readonly isDeterministic?: boolean
  /**
   * Turns on the checks of `MachineChecks` for the handlers, which cost time for each command. Default: off.
   */
  readonly checks?: MachineChecks.Options | undefined
  /** Wraps each state machine at each start of a node, to observe it. */
  readonly around?: (machine: Machine, nodeId: NodeId) => Machine
}

/**
 * A running cluster. The methods that it inherits from `ClusterMethods` call the first state machine in the
 * list that was passed to `make`.
 */
export interface Cluster<State = unknown, Command = never, Methods = unknown>
  extends Nodes, ClusterMethods.ClusterMethods<State, Command, Methods> {
  /** The methods of any state machine in the list. Throws for one that is not in it. */
  readonly of: <M extends Any>(
    machine: M
  ) => ClusterMethods.ClusterMethods<StateOf<M>, CommandOf<M>, M["Service"]>
  /** The `RaftNode` service of the node's latest run. */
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
 * Starts a cluster that runs until the scope closes. `versionOf` is asked at each start of a node which state
 * machines that node runs. It may return other versions of those in `machines`, or only some of them.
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
    const definitions = toList<Any>(machines).map(({ internals }) => internals)
    const { disk: logDisk = MemoryDisk.make(), states } = options
    const disk = states === undefined ? logDisk : SimulatedDatabases.disks(logDisk, states)

    const started = yield* TestNodes.make({ ...options, disk }, machineKind(definitions, options, versionOf))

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

    const methodsByName = new Map<string, ClusterMethods.ClusterMethods<unknown, unknown, unknown>>()
    for (const definition of definitions) {
      const methods = yield* ClusterMethods.make(definition, nodes, raftNode)
      methodsByName.set(definition.machine.name, methods)
    }
    // The key of a class is its state machine's name. With `?.`, a test that passes `undefined` gets the
    // helpful error too.
    const of = (machine: Any) => {
      const methods = methodsByName.get(machine?.key)
      if (methods !== undefined) return methods as never
      const names = Array.from(methodsByName.keys()).join(", ")
      throw new Error(`invalid state machine ${machine?.key}: expected the class of one of ${names}`)
    }
    const methodsOfFirst: ClusterMethods.ClusterMethods<State, Command, Methods> = of(
      toList<Any>(machines)[0]!
    )
    return { ...nodes, ...methodsOfFirst, of, raftNode }
  })

/** Tells `TestNodes` how to start a node with state machines, and how to check them. */
const machineKind =
  (
    definitions: ReadonlyArray<MachineChecks.Internals>,
    options: Options,
    versionOf: (nodeId: NodeId) => Version | ReadonlyArray<Version>
  ): TestNodes.MakeKind<LocalNode.LocalNode> =>
  (violate, tools) => {
    const { states } = options
    const makeDivergenceTracer = Divergence.makeTracer(definitions, (diverged) =>
      violate(new Violation("Divergence", diverged.nodeId, diverged.message))
    )
    // A handler that throws goes to `report`, and not to `violate`, so that a test can expect it.
    const onThrow = (nodeId: string, detail: string) =>
      tools.report({ property: "Handler", address: tools.addressOf(nodeId), detail })
    const checks = options.checks && MachineChecks.make(definitions, options.checks, { onThrow, violate })

    /**
     * The state machines for a node's next run, wrapped in the checks, in `around`, and in simulated files.
     */
    const machinesOf = (nodeId: NodeId) => {
      const wrapped = toList(versionOf(nodeId))
        .map(({ internals }) => checks?.withChecks(internals.machine, nodeId) ?? internals.machine)
        .map((machine) => options.around?.(machine, nodeId) ?? machine)
      return states === undefined ? wrapped : SimulatedDatabases.machines(wrapped, states)
    }

    return {
      start: (nodeOptions, nodeId) =>
        Effect.andThen(
          checkSameCore(toList(versionOf(nodeId))),
          LocalNode.start(machinesOf(nodeId), nodeOptions, tools.onDefectAt(nodeId))
        ),
      servicesOf: (node, { nodeId }) =>
        toContext(toList(versionOf(nodeId)) as ReadonlyArray<AnyClass>, node, {}),
      makeTracer: options.isDeterministic === false ? undefined : makeDivergenceTracer,
      checkAtEnd: checks?.atEnd
    }
  }

/** Normalizes an argument that is either a single value or a list. */
export const toList = <A>(given: A | ReadonlyArray<A>): ReadonlyArray<A> =>
  Array.isArray(given) ? given : [given as A]
