/**
 * What the buttons of the dashboard do to a cluster of `effect-raft up`: kill, start, pause and continue a
 * node's process, cut and heal links, and add a node. The dashboard calls each of these a `Fault`, even the
 * repairs. `FaultServer` passes its requests to `cause`.
 *
 * A _link_ is one direction between two nodes. While it is _cut_, the sender drops its messages (see
 * `LinkGate`). A _plan_ lists the nodes of the cluster with their ports and directories (see `ClusterPlan`).
 *
 * An action that is not possible, such as killing a node that has already ended, fails with a message for the
 * page.
 */
import type { Fault, Link } from "@effect-raft/dashboard/Dashboard"
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as Host from "effect/net/Host"
import { type CommandFailed, fail } from "../ExitCode.ts"
import * as Operator from "../client/Operator.ts"
import * as TlsFlags from "../flags/TlsFlags.ts"
import type { Cluster, Member } from "../cluster/Cluster.ts"
import * as ClusterPlan from "../cluster/ClusterPlan.ts"
import { hasSignals } from "../cluster/NodeProcess.ts"

/** How long a new node may take to become a member. */
const joinMillis = 30_000

/** The links that are cut at the moment. */
export const cutLinks = ({ members }: Cluster): ReadonlyArray<Link> =>
  members.flatMap(({ cut, plan }) => SubscriptionRef.getUnsafe(cut).map((to) => [plan.id, to] as const))

/** The state of a node's process, in the words of the error messages. "ended" includes "not yet started". */
type State = "running" | "paused" | "starting" | "ended"

const stateOf = ({ isPaused, processState }: Member): State => {
  const { _tag } = SubscriptionRef.getUnsafe(processState)
  if (_tag === "Running") return isPaused() ? "paused" : "running"
  return _tag === "Starting" ? "starting" : "ended"
}

export type FaultActions = ReturnType<typeof make>

export const make = (cluster: Cluster) => {
  /** The nodes that were killed from the dashboard, and not started from it since. */
  const killed = new Set<string>()
  /** Nodes are added one at a time, because two concurrent additions would choose the same name. */
  const oneAtATime = Semaphore.makeUnsafe(1).withPermits(1)
  /** The plan with all nodes that have joined. It grows with each addition that succeeds. */
  let currentPlan = cluster.plan
  /**
   * The larger plan of an addition that is under way or has failed. The next attempt reuses it. Making it
   * anew would check that the new node's ports are free, but that node's process may be holding them by now.
   */
  let pendingPlan: ClusterPlan.ClusterPlan | undefined

  const memberOf = (id: string): Effect.Effect<Member, CommandFailed> => {
    const found = cluster.members.find(({ plan }) => plan.id === id)
    const ids = cluster.members.map(({ plan }) => plan.id).join(", ")
    return found === undefined
      ? Effect.fail(fail(`${JSON.stringify(id)} is not a node of this cluster; its nodes are ${ids}`))
      : Effect.succeed(found)
  }

  /** Acts on the node `id` if its process is in one of these states, and fails otherwise. */
  const actIfIn = <R>(
    states: ReadonlyArray<State>,
    id: string,
    act: (member: Member) => Effect.Effect<unknown, CommandFailed, R>
  ) =>
    Effect.gen(function* () {
      const member = yield* memberOf(id)
      const state = stateOf(member)
      if (!states.includes(state)) return yield* fail(`${id} is ${state}, not ${states.join(" or ")}`)
      yield* act(member)
    })

  /** Cuts or heals links. Each member has a list, `cut`, of the nodes to which it drops its messages. */
  const setCut = Effect.fnUntraced(function* (links: ReadonlyArray<Link>, isCut: boolean) {
    // Look up all nodes first, so that a request with an unknown node changes no link.
    const pairs = yield* Effect.forEach(links, ([from, to]) => Effect.all([memberOf(from), memberOf(to)]))
    for (const [sender, receiver] of pairs) {
      yield* SubscriptionRef.update(sender.cut, (cutIds) => {
        const otherIds = cutIds.filter((id) => id !== receiver.plan.id)
        return isCut ? [...otherIds, receiver.plan.id] : otherIds
      })
    }
  })

  /**
   * Starts a new node, adds it to the cluster, and saves the larger plan for the next `effect-raft up`. If
   * the node cannot join, its process is stopped if it is running, and the next call tries again with the
   * same node.
   */
  const addNode = Effect.fnUntraced(function* (authorization: string | undefined) {
    const largerPlan = pendingPlan ?? (yield* ClusterPlan.withAnother(currentPlan))
    const node = largerPlan.nodes.at(-1)!
    // `cluster.members` already has the node if an earlier attempt has failed.
    const member =
      cluster.members.find(({ plan }) => plan.id === node.id) ?? (yield* cluster.add(largerPlan, node))
    pendingPlan = largerPlan
    yield* member.start
    yield* Effect.onError(Effect.andThen(member.ready, join(node, authorization)), () =>
      member.kill("SIGTERM")
    )
    currentPlan = largerPlan
    pendingPlan = undefined
    yield* ClusterPlan.keep(largerPlan)
  })

  /** Asks the leader to add the node as a learner, and to promote it to a voter when it has caught up. */
  const join = ({ id, peer }: ClusterPlan.NodePlan, authorization: string | undefined) =>
    Operator.use(
      {
        endpoints: currentPlan.nodes.map(({ url }) => url),
        timeoutMillis: joinMillis,
        tls: TlsFlags.none,
        user: authorization === undefined ? undefined : { authorization }
      },
      (admin) =>
        admin
          .changeMembership({
            _tag: "AddLearner",
            nodeId: id,
            address: Host.formatHostPort(peer),
            autoPromote: true
          })
          .pipe(
            // An earlier attempt, whose answer was lost, may already have added the node.
            Effect.catchIf(
              ({ reason }) => reason === "AlreadyMember",
              () => Effect.void
            )
          ),
      "effect-raft member list"
    )

  /**
   * Performs an action, and ends when it has taken effect. `authorization` is the Authorization header of the
   * page's request. Adding a node passes it on to the cluster's admin API.
   */
  const cause = (fault: Exclude<Fault, { readonly _tag: "SampleLoad" }>, authorization?: string) => {
    switch (fault._tag) {
      case "Kill":
        return actIfIn(["running", "paused"], fault.node, (member) => {
          killed.add(fault.node)
          return member.kill("SIGKILL")
        })
      case "Start":
        return actIfIn(["ended"], fault.node, (member) => {
          killed.delete(fault.node)
          return Effect.andThen(member.start, member.ready)
        })
      case "Pause":
        if (!hasSignals) return Effect.fail(fail("On Windows, a node cannot be paused. Kill it instead"))
        return actIfIn(["running"], fault.node, ({ pause }) => pause)
      case "Continue":
        return actIfIn(["paused"], fault.node, ({ resume }) => resume)
      case "Cut":
        // Only `effect-raft serve` has the `LinkGate` that drops messages.
        if (cluster.hasProgram)
          return Effect.fail(fail("With --program, links cannot be cut. Pause a node instead"))
        return fault.links.length === 0
          ? Effect.fail(fail("There is no link to cut: name at least one"))
          : setCut(fault.links, true)
      case "Heal":
        return setCut(fault.links ?? cutLinks(cluster), false)
      case "Add":
        return oneAtATime(addNode(authorization))
    }
  }

  return {
    cause,
    /**
     * Whether a node that was killed from the dashboard is waiting to be started there again. While one is,
     * `effect-raft up` keeps running even if all nodes have ended.
     */
    hasKilled: () => killed.size > 0
  }
}
