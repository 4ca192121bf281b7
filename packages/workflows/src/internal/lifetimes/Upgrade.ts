/**
 * Protects the children of workflows that were stored before version 2 of `ClusterMachine`. The commands
 * `SaveRequest` and `SaveReplies` drive it. A child is kept for the parents to which it has a stored link,
 * because those ask for it again when they are replayed (see `Lifetimes.ts`).
 *
 * Suppose that under version 0, Receipt has asked for Charge after Charge had ended, and now sleeps. Version
 * 0 stored no link between them, so Charge could expire, and Receipt's replay would charge again. Only a
 * replay can show which children Receipt needs. So the upgrade takes three steps:
 *
 * 1. It gives each workflow that can still run a _blanket hold_, which keeps every workflow that had ended
 *    when this _holder_ stopped. Nothing expires until all these holds are added.
 * 2. It wakes each suspended holder. The replay asks for its children again, which now stores the links.
 * 3. It removes the blanket hold when that replay has suspended again. A failed holder is not replayed until
 *    an operator retries it, so its hold may lapse first (see `Lapses.ts`).
 *
 * A runner _executes_ a run each time the run is delivered to it, and `position` is the delivery index of the
 * latest execution (see `Message.ts`). An execution is _old_ if it had begun when the hold was added. It may
 * have asked for a child without storing a link, so only a later execution counts for step 3.
 *
 * Each command does only a little of this. Visiting all workflows at once could block the nodes for longer
 * than an election timeout. And a runner reads its messages in order, so if all holders were woken at once,
 * new workflows, approvals and timers would wait for all the replays.
 *
 * The version's `migrate` can't do even the first batch, because a node also runs `migrate` on its live
 * state, to answer a new query before the switch.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import type { ClusterState } from "../machine/ClusterState.ts"
import type { Moment, Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import * as BlanketHolds from "./BlanketHolds.ts"
import { canRunAgain } from "./Lifetimes.ts"

// Stored logs are replayed with these numbers, so changing one needs a new version of `ClusterMachine`.
/** How many workflows one command visits in step 1. */
const batchSize = 200
/** How many holders may be in the phase `Replaying` at a time. */
const maxReplays = 32
/** After this time, a replay gives up its place, so that workflows without a runner can't block the rest. */
const replayTimeoutMillis = 10_000

/** Does the next part of steps 1 and 2, if any is left. */
export const advance = (state: ClusterState, now: ApplyMeta): void => {
  addNextHolds(state, now)
  freeReplayPlaces(state.messages, now)
  wakeNextHolders(state.messages, now)
}

/** Step 3. Call this when the request with this id has got a reply. */
export const handleReply = (messages: Messages, requestId: string, now: ApplyMeta): void => {
  const hold = findHold(messages, requestId, now.machineVersion)
  if (hold === undefined) return
  const { holder, lastOldDelivery } = hold
  switch (outcomeOf(holder).state) {
    case "running":
    case "failed":
      // The holder may not have asked for all its children yet.
      return
    case "completed":
    case "interrupted":
      return BlanketHolds.remove(messages, hold)
    case "suspended": {
      BlanketHolds.remove(messages, hold)
      // After an old execution, the holder starts over with a new hold, and so is woken once more.
      const wasOldExecution = holder.position <= lastOldDelivery
      if (wasOldExecution) addHold(messages, holder, now)
    }
  }
}

/** Version 2 misses the hold of a workflow whose run a restart has replaced, and so keeps that hold. */
const findHold = (
  messages: Messages,
  requestId: string,
  machineVersion: number
): BlanketHolds.BlanketHold | undefined => {
  if (machineVersion < 3) return BlanketHolds.withOriginalRunId(messages, requestId)
  const [request] = messages.withIds([requestId])
  return request === undefined ? undefined : BlanketHolds.withHolder(messages, request)
}

/** Step 1, for the next batch of workflows. The batches go from the newest workflow to the oldest. */
const addNextHolds = (state: ClusterState, now: Moment): void => {
  const { messages, upgrade } = state
  if (upgrade._tag === "AllHoldsAdded") return
  const cursor = upgrade._tag === "AddingHolds" ? upgrade.lastVisitedArrival : null
  const anyWorkflow = { name: null, state: null, fromMillis: null, untilMillis: null }
  const batch = messages.workflows.newest({ ...anyWorkflow, cursor, limit: batchSize })
  for (const run of batch) if (canRunAgain(run)) addHold(messages, run, now)

  const isLastBatch = batch.length < batchSize
  state.upgrade = isLastBatch
    ? { _tag: "AllHoldsAdded" }
    : { _tag: "AddingHolds", lastVisitedArrival: batch.at(-1)!.arrival }
}

const addHold = (messages: Messages, holder: Request, now: Moment): void =>
  BlanketHolds.add(messages, {
    holder,
    originalRunId: holder.id,
    phase: isSuspended(holder) ? "Waiting" : "Idle",
    // A holder that is running has not stopped yet, and may have asked for any workflow up to now.
    coversUntilMillis: holder.endedMillis ?? now.timestampMillis,
    lastOldDelivery: holder.position
  })

/** Takes the holders whose replays have ended, or take too long, out of the phase `Replaying`. */
const freeReplayPlaces = (messages: Messages, now: Moment): void => {
  for (const hold of BlanketHolds.inPhase(messages, "Replaying")) {
    const hasEnded = hold.holder.endedMillis !== null
    const takesTooLong = now.timestampMillis >= hold.holder.openedMillis + replayTimeoutMillis
    if (hasEnded || takesTooLong) BlanketHolds.update(messages, { ...hold, phase: "Idle" })
  }
}

/** Step 2, for as many waiting holders as `maxReplays` allows. */
const wakeNextHolders = (messages: Messages, now: ApplyMeta): void => {
  const freePlaces = maxReplays - BlanketHolds.inPhase(messages, "Replaying").length
  for (const hold of BlanketHolds.inPhase(messages, "Waiting", freePlaces)) {
    const { holder } = hold
    if (isSuspended(holder)) {
      // `wake` begins a new execution, but leaves `position` as it is. So only lower indexes are still old.
      BlanketHolds.update(messages, { ...hold, phase: "Replaying", lastOldDelivery: holder.position - 1 })
      messages.wake(holder, now)
    } else {
      // Something else, such as a timer, has woken the holder meanwhile.
      BlanketHolds.update(messages, { ...hold, phase: "Idle" })
    }
  }
}

const isSuspended = (run: Request): boolean => outcomeOf(run).state === "suspended"
