/**
 * Starts the fibers of a node's autopilot: one reads the source, one changes the members, and one answers
 * nodes that want to stop.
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

const defectCure = "Restart the node. If the defect recurs, report it, and change the members by hand"

const buildSource = (layer: Layer.Layer<MemberSource, unknown>) =>
  Effect.mapBoth(Layer.build(layer), {
    onSuccess: Context.get(MemberSource),
    onFailure: (error) =>
      error instanceof InvalidOptions
        ? error
        : // The source's server may only be down, so the process must not exit as it does for a wrong setting.
          Object.assign(
            new InvalidOptions({ option: "autopilot.source", detail: ErrorText.describeError(error) }),
            {
              [Runtime.errorExitCode]: 1
            }
          )
  })

export const start = Effect.fnUntraced(function* (node: Administration, options: Options) {
  const { maxStopDelayMillis = 0 } = yield* OptionSchema.decode(optionsSchema, options, "autopilot")
  const metrics = yield* Metrics.make(node)
  const timeoutMillis = Duration.toMillis(node.config.electionTimeout)
  const reader =
    options.source === undefined
      ? DeclaredMembers.none
      : yield* DeclaredMembers.make(yield* buildSource(options.source), timeoutMillis, metrics)
  let defect: string | undefined
  // After a defect the answer may be stale, and the veto must not keep an operator from doing the autopilot's
  // work.
  const source = { ...reader, declared: () => (defect === undefined ? reader.declared() : undefined) }
  const reconciler = yield* Reconciler.make(node, source, metrics)
  const stop = yield* DelayedStop.make(node, source, maxStopDelayMillis)

  const port = node["~autopilot"]
  if (port.hooks !== undefined)
    return yield* new InvalidOptions({
      option: "autopilot",
      detail: "this node already has one; expected only one"
    })
  port.hooks = {
    onNote: stop.receive,
    isBeingRemoved: (membership) =>
      Steps.toFollow({ membership }, source.declared())?.has(node.nodeId) === false,
    veto: (change, membership) => Steps.veto({ membership }, source.declared(), change)
  }
  yield* Effect.addFinalizer(() => Effect.sync(() => void (port.hooks = undefined)))

  /** The node keeps serving. If it stopped, each next leader would meet the same defect and stop too. */
  const reportDefect = Effect.fnUntraced(function* (cause: unknown) {
    defect ??= `a defect has stopped part of it: ${ErrorText.messageOf(cause)}. ${defectCure}`
    yield* metrics.setDefect
    yield* Effect.logError(`A defect has stopped part of the autopilot. ${defectCure}`, cause)
  })
  const readSource = Effect.forever(Effect.andThen(source.refresh, Effect.sleep(2 * timeoutMillis)))
  for (const run of [...(reader === DeclaredMembers.none ? [] : [readSource]), reconciler.run, stop.run])
    yield* run.pipe(
      Effect.tapDefect(reportDefect),
      Effect.annotateLogs({ fiber: "autopilot", nodeId: node.nodeId }),
      Effect.forkScoped
    )

  /** Faults come before the reconciler's waits, which would hide them. */
  const describeActivity = (): string | undefined => {
    const [waitingFor, problem] = [stop.waitingFor(), source.problem()]
    if (waitingFor !== undefined) return `it is delaying the node's shutdown, because ${waitingFor}`
    if (defect !== undefined) return defect
    return problem === undefined
      ? reconciler.activity()
      : `it is not adding or removing members, because it cannot read the declared members: ${problem}`
  }
  return Autopilot.of({
    status: Effect.sync(() => {
      const declared = source.declared()
      return {
        activity: describeActivity() ?? null,
        declared: declared === undefined ? null : Array.from(declared.members.keys()),
        hasDefect: defect !== undefined,
        isStopping: stop.isStopping()
      }
    }),
    okToStop: stop.okToStop,
    prepareStop: stop.prepareStop
  })
})
