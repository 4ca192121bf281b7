/**
 * The nodes of a local cluster. Each can be started, killed, restarted and watched. Closing the Scope stops
 * all of them at the same time.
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

/** The state of a node's process. */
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
   * Ends when the node is ready; fails with the last line of its log if it ends before, and after three
   * minutes.
   */
  readonly ready: Effect.Effect<void, CommandFailed>
  /** Ends when the process has exited. */
  readonly ended: Effect.Effect<NodeProcess.Ending>
  /** Sends a signal to the process, if it is running, and waits for its end. */
  readonly kill: (signal: "SIGTERM" | "SIGKILL") => Effect.Effect<void>
  /** Stops the process where it is, with SIGSTOP, if it is running. Its `processState` stays the same. */
  readonly pause: Effect.Effect<void>
  /** Continues a paused process. */
  readonly resume: Effect.Effect<void>
  readonly isPaused: () => boolean
  /** The nodes to which its messages get lost, also after a restart. Without a fault there are none. */
  readonly cut: SubscriptionRef.SubscriptionRef<ReadonlyArray<string>>
}

export interface Cluster {
  readonly plan: ClusterPlan
  /** The nodes run a user's program, so they have no store, and their links cannot be cut. */
  readonly hasProgram?: boolean
  /** The nodes of the plan, and those that were added since. */
  readonly members: ReadonlyArray<Member>
  /** Adds a node of a larger plan, which is to join the cluster. It is not started. */
  readonly add: (cluster: ClusterPlan, node: NodePlan) => Effect.Effect<Member>
}

/** The nodes of the plan; none is started. */
export const make = Effect.fnUntraced(function* (
  plan: ClusterPlan,
  command: NodeProcess.StartOptions["command"]
) {
  avoidProxy()
  const processes = yield* Scope.fork(yield* Effect.scope, "parallel")
  const context = yield* Effect.context<ChildProcessSpawner | FileSystem.FileSystem>()
  const members: Array<Member> = []
  const add = (options: Pick<NodeProcess.StartOptions, "cluster" | "join" | "node">) =>
    makeMember({ ...options, command }).pipe(
      Effect.tap((member) => Effect.sync(() => members.push(member))),
      Scope.provide(processes),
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
 * With `NODE_USE_ENV_PROXY`, `fetch` would send the requests for these nodes to a proxy, which cannot reach
 * them. It prefers this variable to `NO_PROXY`, and reads it again when it has changed.
 */
const avoidProxy = (): void => {
  const { no_proxy, NO_PROXY } = process.env
  process.env["no_proxy"] = `127.0.0.1,${no_proxy ?? NO_PROXY ?? ""}`
}

/** How long a node may take to start on a busy machine. */
const startMillis = 180_000

const makeMember = Effect.fnUntraced(function* (options: Omit<NodeProcess.StartOptions, "cut">) {
  const scope = yield* Effect.scope
  const context = yield* Effect.context<ChildProcessSpawner | FileSystem.FileSystem>()
  const processState = yield* SubscriptionRef.make<ProcessState>({ _tag: "NotStarted" })
  const cut = yield* SubscriptionRef.make<ReadonlyArray<string>>([])
  const enter = (to: ProcessState) => SubscriptionRef.set(processState, to)

  const live = Effect.gen(function* () {
    const process = yield* NodeProcess.start({ ...options, cut: SubscriptionRef.changes(cut) })
    yield* Effect.forkScoped(Effect.andThen(process.ready, enter({ _tag: "Running", process })))
    return yield* process.ended
  }).pipe(
    Effect.scoped,
    Effect.catch((error) => Effect.succeed({ by: `the system: ${error.message}`, lastOutput: "" })),
    Effect.flatMap((ending) => enter({ _tag: "Ended", ending })),
    Effect.provideContext(context),
    Effect.annotateLogs({ fiber: `process of ${options.node.id}` })
  )

  const whileRunning = <E>(act: (process: NodeProcess.NodeProcess) => Effect.Effect<void, E>) =>
    Effect.flatMap(SubscriptionRef.get(processState), (now) =>
      now._tag === "Running" ? act(now.process) : Effect.void
    )
  /** Only one of several callers starts it. */
  const claim = SubscriptionRef.modify(processState, (now): readonly [boolean, ProcessState] =>
    now._tag === "NotStarted" || now._tag === "Ended" ? [true, { _tag: "Starting" }] : [false, now]
  )
  let paused: NodeProcess.NodeProcess | undefined
  const ended = firstOf(processState, (now) =>
    now._tag === "Ended" ? Effect.succeed(now.ending) : undefined
  )
  return {
    plan: options.node,
    processState,
    cut,
    start: Effect.uninterruptible(
      Effect.flatMap(claim, (isClaimed) =>
        isClaimed ? Effect.asVoid(Effect.forkIn(live, scope)) : Effect.void
      )
    ),
    ready: firstOf(processState, (now) => readiness(options.node, now)).pipe(
      Effect.timeoutOrElse({
        duration: startMillis,
        orElse: () =>
          Effect.fail(
            fail(
              `Node ${options.node.id} is not ready after ${startMillis / 1_000} s; its log is ${options.node.logFile}`
            )
          )
      })
    ),
    ended,
    kill: (signal) => whileRunning((process) => Effect.andThen(process.kill(signal), ended)),
    pause: whileRunning((process) => {
      paused = process
      return process.pause
    }),
    resume: whileRunning(({ resume }) => {
      paused = undefined
      return resume
    }),
    isPaused: () => {
      const now = SubscriptionRef.getUnsafe(processState)
      return now._tag === "Running" && now.process === paused
    }
  } satisfies Member
})

const readiness = (
  node: NodePlan,
  processState: ProcessState
): Effect.Effect<void, CommandFailed> | undefined => {
  if (processState._tag === "Running") return Effect.void
  if (processState._tag === "Ended")
    return Effect.fail(fail(`Node ${node.id} did not start: ${NodeProcess.describe(processState.ending)}`))
  return undefined
}

/** Waits for the first state, the current one included, that has an answer. */
const firstOf = <A, E>(
  processState: SubscriptionRef.SubscriptionRef<ProcessState>,
  answer: (processState: ProcessState) => Effect.Effect<A, E> | undefined
): Effect.Effect<A, E> =>
  SubscriptionRef.changes(processState).pipe(
    Stream.map(answer),
    Stream.filter((found) => found !== undefined),
    Stream.runHead,
    Effect.flatMap(Effect.fromOption),
    Effect.orDie,
    Effect.flatten
  )
