/**
 * A cluster of child processes on this host, as `effect-raft up` and `effect-raft chaos` run it.
 *
 * A {@link Member} stands for one node across restarts: it can be started, paused, killed and started again,
 * and each start creates a new `NodeProcess`. The nodes' names, ports and directories come from a
 * `ClusterPlan`.
 *
 * A process that exits, or can't be spawned, is not an error here. Its member enters the state `Ended`, and
 * the caller decides whether to restart it. Closing the cluster's Scope stops all nodes at the same time.
 */
import * as Effect from "effect/Effect"
import type * as FileSystem from "effect/FileSystem"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import type { ChildProcessSpawner } from "effect/process/ChildProcessSpawner"
import { type CommandFailed, fail } from "../ExitCode.ts"
import type { ClusterPlan, NodePlan } from "./ClusterPlan.ts"
import * as NodeProcess from "./NodeProcess.ts"
import type { StartOptions } from "./NodeSpawn.ts"

/**
 * The state of a node's process. It goes from `NotStarted` through `Starting` to `Running`, which means that
 * the node is ready. It can reach `Ended` from either of the last two, and a restart leads back to
 * `Starting`.
 */
export type ProcessState =
  | { readonly _tag: "NotStarted" }
  | { readonly _tag: "Starting" }
  | { readonly _tag: "Running"; readonly process: NodeProcess.NodeProcess }
  | { readonly _tag: "Ended"; readonly ending: NodeProcess.Ending }

/** A node of the cluster. */
export interface Member {
  readonly plan: NodePlan
  readonly processState: SubscriptionRef.SubscriptionRef<ProcessState>
  /** Starts the process, unless it is starting or running, and returns at once. */
  readonly start: Effect.Effect<void>
  /**
   * Waits until the node is ready. Fails if the process has ended instead, with a description of how it
   * ended, or if three minutes pass.
   */
  readonly ready: Effect.Effect<void, CommandFailed>
  /** Waits until the state is `Ended`, and returns how the process ended. */
  readonly ended: Effect.Effect<NodeProcess.Ending>
  /** Sends a signal to the process and waits for it to exit. Does nothing unless the state is `Running`. */
  readonly kill: (signal: "SIGTERM" | "SIGKILL") => Effect.Effect<void>
  /**
   * Stops the process, starts it again with `--join`, and waits until the node is ready. Later starts also
   * have that flag. The node keeps its directory, and so remains a member of its cluster.
   */
  readonly restartJoining: Effect.Effect<void, CommandFailed>
  /** Freezes the process with SIGSTOP, if it is running. Its `processState` stays `Running`. */
  readonly pause: Effect.Effect<void>
  /** Continues a paused process. */
  readonly resume: Effect.Effect<void>
  readonly isPaused: () => boolean
  /**
   * The ids of the nodes to which this node drops its messages, to simulate a broken link. The list starts
   * empty, and stays in force when the node restarts.
   */
  readonly cut: SubscriptionRef.SubscriptionRef<ReadonlyArray<string>>
}

export interface Cluster {
  readonly plan: ClusterPlan
  /**
   * Whether the nodes run a user's program (`up --program`) instead of `effect-raft serve`. They then don't
   * serve the CLI's key-value store, and their links cannot be cut.
   */
  readonly hasProgram?: boolean
  /** The nodes of the plan, followed by those that `add` has added. The array grows in place. */
  readonly members: ReadonlyArray<Member>
  /**
   * Adds a member for `node`, which is part of the enlarged plan `cluster`. The caller must start it, and add
   * it to the Raft membership.
   */
  readonly add: (cluster: ClusterPlan, node: NodePlan) => Effect.Effect<Member>
}

/** Creates a member for each node of the plan, without starting any. `command` is what the nodes will run. */
export const make = Effect.fnUntraced(function* (plan: ClusterPlan, command: StartOptions["command"]) {
  bypassProxyForLoopback()
  // With parallel finalizers, the nodes stop at the same time instead of one after another.
  const processScope = yield* Scope.fork(yield* Effect.scope, "parallel")
  const context = yield* Effect.context<ChildProcessSpawner | FileSystem.FileSystem>()
  const members: Array<Member> = []
  const add = (options: Pick<StartOptions, "cluster" | "join" | "node">) =>
    makeMember({ ...options, command }).pipe(
      Effect.tap((member) => Effect.sync(() => members.push(member))),
      Scope.provide(processScope),
      Effect.provideContext(context)
    )
  yield* Effect.forEach(plan.nodes, (node) => add({ cluster: plan, node }))
  return {
    plan,
    hasProgram: "file" in command,
    members,
    add: (cluster, node) => add({ cluster, node, join: true })
  } satisfies Cluster
})

/**
 * If `NODE_USE_ENV_PROXY` is set, `fetch` would send the requests for these nodes to the user's proxy, which
 * cannot reach this host's loopback address. This sets the lower-case variable, because `fetch` prefers it to
 * `NO_PROXY`, and reads it again when it has changed.
 */
const bypassProxyForLoopback = (): void => {
  const { no_proxy, NO_PROXY } = process.env
  process.env["no_proxy"] = `127.0.0.1,${no_proxy ?? NO_PROXY ?? ""}`
}

/** How long a node may take to become ready. It is generous, because the host may be busy. */
const startTimeoutMillis = 180_000

const makeMember = Effect.fnUntraced(function* (options: Omit<StartOptions, "cut">) {
  const scope = yield* Effect.scope
  const context = yield* Effect.context<ChildProcessSpawner | FileSystem.FileSystem>()
  const processState = yield* SubscriptionRef.make<ProcessState>({ _tag: "NotStarted" })
  const cut = yield* SubscriptionRef.make<ReadonlyArray<string>>([])
  const enter = (to: ProcessState) => SubscriptionRef.set(processState, to)
  /** Whether the next process starts with `--join`. `restartJoining` sets it. */
  let join = options.join ?? false

  /**
   * Runs one process from its start to its exit, and keeps `processState` up to date. `Ended` is set only
   * after the inner Scope has closed, so the fiber that waits for readiness cannot overwrite it with
   * `Running`.
   */
  const runProcess = Effect.gen(function* () {
    const process = yield* NodeProcess.start({ ...options, join, cut: SubscriptionRef.changes(cut) })
    yield* Effect.forkScoped(Effect.andThen(process.ready, enter({ _tag: "Running", process })))
    return yield* process.ended
  }).pipe(
    Effect.scoped,
    // The process could not be spawned.
    Effect.catch((error) => Effect.succeed({ by: `the system: ${error.message}`, lastOutput: "" })),
    Effect.flatMap((ending) => enter({ _tag: "Ended", ending })),
    Effect.provideContext(context),
    Effect.annotateLogs({ fiber: `process of ${options.node.id}` })
  )

  const whileRunning = <E>(act: (process: NodeProcess.NodeProcess) => Effect.Effect<void, E>) =>
    Effect.flatMap(SubscriptionRef.get(processState), (now) =>
      now._tag === "Running" ? act(now.process) : Effect.void
    )

  /**
   * Moves to `Starting` unless a process exists, and returns whether it did. That is atomic, so concurrent
   * callers of `start` create only one process.
   */
  const claimStart = SubscriptionRef.modify(processState, (now): readonly [boolean, ProcessState] =>
    now._tag === "NotStarted" || now._tag === "Ended" ? [true, { _tag: "Starting" }] : [false, now]
  )

  /**
   * The process that was last paused and not resumed. It is not a boolean, so that the successor of a process
   * that was killed while paused does not count as paused.
   */
  let pausedProcess: NodeProcess.NodeProcess | undefined

  const ended = awaitState(processState, (now) =>
    now._tag === "Ended" ? Effect.succeed(now.ending) : undefined
  )

  // An interruption between the claim and the fork would leave the node `Starting` without a process.
  const start = Effect.uninterruptible(
    Effect.flatMap(claimStart, (isClaimed) =>
      isClaimed ? Effect.asVoid(Effect.forkIn(runProcess, scope)) : Effect.void
    )
  )
  const ready = awaitState(processState, (now) => readiness(options.node, now)).pipe(
    Effect.timeoutOrElse({
      duration: startTimeoutMillis,
      orElse: () =>
        Effect.fail(
          fail(
            `Node ${options.node.id} is not ready after ${startTimeoutMillis / 1_000} s; its log is ${options.node.logFile}`
          )
        )
    })
  )
  const kill: Member["kill"] = (signal) =>
    whileRunning((process) => Effect.andThen(process.kill(signal), ended))

  return {
    plan: options.node,
    processState,
    cut,
    start,
    ready,
    ended,
    kill,
    restartJoining: Effect.gen(function* () {
      join = true
      // An interruption after the stop would leave the node down.
      yield* Effect.uninterruptible(Effect.andThen(kill("SIGTERM"), start))
      yield* ready
    }),
    pause: whileRunning((process) => {
      pausedProcess = process
      return process.pause
    }),
    resume: whileRunning(({ resume }) => {
      pausedProcess = undefined
      return resume
    }),
    isPaused: () => {
      const now = SubscriptionRef.getUnsafe(processState)
      return now._tag === "Running" && now.process === pausedProcess
    }
  } satisfies Member
})

/** The result of `Member.ready` in this state, or `undefined` if it has to keep waiting. */
const readiness = (
  node: NodePlan,
  processState: ProcessState
): Effect.Effect<void, CommandFailed> | undefined => {
  if (processState._tag === "Running") return Effect.void
  if (processState._tag === "Ended")
    return Effect.fail(fail(`Node ${node.id} did not start: ${NodeProcess.describe(processState.ending)}`))
  return undefined
}

/**
 * Waits for the first state, beginning with the current one, for which `resultFor` returns an Effect, and
 * runs that Effect.
 */
const awaitState = <A, E>(
  processState: SubscriptionRef.SubscriptionRef<ProcessState>,
  resultFor: (processState: ProcessState) => Effect.Effect<A, E> | undefined
): Effect.Effect<A, E> =>
  SubscriptionRef.changes(processState).pipe(
    Stream.map(resultFor),
    Stream.filter((found) => found !== undefined),
    Stream.runHead,
    // The stream of changes never ends, so it always has a head.
    Effect.flatMap(Effect.fromOption),
    Effect.orDie,
    Effect.flatten
  )
