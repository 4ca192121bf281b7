/**
 * Starts a node's autopilot, for `Autopilot.layer`. It sets the hooks through which the node consults the
 * autopilot, and runs up to three fibers:
 *
 * - One reads the _member source_, if there is one. That source declares which members the cluster is meant
 *   to have (`DeclaredMembers.ts`).
 * - One changes the members while this node leads (`Reconciler.ts`).
 * - One answers the peers that ask whether they can stop (`DelayedStop.ts`).
 *
 * A defect ends only the fiber in which it occurs, and shows in the log, the status and a metric. The node
 * keeps serving. If it stopped instead, the next leader would run into the same defect and stop too, and so
 * would every leader after that.
 */
import type { Administration } from "@effect-raft/core/RaftNode"
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { ErrorText, OptionSchema } from "@effect-raft/core/unstable"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Runtime from "effect/Runtime"
import * as DelayedStop from "./DelayedStop.ts"
import * as Metrics from "./Metrics.ts"
import * as Reconciler from "./Reconciler.ts"
import { Autopilot, MemberSource, type Options, optionsSchema } from "./AutopilotServices.ts"
import * as DeclaredMembers from "./DeclaredMembers.ts"
import * as Steps from "./Steps.ts"

const defectAdvice = "Restart the node. If the defect recurs, report it, and change the members by hand"

/**
 * Runs the autopilot until the scope closes, and returns its service. Fails with `InvalidOptions` if an
 * option is invalid, if the member source cannot be built, or if the node already has an autopilot.
 */
export const start = Effect.fnUntraced(function* (node: Administration, options: Options) {
  const { maxStopDelayMillis = 0 } = yield* OptionSchema.decode(optionsSchema, options, "autopilot")
  const metrics = yield* Metrics.make(node)
  const electionTimeoutMillis = Duration.toMillis(node.config.electionTimeout)
  const reader =
    options.source === undefined
      ? DeclaredMembers.none
      : yield* DeclaredMembers.make(yield* buildSource(options.source), electionTimeoutMillis, metrics)
  /** Describes the first defect that has ended one of the fibers. It is never cleared. */
  let defect: string | undefined
  // After a defect, behave as if the source had no answer. Its last answer may be out of date, and an
  // operator may now have to change the members by hand, which the veto below must not prevent.
  const source = { ...reader, declared: () => (defect === undefined ? reader.declared() : undefined) }
  const reconciler = yield* Reconciler.make(node, source, metrics)
  const delayedStop = yield* DelayedStop.make(node, source, maxStopDelayMillis)

  const port = node["~autopilot"]
  if (port.hooks !== undefined)
    return yield* new InvalidOptions({
      option: "autopilot",
      detail: "this node already has one; expected only one"
    })
  port.hooks = {
    onNote: delayedStop.receive,
    isBeingRemoved: (membership) => {
      const declared = Steps.toFollow({ membership }, source.declared())
      return declared !== undefined && !declared.has(node.nodeId)
    },
    veto: (change, membership) => Steps.veto({ membership }, source.declared(), change)
  }
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      port.hooks = undefined
    })
  )

  const reportDefect = Effect.fnUntraced(function* (cause: unknown) {
    defect ??= `a defect has stopped part of it: ${ErrorText.messageOf(cause)}. ${defectAdvice}`
    yield* metrics.setDefect
    yield* Effect.logError(`A defect has stopped part of the autopilot. ${defectAdvice}`, cause)
  })
  const fork = (loop: Effect.Effect<never>) =>
    loop.pipe(
      Effect.tapDefect(reportDefect),
      Effect.annotateLogs({ fiber: "autopilot", nodeId: node.nodeId }),
      Effect.forkScoped
    )
  const pollSource = Effect.forever(Effect.andThen(source.refresh, Effect.sleep(2 * electionTimeoutMillis)))
  if (reader !== DeclaredMembers.none) yield* fork(pollSource)
  yield* fork(reconciler.run)
  yield* fork(delayedStop.run)

  /**
   * The status has room for only one activity, so this picks the most important. The reconciler comes last,
   * because its ordinary waits, such as for a learner to catch up, would otherwise hide a defect or a failing
   * source.
   */
  const describeActivity = (): string | undefined => {
    const waitingFor = delayedStop.waitingFor()
    if (waitingFor !== undefined) return `it is delaying the node's shutdown, because ${waitingFor}`
    if (defect !== undefined) return defect
    const problem = source.problem()
    if (problem !== undefined)
      return `it is not adding or removing members, because it cannot read the declared members: ${problem}`
    return reconciler.activity()
  }

  return Autopilot.of({
    status: Effect.sync(() => {
      const declared = source.declared()
      return {
        activity: describeActivity() ?? null,
        declared: declared === undefined ? null : Array.from(declared.members.keys()),
        hasDefect: defect !== undefined,
        isStopping: delayedStop.isStopping()
      }
    }),
    okToStop: delayedStop.okToStop,
    prepareStop: delayedStop.prepareStop
  })
})

/** Builds the application's member source. Any failure of its layer is reported as `InvalidOptions`. */
const buildSource = (layer: Layer.Layer<MemberSource, unknown>) =>
  Effect.mapBoth(Layer.build(layer), {
    onSuccess: Context.get(MemberSource),
    onFailure: (error) => {
      if (error instanceof InvalidOptions) return error
      const invalid = new InvalidOptions({
        option: "autopilot.source",
        detail: ErrorText.describeError(error)
      })
      // After `InvalidOptions`, the exit code normally tells a supervisor not to restart the process; see
      // `ExitCode.ts`. But the source's server may only be down for a while, so use the ordinary code.
      return Object.assign(invalid, { [Runtime.errorExitCode]: 1 })
    }
  })
