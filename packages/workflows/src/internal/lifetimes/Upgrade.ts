/**
 * Brings stored workflows to version 2 of `ClusterMachine`.
 *
 * Version 0 did not record that a workflow had asked for a child which had already ended, and only a replay
 * can find that out. So each workflow that can still run gets a _blanket hold_, which keeps every workflow
 * that ended before it stopped. A suspended workflow is woken, and loses that hold when it has been replayed,
 * because the replay adds ordinary holds. A failed one keeps it until it is retried or deleted, or expires.
 *
 * This is not the version's `migrate`, for two reasons. A node also runs `migrate` on its live state, to
 * answer a new query before the switch. And one step for all workflows could block the nodes for longer than
 * an election timeout. So each saved request or reply adds a batch of holds, and no workflow expires before
 * the last.
 *
 * Only a few workflows are woken at a time. A runner reads its messages in order, so new workflows, approvals
 * and timers would otherwise wait for all the replays.
 */
import type { ClusterState } from "../machine/ClusterState.ts"
import { type Request, Tags } from "../machine/Message.ts"
import type { Messages, Moment } from "../machine/Messages.ts"
import { addMark } from "./Holds.ts"
import { canRunAgain } from "./Lifetimes.ts"
import { outcomeOf } from "../workflows/Outcome.ts"

// These numbers are a format, because they decide what each entry does.
/** How many workflows one command gives a hold. */
const batchSize = 200
/** How many workflows the upgrade replays at a time. */
const maxReplays = 32
/** A replay counts at most for this time, so that workflows without a runner can't block the others. */
const replayCountsMillis = 10_000

const holdType = "Workflow/-/Upgrade"
/**
 * A blanket hold has one of these as its entity id, so that the index of entities lists each group in order.
 * Its workflow waits to be woken, counts towards `maxReplays`, or does neither.
 */
const Groups = { waiting: "waiting", replaying: "replaying", other: "" } as const

const anyWorkflow = { name: null, state: null, fromMillis: null, untilMillis: null }

/** Takes the next step of the upgrade, if any is left. */
export const advance = (state: ClusterState, now: Moment): void => {
  holdNextBatch(state, now)
  wakeNext(state.messages, now)
}

/** Adds the holds for the next batch of the workflows that are older than version 2, newest first. */
const holdNextBatch = (state: ClusterState, now: Moment): void => {
  if (state.upgradeCursor === 0) return
  const { messages } = state
  const runs = messages.workflows.newest({ ...anyWorkflow, cursor: state.upgradeCursor, limit: batchSize })
  for (const run of runs) if (canRunAgain(run)) addBlanketHold(messages, run, now)
  state.upgradeCursor = runs.length < batchSize ? 0 : runs.at(-1)!.arrival
}

/** Wakes as many of the waiting workflows as `maxReplays` allows. */
const wakeNext = (messages: Messages, now: Moment): void => {
  let replays = 0
  for (const hold of messages.ofEntity(holdType, Groups.replaying)) {
    const { endedMillis, openedMillis } = messages.withKey(hold.parent)!
    if (endedMillis === null && now.timestampMillis < openedMillis + replayCountsMillis) replays += 1
    else update(messages, hold, { entityId: Groups.other })
  }

  const waiting = messages.eachOfEntity(holdType, Groups.waiting)
  for (const hold of waiting.take(maxReplays - replays).toArray()) {
    const run = messages.withKey(hold.parent)!
    if (outcomeOf(run).state === "suspended") {
      // A woken run keeps its delivery index, but its next execution counts as a new one.
      update(messages, hold, { entityId: Groups.replaying, position: run.position - 1 })
      messages.wake(run, now)
    } else {
      // Something else has woken it meanwhile.
      update(messages, hold, { entityId: Groups.other })
    }
  }
}

/**
 * Call this when a request has got a reply. The `position` of a blanket hold is the last delivery index of
 * its run whose execution may have begun before the upgrade, and so may have left no holds.
 */
export const noteReply = (messages: Messages, requestId: string, now: Moment): void => {
  const hold = messages.withKey(holdKeyOf(requestId))
  if (hold === undefined) return
  const run = messages.withKey(hold.parent)!
  const { state } = outcomeOf(run)
  // A workflow that fails may not have asked for every child yet.
  if (state === "failed" || state === "running") return
  messages.remove(hold)
  if (state === "suspended" && run.position <= hold.position) addBlanketHold(messages, run, now)
}

const addBlanketHold = (messages: Messages, run: Request, now: Moment): void => {
  const hold = {
    shard: run.shard,
    entityType: holdType,
    entityId: outcomeOf(run).state === "suspended" ? Groups.waiting : Groups.other,
    tag: Tags.blanketHold,
    primaryKey: holdKeyOf(run.id),
    parent: run.primaryKey
  }
  addMark(messages, hold, { index: run.position, timestampMillis: run.endedMillis ?? now.timestampMillis })
}

const update = (messages: Messages, hold: Request, changes: Partial<Request>): void => {
  messages.remove(hold)
  messages.restore({ ...hold, ...changes })
}

const holdKeyOf = (runId: string): string => `${Tags.blanketHold}/${runId}`
