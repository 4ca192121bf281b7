/**
 * The warnings that `effect-raft status` derives from the nodes' answers, and prints to standard error. None
 * of them changes the exit code.
 *
 * The _autopilot_ is the part of a node that changes the members without an operator, to match the _declared
 * members_ that a member source lists. The _archive_ is a bucket or directory to which the leader uploads
 * backups and the log.
 */
import { describeClock, describeHealth } from "@effect-raft/core/unstable"
import type * as Admin from "@effect-raft/node/Admin"
import type { Answer } from "../client/StatusAnswers.ts"

/** A node that refuses to create its cluster is waiting for the operator, so its reason comes first. */
export const beforeReport = (answers: ReadonlyArray<Answer>): ReadonlyArray<string> =>
  answers.flatMap(({ status }) =>
    status !== null && isBootstrapBlocked(status)
      ? [`${status.nodeId}: ${status.bootstrapBlockedReason}`]
      : []
  )

/** The problems of each node, and then those of the cluster as a whole. */
export const afterReport = (answers: ReadonlyArray<Answer>): ReadonlyArray<string> => [
  ...answers.flatMap(warningsAbout),
  ...timeoutWarnings(answers),
  ...migrationWarnings(answers)
]

/**
 * Whether the node has no data and was told its bootstrap members, but will not create a cluster with them.
 * For example, its archive already holds the data of an earlier cluster.
 */
const isBootstrapBlocked = ({ bootstrapBlockedReason, members }: Admin.Status): boolean =>
  bootstrapBlockedReason !== null && members.length > 0

const warningsAbout = ({ endpoint, member, problem, status }: Answer): ReadonlyArray<string> => {
  if (status !== null) return warningsInStatus(status)
  const node = [member?.id, endpoint].filter((name) => typeof name === "string").join(" at ")
  return problem === undefined ? [] : [`${node} does not answer: ${problem}`]
}

const warningsInStatus = (status: Admin.Status): ReadonlyArray<string> => {
  const { archive, health, nodeId, problems } = status
  const warnings: Array<string> = []
  // The reason for a blocked bootstrap is among the warnings of `beforeReport`.
  if (health.state !== "Healthy" && !isBootstrapBlocked(status)) {
    const condition = health.state === "Migrating" ? "is migrating" : "is unhealthy"
    warnings.push(`${nodeId} ${condition}: ${describeProblem(status)}`)
  }
  for (const text of problems) warnings.push(`${nodeId} reports: ${text}`)
  const clockProblem = describeClock(health)
  if (clockProblem !== undefined) warnings.push(`the clock is wrong on ${nodeId}: ${clockProblem}`)
  if (typeof archive?.problem === "string")
    warnings.push(`${nodeId} has a problem with the archive: ${archive.problem}`)
  if (archive?.continuedMarker !== undefined)
    warnings.push(
      `${nodeId} reports that another cluster has restored this cluster's history. Stop one of the two clusters. If you keep this one, delete ${archive.continuedMarker} from the archive`
    )
  return warnings
}

/**
 * Why a node is not healthy. A node that is not a member has no leader because no leader contacts it. It gets
 * an explanation of its own, since the usual one for `NoLeader` would suggest a fault of the network.
 */
const describeProblem = ({ autopilot, health, members, nodeId }: Admin.Status): string => {
  if (health.state !== "NoLeader" || members.some(({ id }) => id === nodeId)) return describeHealth(health)
  if (autopilot?.declared?.includes(nodeId) === true)
    return "it is waiting for the leader's autopilot to add it"
  return members.length === 0
    ? "it is waiting to be added to a cluster (`effect-raft member add`)"
    : "it is not a member, and no leader is contacting it. If it was removed, stop it"
}

/**
 * Warns if the nodes have different election timeouts. A node with a short timeout gives up on a leader whose
 * heartbeat interval was chosen for a long one.
 */
const timeoutWarnings = (answers: ReadonlyArray<Answer>): ReadonlyArray<string> => {
  const timeouts = answers.flatMap(({ status }) =>
    status === null ? [] : [{ id: status.nodeId, millis: status.timeouts.electionMillis }]
  )
  if (new Set(timeouts.map(({ millis }) => millis)).size <= 1) return []
  const list = timeouts.map(({ id, millis }) => `${id} has ${millis} ms`).join(", ")
  return [
    `the election timeouts differ, which can cause needless elections: ${list}. Give all nodes the same electionTimeout`
  ]
}

/** If any node is running a SQL migration, says whether that blocks writes, and advises against a restart. */
const migrationWarnings = (answers: ReadonlyArray<Answer>): ReadonlyArray<string> => {
  if (!answers.some(({ status }) => status?.health.migration !== undefined)) return []
  const hasLeaderFinished = answers.some(
    ({ status }) => status?.role === "Leader" && !status.health.migration
  )
  const writes = hasLeaderFinished
    ? "the leader is not migrating, so writes are not blocked"
    : "writes wait until the leader has finished the migration"
  return [`${writes}. Let it run: a restart makes it start over, and a rollback does not stop it`]
}
