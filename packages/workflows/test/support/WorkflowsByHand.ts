/**
 * Stores workflows by applying the commands of `ClusterMachine` by hand, without a node or a runner, so that
 * a test controls their order, the time and the version. All workflows have the name "Order", and a test
 * names each by its execution id.
 */
import type { CommandOf } from "@effect-raft/core/StateMachine"
import { standalone } from "../../../../tests/support/fixtures/Standalone.ts"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import type { ClusterState } from "../../src/internal/machine/ClusterState.ts"
import { isTombstone, isWorkflowRun, jobId, runKey } from "../../src/internal/machine/Message.ts"
import { outcomeOf } from "../../src/internal/workflows/Outcome.ts"
import { deferredKey, parentField } from "../../src/internal/workflows/Runs.ts"
import { generousLimits, metaAt } from "./Meta.ts"

export const entityType = "Workflow/Order"
/** The text makes sure that an error is not mistaken for a defect. */
export const declined = { _tag: "Fail", error: 'a text with {"_tag":"Die"' }
export const bug = { _tag: "Die", defect: "a bug" }

// The results with which a workflow can stop.
export const completed = { _tag: "Complete", exit: { _tag: "Success", value: null } }
export const failed = (...cause: ReadonlyArray<object>) => ({
  _tag: "Complete",
  exit: { _tag: "Failure", cause }
})
export const suspended = { _tag: "Suspended" }

const queue = "DurableQueue/checks"

export const setUp = (firstVersion = ClusterMachine.internals.machine.version) => {
  const instance = standalone(ClusterMachine.internals.machine)
  let machineVersion = firstVersion
  instance.upgrade(machineVersion)
  let index = 0
  let nowMillis = 0
  const state = () => instance.view().state as ClusterState
  const apply = (command: CommandOf<typeof ClusterMachine>) => {
    index += 1
    return instance.apply(command, { ...metaAt(nowMillis, index), machineVersion })
  }
  const runOf = (id: string) => state().messages.withKey(runKey(entityType, id))
  const save = (
    entityId: string,
    fields: { tag: string; primaryKey: string; body: string; parent: string | null }
  ) => {
    const id = String(index + 1)
    const request = { id, shard: "default:1", entityType, entityId, deliverAtMillis: null, ...fields }
    return apply({ _tag: "SaveRequest", request, ...generousLimits })
  }
  /** Asks for a workflow, which starts it unless it is stored. With `parent`, that workflow asks. */
  const ask = (id: string, parent?: string, { detached = false } = {}) =>
    save(id, {
      tag: "run",
      primaryKey: runKey(entityType, id),
      body: JSON.stringify({ payload: { [parentField]: { detached } } }),
      parent: parent === undefined ? null : runKey(entityType, parent)
    })
  const stop = (id: string, value: { readonly _tag: string }) => {
    const body = JSON.stringify({ _tag: "Success", value })
    const reply = { id: String(index + 1), sequence: null, body, isSuspended: value._tag === "Suspended" }
    apply({ _tag: "SaveReplies", replies: [{ ...reply, requestId: runOf(id)!.id }], runner: null })
  }
  return {
    apply,
    ask,
    instance,
    runOf,
    state,
    stop,
    /** Starts a workflow, and stops it with this result. */
    store: (id: string, result: { readonly _tag: string }, parent?: string) => {
      ask(id, parent)
      stop(id, result)
    },
    /** Sends the result of a deferred, such as an approval. */
    approve: (id: string, name = "approval") =>
      save(id, {
        tag: "deferred",
        primaryKey: deferredKey({ entityType, entityId: id }, name),
        body: "{}",
        parent: null
      }),
    /** Puts a job of this workflow into a queue. */
    offerJob: (id: string) => {
      const job = { queue, id: jobId("job", runOf(id)!.id), element: "{}", isCustomId: false }
      apply({ _tag: "OfferElement", ...job, delayMillis: 0, untilExecuted: false })
    },
    /** Lets a worker complete the next job. */
    completeJob: () => {
      const claim = { queue, consumer: "worker", claim: index }
      apply({ _tag: "ClaimElements", ...claim, ttlMillis: 1000, count: 1, maxAttempts: 1 })
      const { id } = Array.from(state().queues.records()).find((record) => record._tag === "QueueElement")!
      apply({ _tag: "SettleElement", ...claim, id, outcome: { _tag: "Completed" } })
    },
    /** The state of a workflow, or "deleted" for its tombstone; `undefined` if its key is free. */
    stateOf: (id: string) => {
      const run = runOf(id)
      return run && (isTombstone(run) ? "deleted" : outcomeOf(run).state)
    },
    switchTo: (version: number) => {
      machineVersion = version
      instance.upgrade(version)
    },
    /** Lets this share of `keepFinished` pass. */
    pass: (share = 1) => {
      nowMillis += share * generousLimits.keepFinishedMillis
    },
    /** Repeats a request until all workflows were checked for expiry. Returns those whose keys stay taken. */
    expire: () => {
      for (let i = 0; i < 20; i++) ask("trigger")
      const runs = Array.from(state().messages.records()).filter(
        (each) => isWorkflowRun(each) || isTombstone(each)
      )
      return runs
        .map(({ entityId }) => entityId)
        .filter((id) => id !== "trigger")
        .toSorted()
    }
  }
}
