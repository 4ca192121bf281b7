/**
 * The status of the nodes of `up`: as a board that changes in place on a terminal, and otherwise as a line
 * for each change.
 */
import type * as Admin from "@effect-raft/node/Admin"
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import * as Schedule from "effect/Schedule"
import * as SubscriptionRef from "effect/SubscriptionRef"
import type * as Colours from "../output/Colours.ts"
import { fail } from "../ExitCode.ts"
import * as Operator from "../client/Operator.ts"
import * as Table from "../output/Table.ts"
import type { ProcessState, Member } from "./Cluster.ts"
import type { NodePlan } from "./ClusterPlan.ts"
import * as NodeProcess from "./NodeProcess.ts"

/** The state of a node. */
export interface NodeView {
  readonly plan: NodePlan
  readonly processState: ProcessState
  /** `undefined` while it does not answer. */
  readonly status: Admin.Status | undefined
}

/** The interval in which the nodes' status is read. */
export const refreshMillis = 250

/**
 * Reads the status of each node again and again, until the Scope closes. A node that does not answer delays
 * no other one. `members` may grow.
 */
export const observe = Effect.fnUntraced(function* (members: ReadonlyArray<Member>) {
  const views = new Map<Member, NodeView>()
  const poll = Effect.fnUntraced(function* (member: Member) {
    const processState = yield* SubscriptionRef.get(member.processState)
    const status = processState._tag === "Running" ? yield* Operator.statusAt(member.plan.url) : undefined
    views.set(member, { plan: member.plan, processState, status })
  })
  // By id: the hash of a member changes with its process state, and its fiber would never be removed.
  const looking = yield* FiberMap.make<string>()
  const lookAtAll = Effect.suspend(() =>
    Effect.forEach(
      members,
      (member) => FiberMap.run(looking, member.plan.id, poll(member), { onlyIfMissing: true }),
      {
        discard: true
      }
    )
  )
  yield* lookAtAll
  yield* Effect.forkScoped(Effect.repeat(lookAtAll, Schedule.spaced(refreshMillis)))
  // That a process has exited is known at once, also while its last status request still waits for an answer.
  const viewOf = (member: Member): NodeView | undefined => {
    const seen = views.get(member)
    const processState = SubscriptionRef.getUnsafe(member.processState)
    return seen === undefined || processState._tag === "Running"
      ? seen
      : { plan: member.plan, processState, status: undefined }
  }
  return Effect.sync((): ReadonlyArray<NodeView> => members.flatMap((member) => viewOf(member) ?? []))
})

// --- the board -------------------------------------------------------------------------------------------

/** A sentence on the leader and the number of nodes that may still fail, and a line for each node. */
export const boardOf = (views: ReadonlyArray<NodeView>, colours: Colours.Colours): ReadonlyArray<string> => [
  headlineOf(views),
  ...Table.format(views.map((view) => rowOf(view, colours))).split("\n")
]

/**
 * A voter that lacks more entries takes part in no majority before it has copied them. Nodes are not asked at
 * the same moment, so under load each of them seems to be a little behind.
 */
const toleratedEntries = 10_000

/** What the nodes together can stand, as their leader sees it. */
export const headlineOf = (views: ReadonlyArray<NodeView>): string => {
  const statuses = views.flatMap(({ status }) => (status === undefined ? [] : [status]))
  const leader = statuses.filter(({ role }) => role === "Leader").toSorted((a, b) => b.term - a.term)[0]
  if (leader === undefined) return "There is no leader."
  const voters = leader.members.filter(({ membership }) => membership === "voter")
  const following = voters.filter(({ id }) =>
    statuses.some(
      ({ health, lastIndex, leader: followed, nodeId }) =>
        nodeId === id &&
        health.state === "Healthy" &&
        followed === leader.nodeId &&
        leader.commitIndex - lastIndex <= toleratedEntries
    )
  )
  const spare = following.length - (Math.floor(voters.length / 2) + 1)
  const rest = spare === 1 ? "One more node" : spare > 1 ? `${spare} more nodes` : "No more nodes"
  return `${leader.nodeId} leads. ${rest} may fail.`
}

const rowOf = ({ processState, plan, status }: NodeView, colours: Colours.Colours): ReadonlyArray<string> => {
  switch (processState._tag) {
    case "NotStarted":
    case "Starting":
      return [plan.id, "starting", "", "", "", plan.url]
    case "Ended":
      return [plan.id, colours.down("down"), "", "", "", plan.url, NodeProcess.describe(processState.ending)]
    case "Running": {
      const pid = `pid ${processState.process.pid}`
      if (status === undefined) return [plan.id, colours.down("no answer"), "", "", pid, plan.url]
      const { commitIndex, role, term } = status
      return [
        plan.id,
        colours.ofRole(term, role),
        colours.ofTerm(term, `term ${term}`),
        `commit ${commitIndex}`,
        pid,
        plan.url
      ]
    }
  }
}

// --- a line for each change ------------------------------------------------------------------------------

/**
 * The node's line. It has no numbers that change all the time, so it changes only if there is something new.
 */
export const newsOf = ({ plan, processState, status }: NodeView): string =>
  `${plan.id}  ${plan.url}  ${describe(processState, status)}`

const describe = (processState: ProcessState, status: Admin.Status | undefined): string => {
  switch (processState._tag) {
    case "NotStarted":
      return "not started"
    case "Starting":
      return "starting"
    case "Ended":
      return `ended: ${NodeProcess.describe(processState.ending)}`
    case "Running":
      return `${status === undefined ? "no answer" : describeStatus(status)}  pid ${processState.process.pid}`
  }
}

const describeStatus = (status: Admin.Status): string =>
  `${status.role.padEnd(9)}  term ${status.term}  ${status.leader === null ? "no leader" : `leader ${status.leader}`}`

// --- waiting for a leader --------------------------------------------------------------------------------

/** How long to wait for a leader. */
const leaderTimeoutMillis = 15_000

const pollMillis = 50

/** The status of the leader, as soon as all of `members` know the same one. */
export const awaitLeader = (members: ReadonlyArray<Member>) =>
  pollLeader(members).pipe(
    Effect.timeoutOrElse({
      duration: leaderTimeoutMillis,
      orElse: () => {
        const nodes = members.map(({ processState, plan }) => ({
          processState: SubscriptionRef.getUnsafe(processState),
          plan
        }))
        return Effect.fail(fail(noLeaderMessage(nodes)))
      }
    })
  )

const pollLeader = Effect.fnUntraced(function* (members: ReadonlyArray<Member>) {
  while (true) {
    const statuses = yield* Effect.forEach(members, (member) => Operator.statusAt(member.plan.url), {
      concurrency: "unbounded"
    })
    const leader = agreedLeader(statuses)
    if (leader !== undefined) return leader
    yield* Effect.sleep(pollMillis)
  }
})

/** Names the nodes that have ended, because another process may have killed one. */
export const noLeaderMessage = (nodes: ReadonlyArray<Pick<NodeView, "processState" | "plan">>): string =>
  [
    `${nodes.map(({ plan }) => plan.id).join(", ")} have not agreed on a leader after ${leaderTimeoutMillis / 1000} s`,
    ...nodes.flatMap(({ processState, plan }) =>
      processState._tag === "Ended"
        ? [`${plan.id} has ended: ${NodeProcess.describe(processState.ending)}`]
        : []
    )
  ].join("; ")

const agreedLeader = (statuses: ReadonlyArray<Admin.Status | undefined>): Admin.Status | undefined => {
  const leader = statuses.find((status) => status?.role === "Leader")
  const followed = statuses.every(
    (status) => status?.leader === leader?.nodeId && status?.term === leader?.term
  )
  return leader !== undefined && followed ? leader : undefined
}
