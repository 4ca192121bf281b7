/**
 * Writes workflows straight into the state machine, as Effect's engine would store them. Tests use it to get
 * any number of workflows in chosen states, without running them.
 *
 * A workflow is stored as its _run_: the request that executes it. The run's reply determines the workflow's
 * state, and a run without a reply is running.
 */
import * as Effect from "effect/Effect"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import { runKey } from "../../src/internal/machine/Message.ts"

/** A workflow to store. */
export interface Stored {
  readonly name: string
  /** The execution id. It also serves as the id of the run and of its reply. */
  readonly id: string
  readonly state: "running" | "suspended" | "completed" | "failed"
}

const complete = (exit: object) => ({ _tag: "Complete", exit })

/** The encoded `Workflow.Result` in the reply, for each state that has a reply. */
const results = {
  suspended: { _tag: "Suspended" },
  completed: complete({ _tag: "Success", value: "done" }),
  failed: complete({ _tag: "Failure", cause: [{ _tag: "Fail", error: "out of stock" }] })
}

/** The memory limit that {@link save} sends with each request. It equals the default of the option. */
export const maxBytes = 256 * 1024 * 1024

const oneDayMillis = 86_400_000

/** How many runs are saved concurrently. The replies of such a batch go into one command. */
const batchSize = 500

/** Stores the workflows. Their shard belongs to no runner, so they stay in the given states. */
export const save = Effect.fnUntraced(function* (workflows: ReadonlyArray<Stored>) {
  const cluster = yield* ClusterMachine
  const saveRun = ({ id, name }: Stored) => {
    const address = { shard: "stored:1", entityType: `Workflow/${name}`, entityId: id }
    const primaryKey = runKey(address.entityType, id)
    const body = JSON.stringify({ payload: { id }, headers: {} })
    const request = { ...address, id, tag: "run", primaryKey, deliverAtMillis: null, body, parent: null }
    return cluster.SaveRequest({ request, maxBytes, keepFinishedMillis: oneDayMillis })
  }
  for (let from = 0; from < workflows.length; from += batchSize) {
    const batch = workflows.slice(from, from + batchSize)
    yield* Effect.forEach(batch, saveRun, { concurrency: "unbounded", discard: true })
    const replies = batch.flatMap(({ id, state }) => {
      if (state === "running") return []
      const body = JSON.stringify({ _tag: "Success", value: results[state] })
      return { requestId: id, id, sequence: null, body, isSuspended: state === "suspended" }
    })
    yield* cluster.SaveReplies({ replies, runner: null })
  }
})
