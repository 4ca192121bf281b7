/**
 * Logs advice for the operator while a node is not a member of a cluster, because it is waiting to be added
 * or has been removed. No peer contacts such a node, so without these lines it would stay unready with
 * nothing in its log to explain why. `NodeRaft.launch` runs this in the background.
 */
import * as Membership from "@effect-raft/core/Membership"
import * as Effect from "effect/Effect"
import type { Autopilot } from "./autopilot/AutopilotServices.ts"
import type { AnyStatus } from "./AnyNode.ts"

const checkIntervalMillis = 5_000

/** The time between two reminders starts at a minute, and doubles until it is an hour. */
const firstReminderMillis = 60_000
const maxReminderMillis = 3_600_000

/** Whether the node is waiting to be added to a cluster, has been removed from one, or needs no advice. */
type Standing = "Waiting" | "Removed" | "Member"

/**
 * The ids of the nodes that the autopilot is meant to keep as members. It is `null` if there is no such list:
 * the node has no autopilot or no member source, or the source is unavailable.
 */
type DeclaredIds = ReadonlyArray<string> | null

/**
 * Polls the node's status, logs each change of its standing, and repeats the advice for as long as the node
 * is not a member. Runs until `readStatus` fails.
 */
export const run = Effect.fnUntraced(
  function* <E>(
    readStatus: Effect.Effect<AnyStatus, E>,
    autopilot?: Pick<Autopilot["Service"], "status">
  ): Effect.fn.Return<never, E> {
    // The right advice depends on the declared members, so give the autopilot time to read them first.
    if (autopilot !== undefined) yield* Effect.sleep(checkIntervalMillis)
    /** Starts as "Member", so that an ordinary start logs nothing. */
    let previousStanding: Standing = "Member"
    /** The time since the last change of standing or the last reminder. */
    let silentMillis = 0
    /** How long that silence must last before the next reminder. */
    let reminderMillis = firstReminderMillis
    while (true) {
      const status = yield* readStatus
      const declared = autopilot === undefined ? null : (yield* autopilot.status).declared
      const standing = standingOf(status)
      if (standing !== previousStanding) {
        yield* logChange(previousStanding, standing, status, declared)
        previousStanding = standing
        silentMillis = 0
        reminderMillis = firstReminderMillis
      } else if (standing !== "Member" && silentMillis >= reminderMillis) {
        yield* remind(standing, status, declared)
        silentMillis = 0
        reminderMillis = Math.min(2 * reminderMillis, maxReminderMillis)
      }
      yield* Effect.sleep(checkIntervalMillis)
      silentMillis += checkIntervalMillis
    }
  },
  Effect.annotateLogs({ fiber: "membership" })
)

const standingOf = ({ health, membership, nodeId, term }: AnyStatus): Standing => {
  // A joining node knows no voters until it gets the log. If its term is above 0, a cluster has already
  // contacted it.
  if (membership.voters.length === 0) return term === 0 ? "Waiting" : "Member"
  // While a new member catches up, it passes through configurations from before it was added, which don't
  // list it. So a node that is not listed counts as removed only if no leader is contacting it.
  const isListed = Membership.allMembers(membership).some(({ id }) => id === nodeId)
  return !isListed && health.state === "NoLeader" ? "Removed" : "Member"
}

const describeWaiting = ({ nodeId }: AnyStatus, declared: DeclaredIds): string => {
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

const describeRemoved = ({ membership, nodeId }: AnyStatus, declared: DeclaredIds): string => {
  const members = Membership.allMembers(membership).map(({ id }) => id)
  const advice = declared?.includes(nodeId)
    ? "It is declared, so the leader's autopilot will add it. If that does not happen"
    : "If it was removed, stop it. If it is being added"
  return `${nodeId} is not among the members in its log (${members.join(", ")}), and no leader is contacting it. ${advice}, check the leader and the network`
}

const logChange = (
  from: Standing,
  to: Standing,
  status: AnyStatus,
  declared: DeclaredIds
): Effect.Effect<void> => {
  if (to === "Waiting") return Effect.logInfo(describeWaiting(status, declared))
  if (to === "Removed") return Effect.logWarning(describeRemoved(status, declared))
  return from === "Waiting" ? Effect.logInfo(`${status.nodeId} was added to a cluster`) : Effect.void
}

/**
 * Waiting is normal at first, and `logChange` reports it as information. If it lasts, it becomes a warning.
 */
const remind = (
  standing: Exclude<Standing, "Member">,
  status: AnyStatus,
  declared: DeclaredIds
): Effect.Effect<void> => {
  if (standing === "Removed") return Effect.logWarning(describeRemoved(status, declared))
  const advice =
    declared === null
      ? "If it had data, check its directory and volume. To create a cluster, start with members instead of join"
      : "Check that the other members are running and have a leader, and that the leader can reach this node"
  return Effect.logWarning(`${describeWaiting(status, declared)}. ${advice}`)
}
