/**
 * Stores tombstones. A _tombstone_ takes the place of a deleted workflow's run, and keeps the workflow's
 * idempotency key taken until it expires. `Deletions.ts` decides when one is added, and what it answers.
 *
 * It is stored as a finished request with the id and the primary key of the run. Its only reply is the defect
 * `WorkflowDeleted`. A caller that is still waiting for the run asks for the replies to that id, and so
 * learns of the deletion.
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { type Moment, type Reply, type Request, Tags } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"

/** Stores the tombstone for a run that has just been removed from `messages`. */
export const add = (messages: Messages, run: Request, now: Moment): void =>
  messages.restore({
    ...run,
    tag: Tags.tombstone,
    body: "{}",
    parent: null,
    replies: [makeReply(run.entityId)],
    signals: [],
    endedMillis: now.timestampMillis
  })

/** Lets the tombstone expire `keepFinished` from now, as if its workflow had just been deleted. */
export const renew = (messages: Messages, tombstone: Request, now: Moment): void =>
  messages.replace({ ...tombstone, endedMillis: now.timestampMillis })

export const withExecutionId = (messages: Messages, executionId: string): Request | undefined =>
  messages.workflows.tombstones.get(executionId)

export const replyOf = (tombstone: Request): Reply => tombstone.replies[0]!

/** If this is the reply of a tombstone, returns the execution id of the deleted workflow. */
export const deletedIdOf = ({ body, id }: Pick<Reply, "body" | "id">): string | undefined => {
  if (id !== replyId) return undefined
  return Option.getOrUndefined(decodeExit(body))?.cause[0].defect.message
}

// --- the stored reply -----------------------------------------------------------------------------------
// Snapshots contain it, so its id and its JSON text, including the order of the fields, can't change.

/** Effect never gives a reply this id, so no workflow's own result can be mistaken for a deletion. */
const replyId = "0"

/** An encoded exit with the defect `WorkflowDeleted`, whose `message` is the workflow's execution id. */
const DeletedExit = Schema.TaggedStruct("Failure", {
  cause: Schema.Tuple([
    Schema.TaggedStruct("Die", {
      defect: Schema.Struct({ name: Schema.Literal("WorkflowDeleted"), message: Schema.String })
    })
  ])
})

const decodeExit = Schema.decodeUnknownOption(Schema.fromJsonString(DeletedExit))

const makeReply = (executionId: string): Reply => {
  const exit: typeof DeletedExit.Type = {
    _tag: "Failure",
    cause: [{ _tag: "Die", defect: { name: "WorkflowDeleted", message: executionId } }]
  }
  return {
    id: replyId,
    sequence: null,
    body: JSON.stringify(exit),
    isSuspended: false,
    isAcknowledged: false
  }
}
