/**
 * An application for tests: seats in SQLite, two machines in memory, and timers and jobs that connect them.
 */
import { StateMachine } from "@effect-raft/core"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

const seat = { seat: Schema.Int }
const order = { order: Schema.Int }

export class Shop extends SqlMachine.Service<Shop>()("test/Shop", {
  migrations: [
    `
    CREATE TABLE holds (seat INTEGER PRIMARY KEY, until INTEGER NOT NULL);
    CREATE TABLE orders (id INTEGER PRIMARY KEY, isPaid INTEGER NOT NULL DEFAULT 0);
    CREATE TABLE wrongReleases (seat INTEGER)`
  ],
  jobs: { Pay: { payload: order } },
  commands: {
    /** Holding a seat again replaces its timer. */
    Hold: {
      payload: { ...seat, millis: Schema.Int },
      apply: (sql, { millis, seat }, meta) => {
        sql.run`INSERT OR REPLACE INTO holds VALUES (${seat}, ${meta.timestampMillis + millis})`
        meta.schedule("Release", { seat }, { after: millis, key: `${seat}` })
      }
    },
    Release: {
      payload: seat,
      apply: (sql, { seat }, { timestampMillis }) => {
        const hold = sql.get`DELETE FROM holds WHERE seat = ${seat} AND until <= ${timestampMillis} RETURNING 1`
        if (hold === undefined) sql.run`INSERT INTO wrongReleases VALUES (${seat})`
      }
    },
    Checkout: {
      payload: seat,
      success: Schema.Int,
      error: Schema.Literal("not held"),
      apply: (sql, { seat }, meta) => {
        if (sql.get`DELETE FROM holds WHERE seat = ${seat} RETURNING 1` === undefined)
          return { error: "not held" as const }
        const { id } = sql.get<{ id: number }>`INSERT INTO orders DEFAULT VALUES RETURNING id`!
        meta.cancel(`${seat}`)
        meta.schedule("Pay", { order: id })
        return { success: id }
      }
    },
    Settle: {
      payload: order,
      apply: (sql, { order }) => {
        sql.run`UPDATE orders SET isPaid = 1 WHERE id = ${order}`
      }
    }
  }
}) {}

/** The idempotency keys with which each order was charged. */
export class Ledger extends StateMachine.Service<Ledger>()("test/Ledger", {
  state: Schema.Array(Schema.Struct({ ...order, key: Schema.String })),
  initial: [],
  commands: {
    Charge: {
      payload: { ...order, key: Schema.String },
      apply: (charges, charge) => ({
        state: charges.some(({ key }) => key === charge.key)
          ? charges
          : [...charges, { order: charge.order, key: charge.key }]
      })
    }
  }
}) {}

/** The visitors who have not left yet. */
export class Visitors extends StateMachine.Service<Visitors>()("test/Visitors", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Enter: {
      payload: { millis: Schema.Int },
      success: Schema.Int,
      apply: (count, { millis }, meta) => {
        meta.schedule("Leave", {}, { after: millis })
        return { state: count + 1, success: count }
      }
    },
    Leave: { apply: (count) => ({ state: count - 1 }) }
  }
}) {}

export const machines = [Shop, Ledger, Visitors] as const

export const app: Layer.Layer<never, never, StateMachine.Services<typeof machines>> = Layer.orDie(
  Shop.layerJobs({
    Pay: Effect.fnUntraced(function* ({ order }, { id }) {
      yield* (yield* Ledger).Charge({ order, key: id })
      yield* (yield* Shop).Settle({ order })
    })
  })
)

/** Sells a seat and returns the order. It leaves a job, and a timer in each kind of machine. */
export const sell = Effect.fnUntraced(function* (seat: number) {
  const shop = yield* Shop
  yield* (yield* Visitors).Enter({ millis: 300 })
  yield* shop.Hold({ seat: -seat, millis: 300 })
  yield* shop.Hold({ seat, millis: 3_600_000 })
  return yield* shop.Checkout({ seat })
})
