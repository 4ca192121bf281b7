/**
 * Protects the children of workflows that were stored before version 2 of `ClusterMachine`. The commands
 * `SaveRequest` and `SaveReplies` drive it. A child is kept for the parents to which it has a stored link,
 * because those ask for it again when they are replayed (see `Lifetimes.ts`).
 *
 * A workflow has _stopped_ if no runner is executing it: it is suspended, or it has a result. The run's
 * `endedMillis` is the time of that stop, and is `null` again once the workflow is woken.
 *
 * Suppose that Receipt has asked for Charge after Charge had ended, and now sleeps. An earlier version may
 * have stored no link between them, so Charge could expire, and Receipt's replay would charge again. Only a
 * replay can show which children Receipt needs. So the upgrade takes three steps:
 *
 * 1. It gives each workflow that can still run a _blanket hold_, which keeps every workflow that had stopped
 *    before this _holder_ last did. Nothing expires until all these holds are added.
 * 2. It wakes each suspended holder. The replay asks for its children again, which now stores the links.
 * 3. It removes the blanket hold once that replay has suspended again, completed or been interrupted. A
 *    failed holder is not replayed until an operator retries it, so its hold may lapse first (see
 *    `Lapses.ts`).
 *
 * Each command does only a little of this. Visiting all workflows at once could block the nodes for longer
 * than an election timeout. And a runner reads its messages in order, so if all holders were woken at once,
 * new workflows, approvals and timers would wait for all the replays. So each hold has a _phase_, which says
 * where it is in the queue for step 2 (see {@link nextPhase}).
 *
 * Step 1 begins with the first command after the switch of versions, and not in the state machine's
 * `migrate`. A node may call `migrate` before the switch, so that function must not change the stored
 * requests.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import type { ClusterState } from "../machine/ClusterState.ts"
import type { Moment, Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import * as BlanketHolds from "./BlanketHolds.ts"
import type { BlanketHold, Phase } from "./BlanketHolds.ts"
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
  const { messages } = state
  addNextHolds(state, now)

  // The replays that are over give up their places first, so that waiting holders can take them.
  for (const hold of BlanketHolds.inPhase(messages, "Replaying")) advanceHold(messages, hold, now)
  const freePlaces = maxReplays - BlanketHolds.inPhase(messages, "Replaying").length
  for (const hold of BlanketHolds.inPhase(messages, "Waiting", freePlaces)) advanceHold(messages, hold, now)
}

// --- step 1: add the holds ------------------------------------------------------------------------------

/** Visits the next batch of workflows. The batches go from the newest workflow to the oldest. */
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
    phase: isSuspended(holder) ? "Waiting" : "Idle",
    // A holder that is running has not stopped yet, and may have asked for any workflow up to now.
    coversUntilMillis: holder.endedMillis ?? now.timestampMillis
  })

const isSuspended = (run: Request): boolean => outcomeOf(run).state === "suspended"

// --- step 2: wake the holders ---------------------------------------------------------------------------

/** Moves a hold to its next phase, and wakes the holder if that phase is `Replaying`. */
const advanceHold = (messages: Messages, hold: BlanketHold, now: ApplyMeta): void => {
  const phase = nextPhase(hold, now)
  if (phase === hold.phase) return
  BlanketHolds.setPhase(messages, hold, phase)
  if (phase === "Replaying") beginReplay(messages, hold, now)
}

/** Wakes the holder. This replay stores all its links, so step 3 must not ask for another one. */
const beginReplay = (messages: Messages, hold: BlanketHold, now: ApplyMeta): void => {
  BlanketHolds.markExecutionAsNew(messages, hold)
  messages.wake(hold.holder, now)
}

/** A hold goes from `Waiting` through `Replaying` to `Idle`, unless step 3 removes it on the way. */
const nextPhase = ({ holder, phase }: BlanketHold, now: Moment): Phase => {
  switch (phase) {
    case "Waiting":
      // Something else, such as a timer, may have woken the holder meanwhile.
      return isSuspended(holder) ? "Replaying" : "Idle"
    case "Replaying": {
      const hasStopped = holder.endedMillis !== null
      const takesTooLong = now.timestampMillis >= holder.openedMillis + replayTimeoutMillis
      return hasStopped || takesTooLong ? "Idle" : "Replaying"
    }
    case "Idle":
      return "Idle"
  }
}

// --- step 3: remove the holds ---------------------------------------------------------------------------

/** Call this when the request with this id has got a reply. */
export const handleReply = (messages: Messages, requestId: string, now: ApplyMeta): void => {
  const hold = findHold(messages, requestId, now.machineVersion)
  if (hold === undefined) return
  switch (outcomeOf(hold.holder).state) {
    case "running":
    case "failed":
      // The holder may not have asked for all its children yet.
      return
    case "completed":
    case "interrupted":
      return BlanketHolds.remove(messages, hold)
    case "suspended":
      BlanketHolds.remove(messages, hold)
      // If the holder was already running when it got its hold, it may have asked for a child before links
      // were stored. So it starts over with a new hold, and waits for a replay from its beginning.
      if (hold.isExecutionOld) addHold(messages, hold.holder, now)
  }
}

/**
 * Finds the hold of the run with this id. Version 2 misses it if a restart has given the holder a new run,
 * and so never removes it. That fault must stay, so that the logs of version 2 replay to the same state.
 */
const findHold = (messages: Messages, requestId: string, machineVersion: number): BlanketHold | undefined => {
  if (machineVersion < 3) return BlanketHolds.withOriginalRunId(messages, requestId)
  const [request] = messages.withIds([requestId])
  return request === undefined ? undefined : BlanketHolds.withHolder(messages, request)
}
