/**
 * A small application that combines a SQL machine, two in-memory state machines, timers and a job. It runs in
 * the simulator (`ShopRuns.ts`) and on real nodes (`tests/faults/sql-shop.e2e.test.ts`).
 *
 * A customer holds a seat in `Shop`, and a timer releases it unless the customer checks out first. A checkout
 * creates an order and a job, which charges the order in `Ledger` and then marks it as paid. `Visitors` is
 * unrelated to the sales, and only adds timers in an in-memory state machine.
 *
 * Each state machine is built so that a wrong run of a timer or job leaves evidence in its state.
 */
import { StateMachine } from "@effect-raft/core"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

const seatField = { seat: Schema.Int }
const orderField = { order: Schema.Int }

/** The seats that are held and the orders. The table `wrongReleases` must stay empty. */
export class Shop extends SqlMachine.Service<Shop>()("test/Shop", {
  migrations: [
    `
    CREATE TABLE holds (seat INTEGER PRIMARY KEY, until INTEGER NOT NULL);
    CREATE TABLE orders (id INTEGER PRIMARY KEY, isPaid INTEGER NOT NULL DEFAULT 0);
    CREATE TABLE wrongReleases (seat INTEGER)`
  ],
  jobs: { Pay: { payload: orderField } },
  commands: {
    /** Holds a seat for `millis`. The seat is the timer's key, so holding it again replaces the timer. */
    Hold: {
      payload: { ...seatField, millis: Schema.Int },
      apply: (sql, { millis, seat }, meta) => {
        sql.run`INSERT OR REPLACE INTO holds VALUES (${seat}, ${meta.timestampMillis + millis})`
        meta.schedule("Release", { seat }, { after: millis, key: `${seat}` })
      }
    },
    /**
     * Run by the timer of a hold. If it finds no expired hold, the timer has fired early, twice, or after it
     * was replaced or cancelled, and the seat is recorded in `wrongReleases`.
     */
    Release: {
      payload: seatField,
      apply: (sql, { seat }, { timestampMillis }) => {
        const hold = sql.get`DELETE FROM holds WHERE seat = ${seat} AND until <= ${timestampMillis} RETURNING 1`
        if (hold === undefined) sql.run`INSERT INTO wrongReleases VALUES (${seat})`
      }
    },
    /**
     * Turns a hold into an order, cancels the hold's timer, and schedules the payment. Returns the order's
     * id.
     */
    Checkout: {
      payload: seatField,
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
      payload: orderField,
      apply: (sql, { order }) => {
        sql.run`UPDATE orders SET isPaid = 1 WHERE id = ${order}`
      }
    }
  }
}) {}

/**
 * Stands in for a payment provider, which ignores a charge whose idempotency key it already knows. The key is
 * the id of the job. So an order is charged twice only if it gets two jobs, or if its job changes its id.
 */
export class Ledger extends StateMachine.Service<Ledger>()("test/Ledger", {
  state: Schema.Array(Schema.Struct({ ...orderField, key: Schema.String })),
  initial: [],
  commands: {
    Charge: {
      payload: { ...orderField, key: Schema.String },
      apply: (charges, charge) => ({
        state: charges.some(({ key }) => key === charge.key)
          ? charges
          : [...charges, { order: charge.order, key: charge.key }]
      })
    }
  }
}) {}

/**
 * Counts the visitors who have not left yet. Each `Enter` schedules one `Leave`, so the count returns to 0 if
 * each timer fires exactly once.
 */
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

/** The handler of the job `Pay`, which each node needs. It may run more than once for an order. */
export const app: Layer.Layer<never, never, StateMachine.Services<typeof machines>> = Layer.orDie(
  Shop.layerJobs({
    Pay: Effect.fnUntraced(function* ({ order }, { id }) {
      yield* (yield* Ledger).Charge({ order, key: id })
      yield* (yield* Shop).Settle({ order })
    })
  })
)

/**
 * Sells a seat, and returns the order's id. Besides the job that pays the order, it leaves a short timer in
 * `Visitors` and one in `Shop`.
 */
export const sell = Effect.fnUntraced(function* (seat: number) {
  const shop = yield* Shop
  yield* (yield* Visitors).Enter({ millis: 300 })
  // Nobody checks this seat out, so its timer fires.
  yield* shop.Hold({ seat: -seat, millis: 300 })
  // This hold lasts an hour, so it can't expire before the checkout.
  yield* shop.Hold({ seat, millis: 3_600_000 })
  return yield* shop.Checkout({ seat })
})
