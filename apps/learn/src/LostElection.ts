/**
 * Explains why the button "Time out" has not made a node the leader, so that the button does not seem broken.
 * A refused vote carries no reason, so the reasons are read from the recorded states (`Moment`) of the
 * nodes.
 */
import type { PreVote, RaftMessage, RequestVote } from "@effect-raft/core/internal/raft/model/RaftMessage"
import * as Recording from "./recording/Recording.ts"
import { joinWithAnd } from "./wording.ts"

type Request = PreVote | RequestVote

const isRequest = (message: RaftMessage): message is Request =>
  message._tag === "PreVote" || message._tag === "RequestVote"

const alreadyInTerm = "already in term"

/**
 * The recording must end with what follows from the node's timeout at `timeoutMillis`. Returns `undefined` if
 * the node leads in the end.
 */
export const explain = (
  recording: Recording.Recording,
  candidateId: string,
  timeoutMillis: number
): string | undefined => {
  const { role } = Recording.at(recording, recording.endMillis).nodes.find(
    ({ nodeId }) => nodeId === candidateId
  )!
  if (role === "Leader") return undefined

  const flights = recording.flights.filter(({ sentMillis }) => sentMillis >= timeoutMillis)
  const sent = flights.filter(({ from }) => from === candidateId)
  // The node may have won its pre-vote and then lost the vote, so only its last request counts.
  const request = sent.map(({ message }) => message).findLast(isRequest)
  if (request === undefined) {
    return role === "Follower"
      ? `${candidateId} times out, but only a voter may start an election.`
      : `${candidateId} times out, but asks for votes only when its own vote is on its disk.`
  }

  const asked = sent.filter(({ message }) => message._tag === request._tag).map(({ to }) => to)
  const granted = flights
    .filter(
      ({ message }) => message._tag === `${request._tag}Reply` && "granted" in message && message.granted
    )
    .map(({ from }) => from)
  const { apart, nodes } = Recording.at(recording, timeoutMillis)
  const isApart = (id: string) => apart.some((other) => other === id)
  const isReachable = (id: string) => isApart(id) === isApart(candidateId)
  const leaders = nodes
    .filter((node) => node.isUp && node.role === "Leader" && isReachable(node.nodeId))
    .map(({ nodeId }) => nodeId)
  const voters = nodes.filter(({ nodeId }) => asked.includes(nodeId) && !granted.includes(nodeId))
  const reasons = voters.map((voter) =>
    isReachable(voter.nodeId) ? explainMissingVote(voter, request, leaders) : "unreachable"
  )
  const missing = joinWithAnd(voters.map(({ nodeId }, index) => `${nodeId} (${reasons[index]})`))
  // In Figure 8, n5 wins only at its second timeout.
  const isTermTaken = reasons.some((reason) => reason.startsWith(alreadyInTerm))
  const advice = isTermTaken ? " Another timeout would ask in a later term." : ""
  return `${candidateId} times out, but gets no majority. It lacks the votes of ${missing}.${advice}`
}

/**
 * `voter` is the state of a node before the request reached it. `leaders` are the leaders that it can reach.
 */
const explainMissingVote = (
  voter: Recording.Moment,
  request: Request,
  leaders: ReadonlyArray<string>
): string => {
  if (!voter.isUp) return "down"
  // This comes before the term, because another timeout would not help against it.
  const hasNewerLog =
    voter.lastTerm > request.lastLogTerm ||
    (voter.lastTerm === request.lastLogTerm && voter.lastIndex > request.lastLogIndex)
  if (hasNewerLog) return "newer log"
  if (voter.leader !== null && leaders.includes(voter.leader))
    return voter.role === "Leader" ? "still leads" : `still hears from ${voter.leader}`
  if (voter.term >= request.term) return `${alreadyInTerm} ${voter.term}`
  // The node has lost its leader less than an election timeout ago, or its disk is still writing the vote.
  return "not ready to vote"
}
