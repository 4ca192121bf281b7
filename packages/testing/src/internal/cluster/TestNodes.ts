/**
 * The nodes of a cluster in memory: complete nodes with their actor, log writer and applier, over a simulated network and simulated
 * disks. Their faults are derived from a seed.
 *
 * Time passes only when the test advances it. The safety properties of the Raft paper are checked at each step of each
 * node. A violation fails the call in progress, and the test at its end.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import type * as Scheduler from "effect/Scheduler"
import type * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import type { StartError } from "@effect-raft/core/RaftNode"
import {
  defaultGroup,
  Membership,
  NodeState,
  type RaftOptions,
  RaftRules,
  RaftTrace,
  type Rules,
  StoreId,
  Transition
} from "@effect-raft/core/unstable"
import { RaftStorage, type StoreOwner } from "@effect-raft/core/RaftStorage"
import { RaftTransport } from "@effect-raft/core/RaftTransport"
import { ClusterId, ClusterName, NodeId } from "@effect-raft/core/Identity"
import type { Fate, FaultyDisk } from "../disk/FaultyDisk.ts"
import * as MemoryDisk from "../disk/MemoryDisk.ts"
import type { Violation } from "../invariants/Invariant.ts"
import * as Invariants from "../invariants/Invariants.ts"
import type { LinkSettings } from "../network/LinkFaults.ts"
import * as MemoryNetwork from "../network/MemoryNetwork.ts"
import type * as NodeApp from "./NodeApp.ts"
import * as NodeLives from "./NodeLives.ts"
import { NodeObserver } from "./NodeObserver.ts"
import { type AnyNodes, NotReached } from "./Nodes.ts"
import { TraceLog } from "./TraceLog.ts"

export interface Options {
  /** Number of members, with the ids n1, n2, … */
  readonly size: number
  /** Number of additional nodes, with the following ids, that are in no cluster and can be added. Default: 0. */
  readonly spares?: number
  /** The source of all randomness: the same seed gives the same trace. */
  readonly seed: string
  readonly config?: RaftOptions.Options["config"]
  /** Multiplies how long `until` and `drive` wait by default, for a `config` with long timeouts. Default: 1. */
  readonly timeoutScale?: number
  /** Settings of one node that differ, read at each of its starts. */
  readonly configOf?: (nodeId: NodeId) => RaftOptions.Options["config"]
  /** Options of one node that differ, read at each of its starts, such as other members or another address. */
  readonly optionsOf?: (nodeId: NodeId) => Partial<RaftOptions.Options>
  /** The initial settings of all links: `LinkFaults.reliable` (the default), `unreliable`, `longReordering`, … */
  readonly network?: LinkSettings
  /** Whether peers are notified immediately of a broken connection. Default: true. */
  readonly notifyLost?: boolean
  /** Attributes that each node sends to its peers, such as its address for clients. Default: none. */
  readonly attributesOf?: (nodeId: NodeId) => Readonly<Record<string, string>>
  /** Whether the test starts the nodes itself. Default: false. */
  readonly startDown?: boolean
  /**
   * Whether the stores already belong to a cluster. If not, the nodes create the cluster when all are connected.
   * Default: `startDown`.
   */
  readonly isCreated?: boolean
  /** The disks of the nodes. Default: `MemoryDisk`. */
  readonly disk?: FaultyDisk
  /** Whether to record a trace, which costs time and memory in a long run. Default: true. */
  readonly trace?: boolean
  /** Makes a node's clock from the cluster's clock, for example one that drifts, jumps or stops. */
  readonly clockOf?: (nodeId: NodeId, clock: Clock.Clock) => Clock.Clock
  /** The scheduler of a node's fibers, for example one that can be held up. Default: that of the fiber that starts the node. */
  readonly schedulerOf?: (nodeId: NodeId) => Scheduler.Scheduler
  /** Built in each run of a node, with its services and those of the caller of `make`. See `Nodes.awaitApps`. */
  readonly app?: Layer.Layer<never, unknown, unknown> | undefined
  /** Replaces Raft's rules, to test the checks themselves. */
  readonly rules?: Rules
  /** An additional tracer for each node. */
  readonly observe?: (nodeId: NodeId) => RaftTrace.RaftTracer
  /** Called when a message is sent, delivered or lost. Must be fast and must not throw. */
  readonly observeNetwork?: (event: MemoryNetwork.NetworkEvent) => void
}

/** What the nodes of a cluster replicate, and how that is checked. */
export interface Kind<Handle> {
  /** Called at each start of a node. */
  readonly start: (options: RaftOptions.Options, nodeId: NodeId) => NodeLives.Start<Handle>
  /** The services with which the application of a started node is built. */
  readonly servicesOf: (node: Handle, nodeId: NodeId) => NodeApp.Options["services"]
  readonly makeTracer?: ((nodeId: NodeId) => RaftTrace.RaftTracer) | undefined
  /** Called at the end of a test that has not failed, when the followers have caught up. */
  readonly checkAtEnd?: (() => void) | undefined
}

/** Starts nodes that run until the scope closes. `makeKind` gets the function with which its checks fail the test. */
export const make = <Handle>(
  options: Options,
  makeKind: (violate: (violation: Violation) => never) => Kind<Handle>
): Effect.Effect<AnyNodes<Handle>, StartError, Scope.Scope> =>
  Effect.gen(function* () {
    // The runtime preempts a fiber after a number of steps. Those that the caller has taken must not change the run.
    yield* Effect.yieldNow
    const clock = yield* Clock.Clock
    const advance = yield* Advance
    const context = yield* Effect.context()
    const nowMillis = () => Number(clock.monotonicTimeNanosUnsafe()) / 1_000_000

    const { timeoutScale = 1 } = options
    const count = options.size + (options.spares ?? 0)
    const nodeIds = Array.from({ length: count }, (_, i) => NodeId.make(`n${i + 1}`))
    const bootstrapMembers = nodeIds.slice(0, options.size)
    const members = Object.fromEntries(bootstrapMembers.map((nodeId) => [nodeId, `memory:${nodeId}`]))
    const clusterName = ClusterName.make("test")
    /** One object per node, which a disk can use as a key. */
    const owners = new Map(
      nodeIds.map((nodeId): [NodeId, StoreOwner] => [nodeId, { clusterName, groupId: defaultGroup, nodeId }])
    )
    const ownerOf = (nodeId: NodeId): StoreOwner =>
      owners.get(nodeId) ?? { clusterName, groupId: defaultGroup, nodeId }

    const network = yield* MemoryNetwork.make({
      seed: options.seed,
      ...(options.network === undefined ? undefined : { settings: options.network }),
      notifyLost: options.notifyLost ?? true,
      ...(options.observeNetwork === undefined ? undefined : { observe: options.observeNetwork })
    })
    const { disk = MemoryDisk.make() } = options
    const trace = new TraceLog(nowMillis)
    const observe = options.observe ?? (() => RaftTrace.silent)
    const record =
      options.trace === false ? () => RaftTrace.silent : (nodeId: NodeId) => trace.makeTracer(nodeId)
    const clockOf = options.clockOf ?? (() => clock)
    const violated = Deferred.makeUnsafe<never>()
    const invariants = Invariants.make((violation) => {
      Deferred.doneUnsafe(violated, Effect.die(explain(violation)))
    })
    const kind = makeKind(invariants.violate)
    const observer = new NodeObserver()

    // --- nodes ------------------------------------------------------------------------------------

    const makeTracer = (nodeId: NodeId): RaftTrace.RaftTracer => {
      const watchers = [
        record(nodeId),
        invariants.makeTracer(nodeId),
        observe(nodeId),
        observer.makeTracer(nodeId)
      ]
      if (kind.makeTracer !== undefined) watchers.push(kind.makeTracer(nodeId))
      return RaftTrace.all(watchers)
    }

    const optionsOf = (nodeId: NodeId): RaftOptions.Options => ({
      nodeId,
      ...(bootstrapMembers.includes(nodeId) ? { members } : { join: true }),
      clusterName,
      attributes: options.attributesOf?.(nodeId) ?? {},
      config: { consistencyCheckIntervalMillis: 1000, ...options.config, ...options.configOf?.(nodeId) },
      ...options.optionsOf?.(nodeId)
    })

    const { close, handleOf, isRunning, isStarting, runningApp, start } = NodeLives.make({
      nodeIds,
      startNode: (nodeId) => kind.start(optionsOf(nodeId), nodeId),
      appOf: (nodeId, node) =>
        options.app && { layer: options.app, context, services: kind.servicesOf(node, nodeId) },
      environment: Layer.mergeAll(
        Layer.succeed(RaftTransport, network.transport),
        Layer.succeed(RaftStorage, disk.storage),
        Layer.succeed(RaftTrace.RaftTrace, makeTracer),
        Layer.succeed(RaftRules, options.rules ?? Transition.apply)
      ),
      seed: options.seed,
      clockOf: (nodeId) => clockOf(nodeId, clock),
      schedulerOf: options.schedulerOf
    })

    /** A leader transfers its leadership before it stops, which takes time. */
    const stop = (nodeId: NodeId) =>
      Effect.gen(function* () {
        const closing = yield* Effect.forkChild(close(nodeId, Exit.void), { startImmediately: true })
        while (closing.pollUnsafe() === undefined) yield* advance(1)
      })

    const kill = (nodeId: NodeId, fate: Fate = "Lost") =>
      Effect.suspend(() => {
        trace.crash(nodeId, fate)
        // While the node's scope closes, it must not reach its disk or a peer.
        network.silence(nodeId)
        return Effect.andThen(disk.crash(ownerOf(nodeId), fate), close(nodeId, powerLost))
      })

    const local = (nodeId: NodeId) => handleOf(nodeId) ?? neverStarted(nodeId)
    const state = (nodeId: NodeId) => observer.stateOf(nodeId) ?? neverStarted(nodeId)

    // --- time -------------------------------------------------------------------------------------

    const until: AnyNodes<Handle>["until"] = (what, holds, waiting) =>
      Effect.gen(function* () {
        const withinMillis = Duration.toMillis(waiting?.within ?? 10_000 * timeoutScale)
        const beganMillis = nowMillis()
        const deadlineMillis = beganMillis + withinMillis
        while (!holds()) {
          if (nowMillis() >= deadlineMillis) return yield* new NotReached({ what, withinMillis })
          // Most calls need no timer, and should not move the clock by a scaled step.
          yield* advance(nowMillis() - beganMillis < 20 * stepMillis ? stepMillis : stepMillis * timeoutScale)
          yield* check
        }
      })

    const drive: AnyNodes<Handle>["drive"] = (effect, waiting) =>
      Effect.gen(function* () {
        const fiber = yield* Effect.forkChild(effect, { startImmediately: true })
        yield* until("the call ends", () => fiber.pollUnsafe() !== undefined, waiting).pipe(
          Effect.onError(() => Fiber.interrupt(fiber))
        )
        return yield* Fiber.join(fiber)
      })

    // --- applications -----------------------------------------------------------------------------

    const builtOf = (nodeId: NodeId) => runningApp(nodeId)?.building.pollUnsafe()

    const awaitApps = Effect.gen(function* () {
      if (options.app === undefined) return
      const findFailed = () => up().find((nodeId) => builtOf(nodeId)?._tag === "Failure")
      // An application may wait for a leader, and so for the nodes that the test starts next.
      const hasMajority = () => up().length * 2 > options.size
      const members = () => up().filter((nodeId) => Membership.isMember(state(nodeId).membership, nodeId))
      const hasEnded = () => findFailed() !== undefined || !hasMajority() || members().every(builtOf)
      if (!hasEnded()) yield* advance(0)
      yield* Effect.orDie(
        until("the app is built on every member", hasEnded, { within: 60_000 * timeoutScale })
      )
      const failed = findFailed()
      if (failed !== undefined) yield* Effect.ensuring(builtOf(failed)!, stop(failed))
    })

    // --- state -----------------------------------------------------------------------------------------

    const up = () => nodeIds.filter(isRunning)

    const leaders = () =>
      up()
        .filter((nodeId) => state(nodeId).role._tag === "Leader")
        .sort((a, b) => state(b).currentTerm - state(a).currentTerm)

    const awaitLeader: AnyNodes<Handle>["awaitLeader"] = (waiting) =>
      Effect.gen(function* () {
        const among = waiting?.among ?? nodeIds
        const find = () => leaders().find((nodeId) => among.includes(nodeId) && isFollowed(nodeId))
        yield* until("a leader is elected", () => find() !== undefined, waiting)
        return find()!
      })

    /** Whether a majority of the voters follow it in its term. */
    const isFollowed = (leader: NodeId): boolean =>
      Membership.votingSets(state(leader).membership).every((voters) => {
        const followers = voters.filter(
          (nodeId) =>
            isRunning(nodeId) &&
            NodeState.leaderOf(state(nodeId)) === leader &&
            state(nodeId).currentTerm === state(leader).currentTerm
        )
        return followers.length * 2 > voters.length
      })

    const explain = (violation: Violation) => {
      const last = trace.lines(40).join("\n")
      return new Error(`${violation.message}\nseed: ${options.seed}\n${last}`, { cause: violation })
    }

    const check = Effect.suspend(() => {
      const [first] = invariants.violations()
      return first === undefined ? Effect.void : Effect.die(explain(first))
    })

    if (options.isCreated ?? options.startDown === true) {
      yield* Effect.forEach(bootstrapMembers, (nodeId, at) =>
        Effect.scoped(
          Effect.flatMap(disk.storage.open(ownerOf(nodeId)), ({ saveIdentity }) =>
            saveIdentity({
              storeId: StoreId.make(`${at + 1}`.padStart(32, "0")),
              cluster: {
                id: ClusterId.make("c".repeat(32)),
                isCreated: true,
                membership: Membership.ofVoters(members)
              }
            })
          )
        )
      )
    }
    if (options.startDown !== true) yield* Effect.forEach(nodeIds, start, { discard: true })
    /** Followers learn of the last commit with the next heartbeat. One that is cut off is compared as far as it got. */
    const compareStates = Effect.gen(function* () {
      const lags = () => new Set(up().map((nodeId) => observer.appliedIndexOf(nodeId))).size > 1
      const heartbeatMillis = options.config?.heartbeatIntervalMillis ?? 100
      for (let waits = 0; waits < 3 && lags(); waits++) yield* advance(heartbeatMillis)
      kind.checkAtEnd?.()
    })
    yield* Effect.addFinalizer((exit) =>
      Effect.gen(function* () {
        if (kind.checkAtEnd !== undefined && Exit.isSuccess(exit)) yield* compareStates
        yield* Effect.forEach(nodeIds, (nodeId) => close(nodeId, powerLost), { discard: true })
        yield* check
      })
    )

    const nodes: AnyNodes<Handle> = {
      nodeIds,
      network,
      disk,
      ownerOf,
      start,
      awaitApps,
      app: builtOf,
      appEnded: (nodeId) => runningApp(nodeId)?.ended ?? Effect.void,
      stop,
      kill,
      wipe: (nodeId) =>
        Effect.andThen(
          kill(nodeId),
          Effect.suspend(() => {
            invariants.wiped(nodeId)
            return disk.wipe(ownerOf(nodeId))
          })
        ),
      restart: (nodeId) => Effect.andThen(stop(nodeId), start(nodeId)),
      isUp: (nodeId) => isRunning(nodeId) || isStarting(nodeId),
      isRunning,
      local,
      state,
      advance: (duration) => Effect.andThen(advance(duration), check),
      drive,
      until,
      leaders,
      awaitLeader,
      applied: (nodeId) => observer.appliedBy(nodeId),
      appliedIndex: (nodeId) => observer.appliedIndexOf(nodeId),
      appliedAt: (index) => observer.appliedAt(index),
      trace: () => trace.lines(),
      violated: Deferred.await(violated),
      check
    }
    return nodes
  })

/** The exit of a node that loses its power. */
const powerLost = Exit.die(new Error("the power was lost"))

/** How far the time advances between two checks of the cluster. */
const stepMillis = 5

const neverStarted = (nodeId: NodeId): never => {
  throw new Error(`${nodeId} was never started`)
}

/**
 * Advances the time of a test. By default it moves the `TestClock`; a runtime with its own clock replaces it by a
 * sleep.
 */
export const Advance = Context.Reference<(duration: Duration.Input) => Effect.Effect<void>>(
  "@effect-raft/testing/Advance",
  { defaultValue: () => (duration) => Effect.andThen(TestClock.adjust(duration), settle) }
)

/**
 * Turns of the event loop after each step. `adjust` waits only for fibers that a timer wakes; fibers that the test
 * itself has started need these turns to continue.
 */
const settlingTurns = 16

const settle = Effect.repeat(Effect.yieldNow, { times: settlingTurns })
