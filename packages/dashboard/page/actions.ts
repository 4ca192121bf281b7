/**
 * The requests behind the dashboard's buttons that act on the cluster. None of them throws. Each resolves to
 * a sentence that says why it has failed, or to `undefined` if it has succeeded. There are two kinds:
 *
 * - A _fault_ breaks or repairs a local cluster, such as that of `effect-raft up`. It kills or starts a node,
 *   for example, or _cuts_ a link, so that its messages are dropped. Adding a node uses the same route.
 * - An operator's change of the members or of the leader goes to the server, which forwards it to the leader.
 */
import type * as Contract from "@effect-raft/dashboard/internal/Contract"
import type { MembershipChange } from "@effect-raft/core/Membership"
import { signal } from "@preact/signals"
import { leaderOf } from "./frames.ts"
import * as Request from "./request.ts"
import { votersOf } from "./quorums.ts"

// The paths are repeated here, because importing values from the contract would add its large Schemas to the
// page. The types ensure that they match.
const faultsPath: typeof Contract.faultsPath = "/faults"
const leaderPath: typeof Contract.leaderPath = "/leader"

export type Outcome = Promise<string | undefined>

export const cause = (fault: Contract.Fault): Outcome =>
  Request.post(faultsPath, fault).then(Request.problemOf)

const bothDirections = (one: string, other: string): ReadonlyArray<Contract.Link> => [
  [one, other],
  [other, one]
]

/** Cuts the link between two nodes in both directions, or heals it if it `wasCut`. */
export const toggleLink = (one: string, other: string, wasCut: boolean): Outcome =>
  cause({ _tag: wasCut ? "Heal" : "Cut", links: bothDirections(one, other) })

/** Whether {@link addNode} is running. It takes seconds, or longer if the new node has much data to copy. */
export const isAddingNode = signal(false)

/** Starts a new node, and waits until it has joined the cluster. */
export const addNode = async (): Outcome => {
  isAddingNode.value = true
  const problem = await cause({ _tag: "Add" })
  isAddingNode.value = false
  return problem
}

const runningVoters = (frame: Contract.Frame, members: Contract.Hello["members"]): ReadonlyArray<string> => {
  const voters = votersOf(members)
  return frame.nodes.filter(({ id, state }) => state === "up" && voters.includes(id)).map(({ id }) => id)
}

export const canSplit = (frame: Contract.Frame, members: Contract.Hello["members"]): boolean =>
  runningVoters(frame, members).length > 1

/**
 * Partitions the network so that the leader ends up in a minority, and the other side elects a new one.
 *
 * The other side gets just enough running voters for a quorum, and all running nodes that are not voters. The
 * remaining voters stay with the leader. With five running voters, for example, the leader and one follower
 * are cut off from the other three. If no voter can be spared, the leader is cut off anyway, and neither side
 * has a quorum.
 */
export const split = (frame: Contract.Frame, members: Contract.Hello["members"]): Outcome => {
  const leader = leaderOf(frame)?.id
  const up = frame.nodes.filter(({ state }) => state === "up").map(({ id }) => id)
  const leaderFirst = runningVoters(frame, members).toSorted(
    (one, other) => Number(other === leader) - Number(one === leader)
  )
  const quorumSize = Math.floor(votersOf(members).length / 2) + 1
  const minority = leaderFirst.slice(0, Math.max(1, leaderFirst.length - quorumSize))
  const otherSide = up.filter((id) => !minority.includes(id))
  return cause({
    _tag: "Cut",
    links: minority.flatMap((one) => otherSide.flatMap((other) => bothDirections(one, other)))
  })
}

export const changeMembers = (change: typeof MembershipChange.Encoded): Outcome =>
  Request.post(`${leaderPath}/membership`, change).then(Request.problemOf)

export const transferLeadership = (to: string): Outcome =>
  Request.post(`${leaderPath}/leadership`, { to }).then(Request.problemOf)
