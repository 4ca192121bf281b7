/**
 * Tells the operator what to do with a node that is not a member: one that waits to be added, or one that was
 * removed. No peer contacts such a node, so without these lines its log would be empty while it is not
 * ready.
 */
import * as Membership from "@effect-raft/core/Membership"
import * as Effect from "effect/Effect"
import type { Autopilot } from "./autopilot/AutopilotServices.ts"
import type { AnyStatus } from "./AnyNode.ts"

const checkIntervalMillis = 5_000

/** The time between two reminders doubles from the first of these limits to the second. */
const firstReminderMillis = 60_000
const maxReminderMillis = 3_600_000

type Standing = "Waiting" | "Removed" | "Member"

/**
 * A new member replays configurations from before it was added, so a node counts as removed only if no leader
 * contacts it.
 */
const standingOf = ({ health, membership, nodeId, term }: AnyStatus): Standing => {
  if (membership.voters.length === 0) return term === 0 ? "Waiting" : "Member"
  const isListed = Membership.allMembers(membership).some(({ id }) => id === nodeId)
  return !isListed && health.state === "NoLeader" ? "Removed" : "Member"
}

/** The declared members, if an autopilot adds and removes them. */
type Declared = ReadonlyArray<string> | null

const describeWaiting = ({ nodeId }: AnyStatus, declared: Declared): string => {
  const waiting = `${nodeId} has no data and is waiting to be added to a cluster`
  if (declared === null)
    return (
      `${waiting}. To add it, run "effect-raft member add ${nodeId}=HOST:PORT" ` +
      "with its peer address, and an existing member as --endpoint"
    )
  return declared.includes(nodeId)
    ? `${waiting}. The autopilot will add it once the cluster has a leader`
    : `${waiting}, but it is not among the declared members (${declared.join(", ")})`
}

const describeRemoved = ({ membership, nodeId }: AnyStatus, declared: Declared): string => {
  const members = Membership.allMembers(membership).map(({ id }) => id)
  const cure = declared?.includes(nodeId)
    ? "It is declared, so the leader's autopilot will add it. If that does not happen"
    : "If it was removed, stop it. If it is being added"
  return `${nodeId} is not among the members in its log (${members.join(", ")}), and no leader is contacting it. ${cure}, check the leader and the network`
}

const logChange = (
  from: Standing,
  to: Standing,
  status: AnyStatus,
  declared: Declared
): Effect.Effect<void> => {
  if (to === "Waiting") return Effect.logInfo(describeWaiting(status, declared))
  if (to === "Removed") return Effect.logWarning(describeRemoved(status, declared))
  return from === "Waiting" ? Effect.logInfo(`${status.nodeId} was added to a cluster`) : Effect.void
}

const remind = (
  standing: Exclude<Standing, "Member">,
  status: AnyStatus,
  declared: Declared
): Effect.Effect<void> => {
  if (standing === "Removed") return Effect.logWarning(describeRemoved(status, declared))
  const cure =
    declared === null
      ? "If it had data, check its directory and volume. To create a cluster, start with members instead of join"
      : "Check that the other members are running and have a leader, and that the leader can reach this node"
  return Effect.logWarning(`${describeWaiting(status, declared)}. ${cure}`)
}

/**
 * Logs when the node begins or ends to be outside a cluster, and reminds of it meanwhile. Runs until `status`
 * fails.
 */
export const run = Effect.fnUntraced(
  function* <E>(
    status: Effect.Effect<AnyStatus, E>,
    autopilot?: Pick<Autopilot["Service"], "status">
  ): Effect.fn.Return<never, E> {
    // Until its source has answered, an autopilot cannot tell which advice fits.
    if (autopilot !== undefined) yield* Effect.sleep(checkIntervalMillis)
    let logged: Standing = "Member"
    let silentMillis = 0
    let reminderMillis = firstReminderMillis
    while (true) {
      const current = yield* status
      const declared = autopilot === undefined ? null : (yield* autopilot.status).declared
      const standing = standingOf(current)
      if (standing !== logged) {
        yield* logChange(logged, standing, current, declared)
        logged = standing
        silentMillis = 0
        reminderMillis = firstReminderMillis
      } else if (standing !== "Member" && silentMillis >= reminderMillis) {
        yield* remind(standing, current, declared)
        silentMillis = 0
        reminderMillis = Math.min(2 * reminderMillis, maxReminderMillis)
      }
      yield* Effect.sleep(checkIntervalMillis)
      silentMillis += checkIntervalMillis
    }
  },
  Effect.annotateLogs({ fiber: "membership" })
)
