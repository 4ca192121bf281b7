/**
 * Keeps the last answer of a node's `MemberSource`, and the evidence that it is right. `Steps.toFollow`
 * weighs that evidence.
 */
import { NodeId } from "@effect-raft/core/Identity"
import { ErrorText, Monotonic } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import type * as Metrics from "./Metrics.ts"
import { type MemberSource, SourceUnavailable } from "./AutopilotServices.ts"
import type { Declared } from "./Steps.ts"

export interface DeclaredMembers {
  readonly declared: () => Declared
  /** Why the last read has failed, if it has. */
  readonly problem: () => string | undefined
  readonly refresh: Effect.Effect<void>
  /** Records that a member has announced its stop. It may be this node. */
  readonly onStopping: (nodeId: string) => void
}

/** For a fixed list of members. */
export const none: DeclaredMembers = {
  declared: () => undefined,
  problem: () => undefined,
  refresh: Effect.void,
  onStopping: () => undefined
}

const readTimeout = "5 seconds"

/** In election timeouts: for how long the answers must name the same members before they are settled. */
const settlingTime = 10

/**
 * In election timeouts. A stopping node repeats its announcement more often, and one that has restarted must
 * not count as stopping.
 */
const announcementLifetime = 2

const decodeAddresses = Schema.decodeUnknownEffect(Schema.Record(Schema.String, Schema.String))
const decodeMembers = Schema.decodeUnknownEffect(Schema.Array(Schema.Tuple([NodeId, Schema.String])))

export const make = Effect.fnUntraced(function* (
  { read }: MemberSource["Service"],
  timeoutMillis: number,
  metrics: Metrics.Metrics
): Effect.fn.Return<DeclaredMembers> {
  const clock = yield* Clock.Clock
  /** When each member has last announced its stop. */
  const announcements = new Map<string, number>()
  let members: ReadonlyMap<string, string> | undefined
  /**
   * The arrival of the first answer that named these members. A failed read or a different answer starts the
   * wait again.
   */
  let sameSinceMillis = 0
  let isSettled = false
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
    const askedMillis = Monotonic.millisOf(clock)
    // A defect of a user's source is reported like a failure, so that it does not end the repairs that need
    // no source.
    const exit = yield* Effect.exit(readValid)
    const previous = { members, problem }
    // An old answer is not used: it may have changed meanwhile, and another leader may know that.
    members = Exit.isSuccess(exit) ? new Map(exit.value) : undefined
    if (!haveSameIds(members, previous.members)) sameSinceMillis = Monotonic.millisOf(clock)
    // Only an answer settles, and only as of its question, so that the time for which a source hangs is not
    // taken for agreement.
    isSettled = askedMillis - sameSinceMillis >= settlingTime * timeoutMillis
    // Anybody may read a status, so only the log gets the fields and the causes of the error.
    problem = Exit.isSuccess(exit) ? undefined : Cause.prettyErrors(exit.cause)[0]?.message
    yield* metrics.setDeclared(members?.size)
    if (Exit.isFailure(exit) && previous.problem === undefined)
      yield* Effect.logWarning(
        `The autopilot will not add or remove members while it cannot read the declared members: ${ErrorText.describeError(Cause.squash(exit.cause))}`,
        ...(Cause.hasDies(exit.cause) ? [exit.cause] : [])
      )
    if (problem === undefined && previous.problem !== undefined)
      yield* Effect.logInfo("The autopilot can read the declared members again")
    if (
      members !== undefined &&
      members.size > 0 &&
      members.size < 3 &&
      members.size !== previous.members?.size
    )
      yield* Effect.logWarning(
        `With only ${members.size} declared, the cluster stops whenever one member is down. Declare at least three`
      )
  })

  const listStopping = (): ReadonlySet<string> => {
    for (const [nodeId, atMillis] of announcements)
      if (Monotonic.millisOf(clock) - atMillis > announcementLifetime * timeoutMillis)
        announcements.delete(nodeId)
    return new Set(announcements.keys())
  }

  return {
    declared: () => members && { members, isSettled, stopping: listStopping() },
    problem: () => problem,
    // One read at a time, so that a slow answer does not replace a newer one.
    refresh: Semaphore.makeUnsafe(1).withPermit(refresh),
    onStopping: (nodeId) => void announcements.set(nodeId, Monotonic.millisOf(clock))
  }
})

const haveSameIds = (one?: ReadonlyMap<string, string>, other?: ReadonlyMap<string, string>): boolean =>
  one !== undefined && one.size === other?.size && Array.from(one.keys()).every((id) => other.has(id))
