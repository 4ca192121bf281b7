/**
 * Planted bugs in the lifetime of workflows. Each removes one of the rules that `workflows/Lifetimes.ts`
 * states, or one of the means by which the state machine keeps them. `Bug.ts` explains the fields.
 *
 * A _tombstone_ is what a deletion leaves of a workflow. A _hold_ records that a workflow has asked for a
 * child which someone else has started.
 */
import type { Bug } from "./Bug.ts"

const onlyExpiry = "only expiry frees an idempotency key (the module Lifetimes)"
const expires = "a workflow expires keepFinished after its last message (the module Lifetimes)"
const askerKeeps =
  "a workflow stays while one that can be replayed or retried has asked for it (the module Lifetimes)"
const changesOne = "a deletion or a restart changes one workflow, and no other (the module Lifetimes)"
const tombstoneAnswers =
  "a tombstone answers whatever is sent to its workflow or by it (the module Tombstones)"

const bugs: ReadonlyArray<Omit<Bug, "machine" | "package">> = [
  // --- expiry ---
  {
    name: "a late message does not postpone a workflow's expiry",
    seed: 2,
    claim: expires,
    file: "workflows/Lifetimes.ts",
    find: "if (hasRecentStep(run)) return []",
    replace: ""
  },
  {
    name: "a workflow expires while its job is in a queue",
    seed: 3,
    claim: "a workflow stays while it has a job in a queue (the module Lifetimes)",
    file: "workflows/Lifetimes.ts",
    find: "queues.hasJobsOf(run.id)",
    replace: "false"
  },
  {
    name: "a workflow expires although a defect has ended it",
    seed: 2,
    claim: "a workflow that a defect has ended waits for an operator (the module Lifetimes)",
    file: "workflows/Lifetimes.ts",
    find: "(!isTombstone(run) && hasDefect(outcomeOf(run))) ||",
    replace: ""
  },
  {
    name: "a child expires while its parent is unfinished",
    seed: 5,
    claim: askerKeeps,
    file: "workflows/Lifetimes.ts",
    find: "if (isKeptForItself(parent)) return []",
    replace: "if (!isSettled(parent)) continue\n if (isKeptForItself(parent)) return []"
  },
  {
    name: "a child expires while its failed parent can be retried",
    seed: 2,
    claim: askerKeeps,
    file: "workflows/Lifetimes.ts",
    find: '(!isSettled(run) || outcomeOf(run).state === "failed")',
    replace: "!isSettled(run)"
  },
  {
    name: "a parent that reads an ended child gets no hold on it",
    seed: 15,
    claim: askerKeeps,
    file: "workflows/SaveRequest.ts",
    find: "Holds.holdChild(messages, request, original, meta)",
    replace: ""
  },
  {
    name: "expiry does not look above a failed parent",
    seed: 10,
    claim: askerKeeps,
    file: "workflows/Lifetimes.ts",
    find: "for (const link of linksTo(run)) {",
    replace: "for (const link of run === request ? linksTo(run) : []) {"
  },
  {
    name: "a child expires without its failed parents",
    seed: 74,
    claim: "a child and its failed parents expire together (the module Lifetimes)",
    file: "workflows/Lifetimes.ts",
    find: "return Array.from(expired)",
    replace: "return [request]"
  },
  {
    name: "failed workflows in a cycle keep each other",
    seed: 74,
    claim: expires,
    file: "workflows/Lifetimes.ts",
    find: "if (parent === undefined || expired.has(parent) || !canRunAgain(parent)) continue",
    replace: "if (parent === undefined || !canRunAgain(parent)) continue\n if (parent === request) return []"
  },
  {
    name: "a hold does not wake its parent",
    seed: 11,
    claim: "the hold of an unfinished parent counts as a registration (the module Holds)",
    file: "workflows/Holds.ts",
    find: "return [...registered, ...ofHolds]",
    replace: "return registered"
  },

  // --- deletion ---
  {
    name: "a deletion frees the workflow's key",
    seed: 5,
    claim: onlyExpiry,
    file: "workflows/Tombstones.ts",
    find: "messages.deleteRun(run)",
    replace: "messages.deleteRun(run)\n if (now.index > 0) return undefined"
  },
  {
    name: "a deletion includes the workflow's ended children",
    seed: 6,
    claim: changesOne,
    file: "workflows/Tombstones.ts",
    find: "for (const link of requests) if (link.parent !== null) addHold(messages, link, now)",
    replace: `for (const link of requests) if (link.parent !== null) addHold(messages, link, now)
      for (const child of messages.withIds(Array.from(messages.workflows.byParent.get(run.primaryKey!))))
        if (child.tag === "run") remove(state, child, false, now)`
  },
  {
    name: "a forced deletion ignores an unfinished parent",
    seed: 2,
    claim: "even a forced deletion is refused while a parent needs the result (RaftWorkflows)",
    file: "workflows/Tombstones.ts",
    find: "if (parent !== undefined)",
    replace: "if (parent !== undefined && !force)"
  },
  {
    name: "a tombstone loses the workflow's links",
    seed: 7,
    claim: askerKeeps,
    file: "workflows/Tombstones.ts",
    find: "for (const link of requests) if (link.parent !== null) addHold(messages, link, now)",
    replace: ""
  },
  {
    name: "a tombstone does not keep the run's id",
    seed: 6,
    claim: tombstoneAnswers,
    file: "workflows/Tombstones.ts",
    find: "tag: Tags.tombstone,",
    replace: "tag: Tags.tombstone, id: String(now.index),"
  },
  {
    name: "a tombstone never expires",
    seed: 2,
    claim: expires,
    file: "workflows/Lifetimes.ts",
    find: "(!isTombstone(run) && hasDefect(outcomeOf(run)))",
    replace: "hasDefect(outcomeOf(run))"
  },
  {
    name: "a late result does not extend a tombstone",
    seed: 18,
    claim: expires,
    file: "workflows/Tombstones.ts",
    find: "messages.restore({ ...tombstone, endedMillis: timestampMillis })",
    replace: "messages.restore(tombstone)"
  },
  {
    name: "the start of a deleted key seems to succeed",
    seed: 5,
    claim: "starting a deleted key dies with WorkflowDeleted (RaftWorkflows)",
    file: "storage/Saving.ts",
    find: "if (isStart) return yield* Effect.die(new WorkflowDeleted({ id: deletedId }))",
    replace: ""
  },
  {
    name: "a deleted workflow continues with its steps",
    seed: 18,
    claim: tombstoneAnswers,
    file: "workflows/Tombstones.ts",
    find: "return messages.workflows.tombstones.get(request.entityId)",
    replace:
      'return request.tag === "activity" ? undefined : messages.workflows.tombstones.get(request.entityId)'
  },
  {
    name: "a deleted workflow starts a child",
    seed: 6,
    claim: tombstoneAnswers,
    file: "workflows/Tombstones.ts",
    find: "if (sender !== undefined && isTombstone(sender)) return sender",
    replace: ""
  },
  {
    name: "a deleted workflow queues a job",
    seed: 107,
    claim: tombstoneAnswers,
    file: "workflows/LifetimeCommands.ts",
    find: "return isOfDeleted ? { state } :",
    replace: "return meta.index < 0 ? { state } :"
  },

  // --- retries ---
  {
    name: "a retry ignores that a child was deleted",
    seed: 10,
    claim: "a retry is refused if an awaited child was deleted (the module Restarts)",
    file: "workflows/Restarts.ts",
    find: "awaitedChildrenOf(messages, run).find(isTombstone)",
    replace: "awaitedChildrenOf(messages, run).slice(0, 0).find(isTombstone)"
  },
  {
    name: "a plain retry ignores compensations",
    seed: 26,
    claim: "a retry after compensations needs force (RaftWorkflows)",
    file: "workflows/LifetimeCommands.ts",
    find: "(force ? undefined : checkNoCompensations(messages, run))",
    replace: '(force || run.id !== "" ? undefined : checkNoCompensations(messages, run))'
  },
  {
    name: "a restart ignores a job in a queue",
    seed: 37,
    claim: "a restart is refused while a job is in its queue (the module Restarts)",
    file: "workflows/Restarts.ts",
    find: "queues.hasJobsOf(id)",
    replace: "false"
  },
  {
    name: "a restart keeps the results of its own children",
    seed: 5,
    claim: "the children that a restarted workflow has started and awaited run again (RaftWorkflows)",
    file: "workflows/Restarts.ts",
    find: "addMark(messages, mark, meta)",
    replace: ""
  },
  {
    name: "a restart repeats a child that another has asked for",
    seed: 25,
    claim: changesOne,
    file: "workflows/Restarts.ts",
    find: "children.find((child) => isShared(messages, child))",
    replace: "children.find((child) => child.arrival < 0)"
  },
  {
    name: "a restart repeats a child that it has only read",
    seed: 2,
    claim: changesOne,
    file: "workflows/Restarts.ts",
    find: "for (const child of family.slice(1)) {",
    replace: "for (const child of [...family.slice(1), ...awaitedChildrenOf(messages, run)]) {"
  }
]

export const lifetimeBugs: ReadonlyArray<Bug> = bugs.map((bug) => ({
  ...bug,
  package: "workflows",
  machine: "Lifetimes"
}))
