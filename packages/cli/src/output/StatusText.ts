/**
 * The report that `effect-raft status` prints to standard output, unless --json is given.
 *
 * The _autopilot_ is the part of a node that changes the members without an operator, to match the _declared
 * members_ that a member source lists. The _archive_ is a bucket or directory to which the leader uploads
 * backups and the log.
 */
import { defaultGroup, statesOf } from "@effect-raft/core/unstable"
import type * as Admin from "@effect-raft/node/Admin"
import type { Answer } from "../client/StatusAnswers.ts"
import type * as Colours from "./Colours.ts"
import * as MachinesText from "./MachinesText.ts"
import * as Table from "./Table.ts"

/**
 * The table of the nodes, followed by the sections about the cluster as a whole. The functions for those
 * sections return an empty array if they have nothing to say.
 */
export const format = (answers: ReadonlyArray<Answer>, colours: Colours.Colours): string => {
  // Sort by term, highest first, and within a term put the leader first. The sections rely on the first
  // status, because only the leader knows the progress of its peers and which jobs are failing.
  const statuses = answers
    .flatMap(({ status }) => status ?? [])
    .toSorted((a, b) => b.term - a.term || Number(b.role === "Leader") - Number(a.role === "Leader"))
  const nodes = formatNodes(answers, colours)
  const [bestInformed] = statuses
  if (bestInformed === undefined) return nodes
  const { groupId } = bestInformed
  // A service that uses `Raft.layer` directly has no state machines.
  const machines = bestInformed.machines.length === 0 ? [] : [MachinesText.formatRunning(statuses)]
  return [
    nodes,
    ...(groupId === defaultGroup ? [] : [`Group: ${groupId}`]),
    ...formatPeers(bestInformed),
    ...formatAutopilot(statuses, bestInformed),
    ...formatArchive(bestInformed),
    ...machines
  ].join("\n\n")
}

/**
 * The leader's view of how far each other member has come. It includes members that do not answer this
 * command. Only a leader's status has `peers`.
 */
const formatPeers = ({ lastIndex, nodeId, peers }: Admin.Status): ReadonlyArray<string> => {
  if (peers.length === 0) return []
  const table = Table.format([
    ["PEER", "REACHABLE", "STORED", "APPLIED", "BEHIND", "RECEIVING"],
    ...peers.map(({ appliedIndex, isReachable, matchIndex, missingBytes, nodeId: peer, receiving }) => {
      const behind = `${lastIndex - matchIndex}${missingBytes === 0 ? "" : ` (${missingBytes} bytes)`}`
      return [
        peer,
        isReachable ? "yes" : "no",
        String(matchIndex),
        String(appliedIndex),
        behind,
        receiving?.toLowerCase() ?? "-"
      ]
    })
  ])
  return [`Replication from ${nodeId}, whose log ends at ${lastIndex}:\n${table}`]
}

/**
 * What the autopilot is doing or waiting for. Only the leader changes the members, but the activity of every
 * node is shown, because any node may be delaying its stop, or lack an answer from the member source.
 */
const formatAutopilot = (
  statuses: ReadonlyArray<Admin.Status>,
  bestInformed: Admin.Status
): ReadonlyArray<string> => {
  const lines = statuses.flatMap(({ autopilot, nodeId }) =>
    typeof autopilot?.activity === "string" ? [`Autopilot on ${nodeId}: ${autopilot.activity}`] : []
  )
  const { autopilot, members, peers, role } = bestInformed
  // Unreachable learners are left out, because no majority needs them. If the autopilot is waiting to promote
  // one, its `activity` says so.
  const unreachableVoters = peers
    .filter(({ isReachable }) => !isReachable)
    .map(({ nodeId }) => nodeId)
    .filter((nodeId) => members.some(({ id, membership }) => id === nodeId && membership !== "learner"))
  if (autopilot !== undefined && unreachableVoters.length > 0)
    lines.push(
      `Autopilot: waiting for ${unreachableVoters.join(", ")}, which it cannot start. If a host is gone for good, start its node elsewhere with an empty directory. Until then, do not deploy to or restart other nodes`
    )
  if (lines.length > 0) return [lines.join("\n")]
  if (autopilot === undefined) return []
  if (role !== "Leader") return ["Autopilot: it acts only on a leader, and none has answered"]
  return [
    `Autopilot: nothing to do${autopilot.declared === null ? "" : `; declared members: ${autopilot.declared.join(", ")}`}`
  ]
}

/** How far the archive is behind the log, if the cluster has one. */
const formatArchive = ({ archive }: Admin.Status): ReadonlyArray<string> => {
  if (archive === undefined) return []
  if (archive.lagMillis === null) return ["Archive: no report from a leader"]
  if (archive.lagMillis === 0) return ["Archive: all writes are archived"]
  const age = `${(archive.lagMillis / 1000).toFixed(1)} s`
  return archive.isLagEstimated === true
    ? [`Archive: the new leader has not read it yet, so the writes of the last ${age} or more may be missing`]
    : [`Archive: the oldest unarchived write is ${age} old`]
}

const heading = [
  "ENDPOINT",
  "NODE",
  "MEMBER",
  "ROLE",
  "TERM",
  "LEADER",
  "COMMIT",
  "APPLIED",
  "LAST",
  "FSYNC",
  "HEALTH"
]

/**
 * The table with a row for each node. The columns RELEASE and API appear only if a node reports releases, and
 * ENGINE only if the nodes have different SQLite versions.
 */
const formatNodes = (answers: ReadonlyArray<Answer>, colours: Colours.Colours): string => {
  const hasReleases = answers.some(({ status }) => status?.releases !== undefined)
  const enginesDiffer = new Set(answers.flatMap(({ status }) => engineVersionOf(status)?.name ?? [])).size > 1
  return Table.format([
    [...heading, ...(hasReleases ? ["RELEASE", "API"] : []), ...(enginesDiffer ? ["ENGINE"] : [])],
    ...answers.map((answer) => {
      const engine = enginesDiffer ? engineVersionOf(answer.status) : undefined
      return formatRow(answer, colours).concat(
        engine === undefined ? [] : `${engine.name} (${engine.runtime})`
      )
    })
  ])
}

/** The SQLite version of a node; `undefined` if none of its state machines reports one. */
const engineVersionOf = (status: Admin.Status | null) =>
  status?.machines.find(({ engine }) => engine !== undefined)?.engine

/**
 * The cells RELEASE and API: the label of the node's own build, and the hash of its SQL machine's methods and
 * jobs. `releases` also lists other nodes. There are no cells if the node has neither a label nor a hash.
 */
const formatRelease = ({ nodeId, releases = [] }: Admin.Status): ReadonlyArray<string> =>
  releases
    .filter((release) => release.nodeId === nodeId)
    .flatMap(({ apiHash, label }) => [label ?? "none", apiHash ?? "none"])

/** The cells of one node, without ENGINE. The row of a node that does not answer is shorter. */
const formatRow = ({ endpoint, member, status }: Answer, colours: Colours.Colours): ReadonlyArray<string> => {
  if (status === null) {
    const known = member === undefined ? [] : [member.id, member.membership]
    return [endpoint ?? "unknown", ...known, colours.down("no answer")]
  }
  const { appliedIndex, commitIndex, health, lastIndex, leader, members, nodeId, role, term } = status
  return [
    endpoint ?? "unknown",
    nodeId,
    members.find(({ id }) => id === nodeId)?.membership ?? "not a member",
    colours.ofRole(term, role),
    colours.ofTerm(term, String(term)),
    leader ?? "none",
    ...[commitIndex, appliedIndex, lastIndex].map(String),
    `${health.fsyncMillis.toFixed(1)}ms`,
    health.state === "Healthy" ? health.state : colours.down(statesOf(health).join("+")),
    ...formatRelease(status)
  ]
}
