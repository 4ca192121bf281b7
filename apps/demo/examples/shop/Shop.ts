/** The seats and orders of a ticket shop, in SQLite. Its commands schedule what has to happen next. */
import { Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"

export class SeatTaken extends Schema.TaggedError<SeatTaken>()("SeatTaken", {}) {}
export class NotHeld extends Schema.TaggedError<NotHeld>()("NotHeld", {}) {}

const hold = { seat: Schema.String, user: Schema.String }
const order = { orderId: Schema.Int }

const Seat = Schema.Struct({
  seat: Schema.String,
  status: Schema.Literals(["held", "paying", "sold"]),
  orderId: Schema.NullOr(Schema.Int)
})

export class Shop extends SqlMachine.Service<Shop>()("tickets/Shop", {
  schema: `
    CREATE TABLE seats (seat TEXT PRIMARY KEY, user TEXT NOT NULL, status TEXT NOT NULL) STRICT;
    CREATE TABLE orders (id INTEGER PRIMARY KEY, seat TEXT NOT NULL UNIQUE, user TEXT NOT NULL) STRICT`,
  jobs: { Pay: { payload: order }, Mail: { payload: order } },
  commands: {
    Hold: {
      payload: {
        ...hold,
        seconds: Schema.optionalKey(Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 600 })))
      },
      error: SeatTaken,
      apply: (sql, { seat, seconds = 600, user }, meta) => {
        if (sql.run`INSERT OR IGNORE INTO seats VALUES (${seat}, ${user}, 'held')` === 0)
          return { error: new SeatTaken() }
        meta.schedule("Release", { seat }, { after: `${seconds} seconds`, key: seat })
        return undefined
      }
    },
    Release: {
      payload: { seat: Schema.String },
      apply: (sql, { seat }) => {
        sql.run`DELETE FROM seats WHERE seat = ${seat} AND status = 'held'`
      }
    },
    Checkout: {
      payload: hold,
      success: Schema.Int,
      error: NotHeld,
      apply: (sql, { seat, user }, meta) => {
        // A customer who clicks twice gets the same order.
        const known = sql.get<{ id: number }>`SELECT id FROM orders WHERE seat = ${seat} AND user = ${user}`
        if (known !== undefined) return { success: known.id }
        if (sql.run`UPDATE seats SET status = 'paying' WHERE seat = ${seat} AND user = ${user}` === 0)
          return { error: new NotHeld() }
        const { id } = sql.get<{
          id: number
        }>`INSERT INTO orders (seat, user) VALUES (${seat}, ${user}) RETURNING id`!
        meta.cancel(seat)
        meta.schedule("Pay", { orderId: id })
        return { success: id }
      }
    },
    Settle: {
      payload: order,
      apply: (sql, { orderId }, meta) => {
        const changed = sql.run`
          UPDATE seats SET status = 'sold'
          WHERE status = 'paying' AND seat = (SELECT seat FROM orders WHERE id = ${orderId})`
        if (changed > 0) meta.schedule("Mail", { orderId })
      }
    }
  },
  queries: {
    Seats: {
      success: Schema.Array(Seat),
      read: (sql) =>
        sql.all<typeof Seat.Type>`
          SELECT seat, status, id AS orderId FROM seats LEFT JOIN orders USING (seat) ORDER BY seat`
    }
  }
}) {}
