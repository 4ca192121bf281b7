/**
 * Saves a request for `RaftMessageStorage`. Either the request is new, and is stored. Or it is a _duplicate_
 * of a stored request with the same primary key, its _original_, and Effect gets the id and the last reply of
 * that one.
 *
 * A call of the state machine that fails makes the save fail, and Effect retries it.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { PersistenceError } from "effect/cluster/ClusterError"
import { CurrentAddress } from "effect/cluster/Entity"
import type * as Envelope from "effect/cluster/Envelope"
import { type SaveResult, SaveResultEncoded } from "effect/cluster/MessageStorage"
import * as Snowflake from "effect/cluster/Snowflake"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import type { ClusterMachine } from "../../ClusterMachine.ts"
import { deletedIdOf } from "../lifetimes/Tombstones.ts"
import { clockType, entityKey, isCronType, isWorkflowType, type Request, runKey } from "../machine/Message.ts"
import { WorkflowDeleted } from "../machine/MessageError.ts"
import type { Limits } from "../machine/Messages.ts"
import * as EncodedMessage from "./EncodedMessage.ts"
import type { RunnerState } from "./LocalRunner.ts"
import { asTooLarge, defectExit } from "./OversizedMessages.ts"
import * as Replays from "./Replays.ts"

/** A request as Effect hands it to the storage. */
interface Outgoing {
  readonly envelope: Envelope.PartialRequestEncoded
  readonly primaryKey: string | null
  readonly deliverAt: number | null
}

interface Sender {
  /** The workflow that the sending fiber executes, if any. */
  readonly workflow: WorkflowInstance["Service"] | undefined
  /** See {@link findCaller}. */
  readonly caller: string | undefined
}

type Outcome = { readonly _tag: "New" } | { readonly _tag: "Duplicate"; readonly original: Replays.Original }

const asNew: Outcome = { _tag: "New" }
const asDuplicate = (original: Replays.Original): Outcome => ({ _tag: "Duplicate", original })

export const make = (
  cluster: ClusterMachine["Service"],
  runner: RunnerState,
  limits: Limits
): ((outgoing: Outgoing) => Effect.Effect<SaveResult.Encoded, PersistenceError>) => {
  const findOriginal = Replays.make(cluster, runner)

  const saveRequest = Effect.fnUntraced(function* (outgoing: Outgoing) {
    const caller = yield* findCaller(outgoing.envelope.address, runner)
    const workflow = Option.getOrUndefined(yield* Effect.serviceOption(WorkflowInstance))
    const sender: Sender = { workflow, caller }

    const outcome = yield* Effect.catch(findOrSave(outgoing, sender), (error) =>
      replaceOversizedResult(outgoing, sender, error)
    )
    if (outcome._tag === "New") return SaveResultEncoded.Success()
    return yield* answerDuplicate(outgoing, sender, outcome.original)
  })

  /** Sends the command `SaveRequest`, unless a replayed workflow can do without (see `Replays.ts`). */
  const findOrSave = Effect.fnUntraced(function* (outgoing: Outgoing, { caller, workflow }: Sender) {
    const request = EncodedMessage.toRequest(outgoing.envelope, outgoing.primaryKey, outgoing.deliverAt)
    if (workflow !== undefined) {
      const lookup = yield* findOriginal(request, workflow.executionId)
      if (lookup._tag === "Found") return asDuplicate(lookup.original)
    }
    const command = cluster.SaveRequest({
      request: { ...request, ...(caller !== undefined && { caller }), sender: runner.id },
      ...limits
    })
    const original = yield* runner.shutdown.call(command, isCronType(request.entityType) ? cronOptions : {})
    return original === null ? asNew : asDuplicate(original)
  })

  /**
   * If the result of a deferred does not fit into a command, saves a defect as its result instead. The
   * workflow would otherwise wait for it forever. Any other error is passed on.
   */
  const replaceOversizedResult = (outgoing: Outgoing, sender: Sender, error: PersistenceError) => {
    const { envelope } = outgoing
    // The result travels in a request, but the workflow receives it as the deferred's reply.
    const tooLarge = asTooLarge("reply", error)
    if (tooLarge === undefined || !isDeferredResult(envelope)) return Effect.fail(error)
    const payload = { ...(envelope.payload as object), exit: defectExit(tooLarge) }
    return findOrSave({ ...outgoing, envelope: { ...envelope, payload } }, sender)
  }

  return saveRequest
}

/** What `SaveRequest` returns for a request that has no original. */
const noOriginal = null

/**
 * A runner that shuts down without a quorum stops sending commands, and normally interrupts their callers
 * (see `Shutdown.ts`). But a cron job keeps trying to schedule its next run, even after an interruption. So
 * for a cron job, such a runner pretends that it has saved a new request. Nothing is lost: the reply of the
 * current run is not saved either, so that run is replayed, and schedules the next one.
 */
const cronOptions = { orElse: Effect.succeed(noOriginal) }

/**
 * Hands Effect the original. If that is a _tombstone_, which stands in for a deleted workflow, two kinds of
 * senders must not go on (see `lifetimes/Deletions.ts`).
 */
const answerDuplicate = (
  { envelope }: Outgoing,
  { workflow }: Sender,
  { id, reply }: Replays.Original
): Effect.Effect<SaveResult.Encoded> => {
  const deletedId = reply === null ? undefined : deletedIdOf(reply)
  if (deletedId !== undefined) {
    // A workflow that was deleted while it ran stops here. A failure would run its compensations.
    if (workflow?.executionId === deletedId) return Workflow.suspend(workflow)
    // A start with `discard` does not look at the reply, and would seem to have succeeded.
    const isStart = envelope.tag === "run" && envelope.address.entityType !== clockType
    if (isStart) return Effect.die(new WorkflowDeleted({ id: deletedId }))
  }
  return Effect.succeed(
    SaveResultEncoded.Duplicate({
      originalId: Snowflake.Snowflake(id),
      lastReceivedReply: EncodedMessage.fromLastReply(id, reply)
    })
  )
}

/** Whether the request completes a `DurableDeferred`, for example with the result of a job. */
const isDeferredResult = ({ address, tag }: Envelope.PartialRequestEncoded): boolean =>
  tag === "deferred" && address.entityType.startsWith("Workflow/")

/**
 * Returns the primary key of the workflow run on whose behalf the current fiber sends a request to `target`,
 * if there is one. The state machine accepts such a request even above `maxBytes`, because the workflow could
 * not end without it.
 */
const findCaller = (
  target: Pick<Request, "entityId" | "entityType">,
  runner: RunnerState
): Effect.Effect<string | undefined> =>
  Effect.contextWith((context: Context.Context<never>) => {
    const instance = Context.getOrUndefined(context, WorkflowInstance)
    if (instance !== undefined) {
      // The sender is a workflow. Its own steps and timers need no caller, because the state machine
      // recognizes them by their address.
      const isOwnStep = isWorkflowType(target.entityType) && target.entityId === instance.executionId
      return Effect.succeed(
        isOwnStep ? undefined : runKey(`Workflow/${instance.workflow._tag}`, instance.executionId)
      )
    }
    // If the sender is an entity, a workflow may be waiting for it, and thus for this request too.
    const address = Context.getOrUndefined(context, CurrentAddress)
    return Effect.succeed(address === undefined ? undefined : runner.callerOf(entityKey(address)))
  })
