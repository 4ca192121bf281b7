/**
 * Remembers which nodes of `effect-raft up` have been removed from their cluster, so that `up` does not start
 * them again, either now or in a later run.
 *
 * A later run must know this before any node can tell it. So each removed node has a _marker_, an empty file
 * such as `n3.removed` in the cluster's directory. The marker is deleted when the node becomes a member
 * again.
 */
import type * as Admin from "@effect-raft/node/Admin"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import type { PlatformError } from "effect/PlatformError"
import { fail, fileErrorText } from "../ExitCode.ts"
import type { ClusterPlan, NodePlan } from "./ClusterPlan.ts"
import type { NodeView } from "./StatusBoard.ts"

const markerOf = ({ directory }: NodePlan): string => `${directory}.removed`

export type Removals = Effect.Success<ReturnType<typeof make>>

/** Reads the markers of the plan's nodes. */
export const make = Effect.fnUntraced(function* (plan: ClusterPlan) {
  const fs = yield* FileSystem.FileSystem
  const toFailure = (error: PlatformError) =>
    fail(`Cannot keep track of removed nodes in ${plan.directory}: ${fileErrorText(error)}`)
  const marked = yield* Effect.mapError(
    Effect.filter(plan.nodes, (node) => fs.exists(markerOf(node))),
    toFailure
  )
  const removed = new Set(marked.map(({ id }) => id))
  /** The nodes that have ever been members. One that is still being added must not count as removed. */
  const joined = new Set(plan.nodes.map(({ id }) => id))

  /** Brings the markers up to date with what the nodes report. If a file fails, `up` only warns. */
  const update = Effect.fnUntraced(function* (views: ReadonlyArray<NodeView>) {
    const memberIds = findAgreedMembers(views.flatMap(({ status }) => status ?? []))
    if (memberIds === undefined) return
    for (const id of memberIds) joined.add(id)
    for (const { plan: node } of views) {
      const isRemoved = joined.has(node.id) && !memberIds.includes(node.id)
      if (isRemoved === removed.has(node.id)) continue
      const marker = markerOf(node)
      const change = isRemoved ? fs.writeFileString(marker, "") : fs.remove(marker, { force: true })
      yield* Effect.catch(change, (error) => Effect.logWarning(toFailure(error).message))
      if (isRemoved) removed.add(node.id)
      else removed.delete(node.id)
    }
  })

  return { has: (id: string): boolean => removed.has(id), update }
})

/**
 * The ids of the members, if a leader and a majority of its voters report the same ones. The leader's word is
 * not enough: it may have been deposed, and until its change has reached a majority, the cluster may still
 * need the node that it removes.
 */
const findAgreedMembers = (statuses: ReadonlyArray<Admin.Status>): ReadonlyArray<string> | undefined => {
  const leader = statuses.filter(({ role }) => role === "Leader").toSorted((a, b) => b.term - a.term)[0]
  if (leader === undefined) return undefined
  const idsIn = ({ members }: Admin.Status) => members.map(({ id }) => id).toSorted()
  const voters = leader.members.filter(({ membership }) => membership === "voter")
  const agreeing = voters.filter(({ id }) =>
    statuses.some((status) => status.nodeId === id && idsIn(status).join() === idsIn(leader).join())
  )
  return agreeing.length > voters.length / 2 ? idsIn(leader) : undefined
}
