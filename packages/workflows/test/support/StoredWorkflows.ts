/** Workflows that are written straight into the state machine, as Effect's engine would store them. */
import * as Effect from "effect/Effect"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import { runKey } from "../../src/internal/machine/Message.ts"

export interface Stored {
  readonly name: string
  readonly id: string
  readonly state: "running" | "suspended" | "completed" | "failed"
}

const complete = (exit: object) => ({ _tag: "Complete", exit })

const results = {
  suspended: { _tag: "Suspended" },
  completed: complete({ _tag: "Success", value: "done" }),
  failed: complete({ _tag: "Failure", cause: [{ _tag: "Fail", error: "out of stock" }] })
}

export const maxBytes = 256 * 1024 * 1024

/** Their shard belongs to no runner, so they stay as they are. */
export const save = Effect.fnUntraced(function* (workflows: ReadonlyArray<Stored>) {
  const cluster = yield* ClusterMachine
  const saveRun = ({ id, name }: Stored) => {
    const address = { shard: "stored:1", entityType: `Workflow/${name}`, entityId: id }
    const primaryKey = runKey(address.entityType, id)
    const body = JSON.stringify({ payload: { id }, headers: {} })
    const request = { ...address, id, tag: "run", primaryKey, deliverAtMillis: null, body, parent: null }
    return cluster.SaveRequest({ request, maxBytes, keepFinishedMillis: 86_400_000 })
  }
  for (let from = 0; from < workflows.length; from += 500) {
    const some = workflows.slice(from, from + 500)
    yield* Effect.forEach(some, saveRun, { concurrency: "unbounded", discard: true })
    const replies = some.flatMap(({ id, state }) => {
      if (state === "running") return []
      const body = JSON.stringify({ _tag: "Success", value: results[state] })
      return { requestId: id, id, sequence: null, body, isSuspended: state === "suspended" }
    })
    yield* cluster.SaveReplies({ replies, runner: null })
  }
})
