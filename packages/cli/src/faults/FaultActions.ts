/**
 * What the buttons of the dashboard do to a cluster of `effect-raft up`.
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

/** The links on which all messages get lost. */
export const cutLinks = ({ members }: Cluster): ReadonlyArray<Link> =>
  members.flatMap(({ cut, plan }) => SubscriptionRef.getUnsafe(cut).map((to) => [plan.id, to] as const))

export type FaultActions = ReturnType<typeof make>

export const make = (cluster: Cluster) => {
  /** Nodes that were killed here and not started since. */
  const killed = new Set<string>()
  /** One node after another, because two would get the same name. */
  const inTurn = Semaphore.makeUnsafe(1).withPermits(1)
  let { plan } = cluster
  /** The plan with a node that could not be added yet. Its ports were free, and may be its own by now. */
  let next: ClusterPlan.ClusterPlan | undefined

  const memberOf = (id: string): Effect.Effect<Member, CommandFailed> => {
    const found = cluster.members.find(({ plan }) => plan.id === id)
    const ids = cluster.members.map(({ plan }) => plan.id).join(", ")
    return found === undefined
      ? Effect.fail(fail(`${JSON.stringify(id)} is not a node of this cluster; its nodes are ${ids}`))
      : Effect.succeed(found)
  }

  const stateOf = ({ isPaused, processState }: Member): "running" | "paused" | "starting" | "ended" => {
    const now = SubscriptionRef.getUnsafe(processState)
    if (now._tag === "Running") return isPaused() ? "paused" : "running"
    return now._tag === "Starting" ? "starting" : "ended"
  }

  /** Acts on a node whose process is in one of these states. */
  const when = <R>(
    states: ReadonlyArray<ReturnType<typeof stateOf>>,
    id: string,
    act: (member: Member) => Effect.Effect<unknown, CommandFailed, R>
  ) =>
    Effect.gen(function* () {
      const member = yield* memberOf(id)
      const state = stateOf(member)
      if (!states.includes(state)) return yield* fail(`${id} is ${state}, not ${states.join(" or ")}`)
      yield* act(member)
    })

  const setCut = Effect.fnUntraced(function* (links: ReadonlyArray<Link>, isCut: boolean) {
    // All links are checked before the first one is changed.
    const found = yield* Effect.forEach(links, ([from, to]) => Effect.all([memberOf(from), memberOf(to)]))
    for (const [from, { plan: to }] of found) {
      yield* SubscriptionRef.update(from.cut, (before) => [
        ...before.filter((id) => id !== to.id),
        ...(isCut ? [to.id] : [])
      ])
    }
  })

  const add = Effect.fnUntraced(function* (authorization: string | undefined) {
    const larger = next ?? (yield* ClusterPlan.withAnother(plan))
    const node = larger.nodes.at(-1)!
    // It is known already if an earlier attempt has failed.
    const member =
      cluster.members.find(({ plan }) => plan.id === node.id) ?? (yield* cluster.add(larger, node))
    next = larger
    yield* member.start
    yield* Effect.onError(Effect.andThen(member.ready, join(node, authorization)), () =>
      member.kill("SIGTERM")
    )
    plan = larger
    next = undefined
    yield* ClusterPlan.keep(larger)
  })

  const join = ({ id, peer }: ClusterPlan.NodePlan, authorization: string | undefined) =>
    Operator.use(
      {
        endpoints: plan.nodes.map(({ url }) => url),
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
            // By an earlier attempt, whose answer was lost.
            Effect.catchIf(
              ({ reason }) => reason === "AlreadyMember",
              () => Effect.void
            )
          ),
      "effect-raft member list"
    )

  /** Ends when the fault has taken effect. `authorization` is that header of the request. */
  const cause = (fault: Exclude<Fault, { readonly _tag: "SampleLoad" }>, authorization?: string) => {
    switch (fault._tag) {
      case "Kill":
        return when(["running", "paused"], fault.node, (member) => {
          killed.add(fault.node)
          return member.kill("SIGKILL")
        })
      case "Start":
        return when(["ended"], fault.node, (member) => {
          killed.delete(fault.node)
          return Effect.andThen(member.start, member.ready)
        })
      case "Pause":
        if (!hasSignals) return Effect.fail(fail("On Windows, a node cannot be paused. Kill it instead"))
        return when(["running"], fault.node, ({ pause }) => pause)
      case "Continue":
        return when(["paused"], fault.node, ({ resume }) => resume)
      case "Cut":
        if (cluster.hasProgram)
          return Effect.fail(fail("With --program, links cannot be cut. Pause a node instead"))
        return fault.links.length === 0
          ? Effect.fail(fail("There is no link to cut: name at least one"))
          : setCut(fault.links, true)
      case "Heal":
        return setCut(fault.links ?? cutLinks(cluster), false)
      case "Add":
        return inTurn(add(authorization))
    }
  }

  return {
    cause,
    /** Whether nodes were killed here, which can be started here again. */
    hasKilled: () => killed.size > 0
  }
}
