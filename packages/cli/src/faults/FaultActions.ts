/**
 * What the buttons of the dashboard do to a cluster of `effect-raft up`: kill, start, pause and continue a
 * node's process, cut and heal links, and add a node. The dashboard calls each of these a `Fault`, even the
 * repairs. `FaultServer` passes its requests to `cause`.
 *
 * A _link_ is one direction between two nodes. While it is _cut_, the sender drops its messages (see
 * `LinkGate`).
 *
 * An action that is not possible, such as killing a node that has already ended, fails with a message for the
 * page.
 */
import type { Fault, Link } from "@effect-raft/dashboard/Dashboard"
import * as Effect from "effect/Effect"
import * as SubscriptionRef from "effect/SubscriptionRef"
import { type CommandFailed, fail } from "../ExitCode.ts"
import type { Cluster, Member } from "../cluster/Cluster.ts"
import { hasSignals } from "../cluster/NodeProcess.ts"
import * as NodeAdder from "./NodeAdder.ts"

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

/** `isRemoved` says whether a node has been removed from the cluster. Such a node is not started again. */
export const make = (cluster: Cluster, isRemoved: (id: string) => boolean = () => false) => {
  /** The nodes that were killed from the dashboard, and not started from it since. */
  const killed = new Set<string>()
  const nodeAdder = NodeAdder.make(cluster)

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
  const setLinks = Effect.fnUntraced(function* (links: ReadonlyArray<Link>, state: "cut" | "healed") {
    // Look up all nodes first, so that a request with an unknown node changes no link.
    const pairs = yield* Effect.forEach(links, ([from, to]) => Effect.all([memberOf(from), memberOf(to)]))
    for (const [sender, receiver] of pairs) {
      yield* SubscriptionRef.update(sender.cut, (cutIds) => {
        const otherIds = cutIds.filter((id) => id !== receiver.plan.id)
        return state === "cut" ? [...otherIds, receiver.plan.id] : otherIds
      })
    }
  })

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
          if (isRemoved(fault.node))
            return Effect.fail(
              fail(
                `${fault.node} was removed from the cluster. To start it, first add it again with \`effect-raft member add\``
              )
            )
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
          : setLinks(fault.links, "cut")
      case "Heal":
        return setLinks(fault.links ?? cutLinks(cluster), "healed")
      case "Add":
        return nodeAdder.add(authorization)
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
