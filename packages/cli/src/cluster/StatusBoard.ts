/**
 * Polls and formats the status of the nodes of a local cluster, for `effect-raft up` and `effect-raft chaos`.
 *
 * - {@link observe} keeps a {@link NodeView} of each node up to date.
 * - {@link boardOf} formats the views as the _board_, a table that is redrawn in place on a terminal.
 * - {@link newsOf} formats one view as a line, for output that is not a terminal.
 * - {@link awaitLeader} waits until the nodes agree on a leader.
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

/** What is currently known about a node. */
export interface NodeView {
  readonly plan: NodePlan
  readonly processState: ProcessState
  /**
   * The answer to the latest status request. It is `undefined` if the node is not running, or did not answer.
   */
  readonly status: Admin.Status | undefined
  /** Whether the node has been removed from the cluster, so that its end is not a failure. */
  readonly isRemoved?: boolean
}

/** How often the nodes' status is polled. */
export const refreshMillis = 250

/**
 * Polls the status of each node until the Scope closes, and returns an Effect that reads the latest views. A
 * node has no view until its first poll has finished. `members` may grow in the meantime.
 *
 * Each node is polled by its own fiber, so a node that does not answer delays no other one. It is not asked
 * again while a request to it is still open.
 */
export const observe = Effect.fnUntraced(function* (members: ReadonlyArray<Member>) {
  const views = new Map<Member, NodeView>()
  const poll = Effect.fnUntraced(function* (member: Member) {
    const processState = yield* SubscriptionRef.get(member.processState)
    const status = processState._tag === "Running" ? yield* Operator.statusAt(member.plan.url) : undefined
    views.set(member, { plan: member.plan, processState, status })
  })
  // The key is the node's id, not the `Member`. A member's hash changes with its process state, so the map
  // would never find and remove its finished fiber.
  const openPolls = yield* FiberMap.make<string>()
  const pollAll = Effect.suspend(() =>
    Effect.forEach(
      members,
      (member) => FiberMap.run(openPolls, member.plan.id, poll(member), { onlyIfMissing: true }),
      { discard: true }
    )
  )
  yield* pollAll
  yield* Effect.forkScoped(Effect.repeat(pollAll, Schedule.spaced(refreshMillis)))

  const viewOf = (member: Member): NodeView | undefined => {
    const polled = views.get(member)
    const processState = SubscriptionRef.getUnsafe(member.processState)
    if (polled === undefined || processState._tag === "Running") return polled
    // The process may have exited while a status request is still open. Show that at once.
    return { plan: member.plan, processState, status: undefined }
  }
  return Effect.sync((): ReadonlyArray<NodeView> => members.flatMap((member) => viewOf(member) ?? []))
})

// --- the board -------------------------------------------------------------------------------------------

/** The lines of the board: a headline, and then a row for each node. */
export const boardOf = (views: ReadonlyArray<NodeView>, colours: Colours.Colours): ReadonlyArray<string> => [
  headlineOf(views),
  ...Table.format(views.map((view) => rowOf(view, colours))).split("\n")
]

/**
 * How far a voter's log may be behind the leader's commit index for the voter to still count in the headline.
 * A voter that is far behind can't help to commit before it has caught up. The limit is not zero, because the
 * nodes are not polled at the same moment, so under load each one seems to be a little behind.
 */
const maxLagEntries = 10_000

/** Says which node leads, and how many more voters may fail before it loses its majority. */
export const headlineOf = (views: ReadonlyArray<NodeView>): string => {
  const statuses = views.flatMap(({ status }) => (status === undefined ? [] : [status]))
  // A deposed leader may not know it yet, so take the one with the highest term.
  const leader = statuses.filter(({ role }) => role === "Leader").toSorted((a, b) => b.term - a.term)[0]
  if (leader === undefined) return "There is no leader."
  const voters = leader.members.filter(({ membership }) => membership === "voter")
  // A healthy leader is among these too, because its own status names it as the leader.
  const workingVoters = voters.filter(({ id }) =>
    statuses.some(
      ({ health, lastIndex, leader: followed, nodeId }) =>
        nodeId === id &&
        health.state === "Healthy" &&
        followed === leader.nodeId &&
        leader.commitIndex - lastIndex <= maxLagEntries
    )
  )
  const majority = Math.floor(voters.length / 2) + 1
  return `${leader.nodeId} leads. ${describeSpareNodes(workingVoters.length - majority)} may fail.`
}

const describeSpareNodes = (count: number): string => {
  if (count === 1) return "One more node"
  return count > 1 ? `${count} more nodes` : "No more nodes"
}

/** A node's cells: its id, role or state, term, commit index, pid and URL, and how it ended if it is down. */
const rowOf = (
  { isRemoved, processState, plan, status }: NodeView,
  colours: Colours.Colours
): ReadonlyArray<string> => {
  switch (processState._tag) {
    case "NotStarted":
    case "Starting":
      return [plan.id, "starting", "", "", "", plan.url]
    case "Ended":
      if (isRemoved === true) return [plan.id, "removed", "", "", "", plan.url]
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
 * A node's state as one line. It leaves out numbers that change all the time, such as the commit index,
 * because the caller prints the line whenever it changes.
 */
export const newsOf = ({ isRemoved, plan, processState, status }: NodeView): string => {
  const isGone = isRemoved === true && processState._tag === "Ended"
  return `${plan.id}  ${plan.url}  ${isGone ? "removed from the cluster" : describe(processState, status)}`
}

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

const leaderPollMillis = 50

/**
 * Waits until all of `members` report the same leader and term, and returns the leader's status. The leader
 * must be one of them. Fails after {@link leaderTimeoutMillis}.
 */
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
    yield* Effect.sleep(leaderPollMillis)
  }
})

/**
 * The error of {@link awaitLeader}. It names the nodes that have exited, because the cause may be that some
 * other process has killed one.
 */
export const noLeaderMessage = (nodes: ReadonlyArray<Pick<NodeView, "processState" | "plan">>): string =>
  [
    `${nodes.map(({ plan }) => plan.id).join(", ")} have not agreed on a leader after ${leaderTimeoutMillis / 1000} s`,
    ...nodes.flatMap(({ processState, plan }) =>
      processState._tag === "Ended"
        ? [`${plan.id} has ended: ${NodeProcess.describe(processState.ending)}`]
        : []
    )
  ].join("; ")

/** The leader's status, if every node has answered, and names that leader in the same term. */
const agreedLeader = (statuses: ReadonlyArray<Admin.Status | undefined>): Admin.Status | undefined => {
  const leader = statuses.find((status) => status?.role === "Leader")
  const allAgree = statuses.every(
    (status) => status?.leader === leader?.nodeId && status?.term === leader?.term
  )
  return leader !== undefined && allAgree ? leader : undefined
}
