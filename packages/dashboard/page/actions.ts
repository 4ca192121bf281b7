/** What the buttons do: faults of a local cluster, and the changes that operators make. */
import type * as Contract from "@effect-raft/dashboard/internal/Contract"
import type { MembershipChange } from "@effect-raft/core/Membership"
import { signal } from "@preact/signals"
import { leaderOf } from "./frames.ts"
import * as Request from "./request.ts"
import { asSentence, votersOf } from "./sentences.ts"

const faultsPath: typeof Contract.faultsPath = "/faults"
const leaderPath: typeof Contract.leaderPath = "/leader"

/** Why the last fault could not be caused; empty if it was. */
export const problem = signal("")

export const cause = async (fault: Contract.Fault): Promise<void> => {
  const answer = await Request.post(faultsPath, fault)
  problem.value = "problem" in answer ? asSentence(answer.problem) : ""
}

const both = (one: string, other: string): ReadonlyArray<Contract.Link> => [
  [one, other],
  [other, one]
]

/** Cuts a link in both directions, or heals it. */
export const toggle = (one: string, other: string, wasCut: boolean): Promise<void> =>
  cause({ _tag: wasCut ? "Heal" : "Cut", links: both(one, other) })

/**
 * Whether a new node is on its way into the cluster. That takes seconds, or longer if it has much to copy.
 */
export const isAdding = signal(false)

export const add = async (): Promise<void> => {
  isAdding.value = true
  await cause({ _tag: "Add" })
  isAdding.value = false
}

const votersUp = (frame: Contract.Frame, members: Contract.Hello["members"]): ReadonlyArray<string> => {
  const voters = votersOf(members)
  return frame.nodes.filter(({ id, state }) => state === "up" && voters.includes(id)).map(({ id }) => id)
}

export const canSplit = (frame: Contract.Frame, members: Contract.Hello["members"]): boolean =>
  votersUp(frame, members).length > 1

/** Leaves the leader with as few voters as the others can spare, so that they elect another one. */
export const split = (frame: Contract.Frame, members: Contract.Hello["members"]): Promise<void> => {
  const leader = leaderOf(frame)?.id
  const up = frame.nodes.filter(({ state }) => state === "up").map(({ id }) => id)
  const ordered = votersUp(frame, members).toSorted(
    (one, other) => Number(other === leader) - Number(one === leader)
  )
  const needed = Math.floor(votersOf(members).length / 2) + 1
  const minority = ordered.slice(0, Math.max(1, ordered.length - needed))
  const majority = up.filter((id) => !minority.includes(id))
  return cause({
    _tag: "Cut",
    links: minority.flatMap((one) => majority.flatMap((other) => both(one, other)))
  })
}

export const changeMembers = (change: typeof MembershipChange.Encoded): Promise<Request.Answer<unknown>> =>
  Request.post(`${leaderPath}/membership`, change)

export const transferLeadership = (to: string): Promise<Request.Answer<unknown>> =>
  Request.post(`${leaderPath}/leadership`, { to })
