/**
 * Finds the state machines that an operator's `ScheduleSelector` refers to, for `ScheduleOperations.ts`. The
 * selector's `machine`, `name` and `lane` each narrow the choice, and a field that leaves no state machine
 * makes the call fail.
 */
import * as Effect from "effect/Effect"
import { fromReason, InvalidArgument, type RaftError } from "../../../RaftError.ts"
import type { ScheduleSelector } from "../../../RaftNode.ts"
import type { Replica } from "../../machines/replica/Replica.ts"
import * as ReplicaStatus from "../../machines/replica/ReplicaStatus.ts"

/** Looks up a state machine by its name. `method` is the public method to name in the error. */
export type FindReplica = (method: string, name: string) => Effect.Effect<Replica, RaftError>

type Selection = Effect.Effect<ReadonlyArray<Replica>, RaftError>

/** A name comes from the caller, and may have any length, so an error quotes only its start. */
const maxQuotedLength = 200

/** Returns the function that selects among `allReplicas`. */
export const makeSelectReplicas = (allReplicas: ReadonlyArray<Replica>, findReplica: FindReplica) =>
  Effect.fnUntraced(function* (method: string, { lane, machine, name }: ScheduleSelector) {
    if (lane !== undefined && name === undefined)
      return yield* invalid(method, "a lane belongs to one job, so give its name too")
    const replicas = machine === undefined ? allReplicas : [yield* findReplica(method, machine)]
    if (name === undefined) return replicas
    const withName = yield* narrowToName(method, replicas, name)
    if (lane === undefined) return withName
    return yield* narrowToLane(method, withName, name, lane)
  })

const narrowToName = (method: string, replicas: ReadonlyArray<Replica>, name: string): Selection => {
  const withName = replicas.filter((replica) => ReplicaStatus.listItemNames(replica).includes(name))
  if (withName.length > 0) return Effect.succeed(withName)
  const quoted = name.slice(0, maxQuotedLength)
  const known = replicas.flatMap(ReplicaStatus.listItemNames).join(", ")
  return Effect.fail(invalid(method, `there is no command or job ${quoted}; expected one of: ${known}`))
}

/**
 * A paused lane can be selected even if the application no longer divides this job into lanes. Otherwise
 * nobody could end its pause.
 */
const narrowToLane = (
  method: string,
  replicas: ReadonlyArray<Replica>,
  name: string,
  lane: string
): Selection => {
  const withLane = replicas.filter(
    ({ schedule }) => schedule.laned.has(name) || schedule.pauses.hasLane(name, lane)
  )
  if (withLane.length > 0) return Effect.succeed(withLane)
  const isCommand = replicas.every(({ machine }) => Object.hasOwn(machine.definition.commands, name))
  const detail = isCommand
    ? `${name} is a command, and only jobs have lanes. Leave out the lane`
    : `${name} has no lanes on this node. Leave out the lane, or set lanes.${name} in the options of layerJobs`
  return Effect.fail(invalid(method, detail))
}

export const invalid = (method: string, detail: string): RaftError =>
  fromReason(new InvalidArgument({ method, detail }))
