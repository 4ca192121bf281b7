/** Keeps the last answer of a node's `MemberSource`. */
import { NodeId } from "@effect-raft/core/Identity"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import type * as Metrics from "./Metrics.ts"
import { type MemberSource, SourceUnavailable } from "./Service.ts"
import type { Declared } from "./Steps.ts"

export interface Source {
  readonly declared: () => Declared
  /** Why the last read has failed, if it has. */
  readonly problem: () => string | undefined
  readonly refresh: Effect.Effect<void>
}

/** For a fixed list of members. */
export const none: Source = { declared: () => undefined, problem: () => undefined, refresh: Effect.void }

const readTimeout = "5 seconds"

const decodeAddresses = Schema.decodeUnknownEffect(Schema.Record(Schema.String, Schema.String))
const decodeMembers = Schema.decodeUnknownEffect(Schema.Array(Schema.Tuple([NodeId, Schema.String])))

export const make = ({ read }: MemberSource["Service"], metrics: Metrics.Metrics): Source => {
  let declared: Declared
  let problem: string | undefined

  const readValid = read.pipe(
    Effect.flatMap(decodeAddresses),
    Effect.flatMap((members) => decodeMembers(Object.entries(members))),
    Effect.timeoutOrElse({
      duration: readTimeout,
      orElse: () => new SourceUnavailable({ message: `no answer within ${readTimeout}` })
    })
  )

  const refresh = Effect.gen(function* () {
    // A defect of a user's source is reported like a failure, so that it does not end the repairs that need no source.
    const exit = yield* Effect.exit(readValid)
    const previous = { problem, size: declared?.size }
    // An old answer is not used: it may have changed meanwhile, and another leader may know that.
    declared = Exit.isSuccess(exit) ? new Map(exit.value) : undefined
    problem = Exit.isSuccess(exit) ? undefined : Cause.prettyErrors(exit.cause)[0]?.message
    yield* metrics.setDeclared(declared?.size)
    if (problem !== undefined && previous.problem === undefined)
      yield* Effect.logWarning(
        `The autopilot adds and removes nobody while it cannot read the declared members: ${problem}`
      )
    if (problem === undefined && previous.problem !== undefined)
      yield* Effect.logInfo("The autopilot can read the declared members again")
    if (declared !== undefined && declared.size > 0 && declared.size < 3 && declared.size !== previous.size)
      yield* Effect.logWarning(
        `With ${declared.size} declared, the cluster stops whenever a member does. Declare at least three`
      )
  })

  // One read at a time, so that a slow answer does not replace a newer one.
  return {
    declared: () => declared,
    problem: () => problem,
    refresh: Semaphore.makeUnsafe(1).withPermit(refresh)
  }
}
