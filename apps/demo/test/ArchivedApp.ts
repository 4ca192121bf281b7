/** An application with a database and a machine in memory. This file is also its `--module`. */
import * as Archive from "@effect-raft/archive/Archive"
import * as ObjectStore from "@effect-raft/archive/ObjectStore"
import { RaftTransport, StateMachine } from "@effect-raft/core"
import { SqlMachine } from "@effect-raft/sqlite"
import { FileStorage } from "@effect-raft/storage-file"
import { Effect, Layer, Schedule, Schema } from "effect"
import * as Patient from "../../../tools/vitest/Patient.ts"

export const modulePath = import.meta.filename

export class Orders extends SqlMachine.Service<Orders>()("Orders", {
  migrations: ["CREATE TABLE orders (id INTEGER PRIMARY KEY)"],
  commands: {
    Place: {
      apply: (sql) => {
        sql.run`INSERT INTO orders VALUES (NULL), (NULL)`
      }
    },
    Clear: {
      apply: (sql) => {
        sql.run`DELETE FROM orders`
      }
    }
  },
  queries: { Count: { success: Schema.Int, read: (sql) => sql.all`SELECT id FROM orders`.length } }
}) {}

export class Visits extends StateMachine.Service<Visits>()("Visits", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Visit: {
      payload: { throws: Schema.Boolean },
      success: Schema.Struct({ total: Schema.Int, index: Schema.Int }),
      apply: (total, { throws }, { index }) => {
        if (throws) throw new Error("a replay must take this for a failed command")
        return { state: total + 1, success: { total: total + 1, index } }
      }
    }
  }
}) {}

export const layer = (directory: string) =>
  StateMachine.layer([Orders, Visits], {
    nodeId: "n1",
    members: { n1: "127.0.0.1:1" },
    config: Patient.soleConfig
  }).pipe(Layer.provide([RaftTransport.layerMemory, FileStorage.layer({ directory })]))

/** Archives two orders and a visit, the deletion of the orders, and another visit. Returns the archive's URL. */
export const fill = (root: string) => {
  const url = `file:${root}/archive`
  return Effect.gen(function* () {
    const [orders, visits, store] = [yield* Orders, yield* Visits, yield* ObjectStore.open(url)]
    const awaitArchived = (index: number) =>
      Effect.repeat(Archive.list(store), {
        until: ([history]) => (history?.ranges.at(-1)?.lastIndex ?? 0) >= index,
        schedule: Schedule.spaced(20)
      })
    yield* awaitArchived(1)
    yield* orders.Place()
    yield* Effect.flip(visits.Visit({ throws: true }))
    yield* visits.Visit({ throws: false })
    yield* orders.Clear()
    yield* awaitArchived((yield* visits.Visit({ throws: false })).index)
    return url
  }).pipe(
    Effect.scoped,
    Effect.provide(Layer.provideMerge(Archive.layer({ url }), layer(`${root}/archived`))),
    Effect.orDie
  )
}
