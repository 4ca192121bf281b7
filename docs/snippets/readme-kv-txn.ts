import { Effect, Schema } from "effect"
import { Kv } from "@effect-raft/kv/Kv"
import * as KvSchema from "@effect-raft/kv/KvSchema"
import * as Txn from "@effect-raft/kv/Txn"

/** Moves a task from `open/` to `done/`. Returns false if it is missing, or changes after we have read it. */
export const finish = (id: string) =>
  Effect.gen(function* () {
    const kv = yield* Kv
    const open = yield* kv.range(`open/${id}`)
    const [task] = open.entries
    if (task === undefined) return false
    const { succeeded } = yield* kv.txn({
      if: [Txn.hasRevision(task.key, task.revision)],
      then: [Txn.delete(task.key), Txn.put(`done/${id}`, task.value)]
    })
    return succeeded
  })

/** Typed keys and values, stored as JSON. */
export const users = KvSchema.make({
  prefix: "users/",
  key: Schema.String,
  value: Schema.Struct({ name: Schema.String, since: Schema.Date })
})
