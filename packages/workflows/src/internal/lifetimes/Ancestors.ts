/**
 * Traces how far up a child's failure has spread, for `CompensationNotes.ts`. A run is the stored request
 * that executes a workflow, and a child's starter is the workflow that has asked for it first (see
 * `Lifetimes.ts`).
 *
 * Suppose that Order awaits Payment, and Payment awaits Charge. Charge has failed, and so has Payment, while
 * Order is still running. For Charge, `failed` is then only Payment, and `above` is Order.
 *
 * The trace follows each starter's key, without checking that it still leads to the same workflow (see
 * `Starters.ts`). Version 2 of `ClusterMachine` did so, and its logs must replay to the same state.
 */
import type { Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import { isAwaited } from "./AwaitedChildren.ts"

export interface Ancestors {
  /** The unbroken chain of failed workflows that have awaited the child, nearest first. */
  readonly failed: ReadonlyArray<Request>
  /** The first workflow above that chain, which has not failed; `undefined` if there is none. */
  readonly above: Request | undefined
}

export const trace = (messages: Messages, child: Request): Ancestors => {
  const failed: Array<Request> = []
  let current = child
  while (isAwaited(messages, current)) {
    const parent = messages.withKey(current.parent)
    if (parent === undefined) break
    if (outcomeOf(parent).state !== "failed") return { failed, above: parent }
    // Two workflows can name each other if one has expired, and the other has started it again.
    const isCycle = parent === child || failed.includes(parent)
    if (isCycle) break
    failed.push(parent)
    current = parent
  }
  return { failed, above: undefined }
}
