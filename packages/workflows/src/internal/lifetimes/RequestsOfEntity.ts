/**
 * Answers the query `RequestsOfEntity`, from version 2 of `ClusterMachine` on. It lists the stored requests
 * to one entity that have a given tag. Runners use it to find a workflow's run, and the parents to wake when
 * a child ends, and these two cases follow rules of their own. A run is the stored request that executes a
 * workflow, and a hold records that a parent has asked for a child that someone else has started (see
 * `Lifetimes.ts`).
 */
import { isSettled, isTombstone, isWorkflowEntity, type Request, runKey } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { isRegistration, registrationTag } from "../workflows/Runs.ts"
import { workflowNameOf } from "../workflows/WorkflowIndex.ts"
import * as Holds from "./Holds.ts"
import * as Marks from "./Marks.ts"

export const list = (
  messages: Messages,
  { entityId, entityType, tag }: Pick<Request, "entityId" | "entityType" | "tag">
): ReadonlyArray<Request> => {
  if (tag === "run" && isWorkflowEntity(entityType)) return listRun(messages, runKey(entityType, entityId))
  const requests = messages.ofEntity(entityType, entityId)
  if (tag === registrationTag) return listRegistrations(messages, requests)
  return requests.filter((request) => request.tag === tag)
}

/**
 * Looks up the run by its key, because a child may have thousands of links, and each replay of a parent asks
 * for the child's run.
 *
 * A parent that finds its child here uses the stored result, and sends no `SaveRequest`. But only that
 * command restarts a child with a restart mark, or reports that the child was deleted. So such children are
 * left out.
 */
const listRun = (messages: Messages, primaryKey: string): ReadonlyArray<Request> => {
  const run = messages.withKey(primaryKey)
  if (run === undefined || isTombstone(run) || Marks.has(messages, run, "restart")) return []
  return [run]
}

/**
 * Lists the _registrations_ among the requests to a child. They tell Effect which parents to wake when the
 * child ends.
 *
 * A waiting parent's hold is listed as a registration too, because the parent may lack a real one:
 *
 * 1. Receipt sees that Charge has finished, so Effect does not register Receipt.
 * 2. Charge expires, and someone else starts it again.
 * 3. Receipt's request for Charge arrives. It gets a hold, and waits for the new Charge.
 */
const listRegistrations = (messages: Messages, requests: ReadonlyArray<Request>): ReadonlyArray<Request> => {
  const registrations = requests.filter(isRegistration)
  const registeredParents = new Set(registrations.map(({ parent }) => parent))
  for (const hold of requests.filter(Holds.isOfWaitingParent)) {
    const parent = messages.withKey(hold.parent)
    if (parent === undefined || isSettled(parent) || registeredParents.has(hold.parent)) continue
    registrations.push(toRegistration(hold, parent))
  }
  return registrations
}

/** The request that Effect would have saved to register the parent of this hold. */
const toRegistration = (hold: Request, parent: Request): Request => {
  // The name of a shard is its group and its number, as in `default:7`.
  const shardGroup = parent.shard.slice(0, parent.shard.lastIndexOf(":"))
  const payload = { workflowName: workflowNameOf(parent), executionId: parent.entityId, shardGroup }
  // Effect expects a number as the id, and a hold's id is not one.
  const id = String(hold.arrival)
  return { ...hold, id, tag: registrationTag, body: JSON.stringify({ payload, headers: {} }) }
}
