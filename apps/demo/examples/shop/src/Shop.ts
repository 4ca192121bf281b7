/** The seats and orders of a ticket shop, in SQLite. Its commands schedule what has to happen next. */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"

export class SeatTaken extends Schema.TaggedError<SeatTaken>()("SeatTaken", {}) {}
export class NotHeld extends Schema.TaggedError<NotHeld>()("NotHeld", {}) {}

const Name = Schema.NonEmptyString.check(Schema.isMaxLength(40))
const hold = { seat: Name, user: Name }
const order = { orderId: Schema.Int }

/** A seat that is not free. */
const Seat = Schema.Struct({
  seat: Schema.String,
  status: Schema.Literals(["held", "paying", "sold"]),
  orderId: Schema.NullOr(Schema.Int),
  isMine: Schema.Boolean
})

export const contract = {
  commands: {
    Hold: {
      payload: {
        ...hold,
        seconds: Schema.optionalKey(Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 600 })))
      },
      error: SeatTaken
    },
    Checkout: { payload: hold, success: Schema.Int, error: NotHeld }
  },
  queries: { Seats: { payload: { user: Schema.optionalKey(Name) }, success: Schema.Array(Seat) } }
}

interface Order {
  readonly id: number
}

export class Shop extends SqlMachine.Service<Shop>()("tickets/Shop", {
  migrations: [
    `
    CREATE TABLE seats (seat TEXT PRIMARY KEY, user TEXT NOT NULL, status TEXT NOT NULL) STRICT;
    CREATE TABLE orders (id INTEGER PRIMARY KEY, seat TEXT NOT NULL UNIQUE, user TEXT NOT NULL) STRICT`
  ],
  jobs: { Pay: { payload: order }, Mail: { payload: order } },
  commands: {
    Hold: {
      ...contract.commands.Hold,
      allow: () => true,
      apply: (sql, { seat, seconds = 600, user }, meta) => {
        const holder = sql.get<{ user: string }>`SELECT user FROM seats WHERE seat = ${seat}`
        // A retry after a lost reply succeeds too.
        if (holder !== undefined) return holder.user === user ? undefined : { error: new SeatTaken() }
        sql.run`INSERT INTO seats (seat, user, status) VALUES (${seat}, ${user}, 'held')`
        // A timer. It is in the log, so it survives the loss of this node.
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
      allow: () => true,
      apply: (sql, { seat, user }, meta) => {
        // A customer who clicks twice gets the same order.
        const known = sql.get<Order>`SELECT id FROM orders WHERE seat = ${seat} AND user = ${user}`
        if (known !== undefined) return { success: known.id }
        if (sql.run`UPDATE seats SET status = 'paying' WHERE seat = ${seat} AND user = ${user}` === 0)
          return { error: new NotHeld() }
        const { id } = sql.get<Order>`INSERT INTO orders (seat, user) VALUES (${seat}, ${user}) RETURNING id`!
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
      payload: { user: Schema.optionalKey(Name) },
      success: Schema.Array(Seat),
      allow: () => true,
      read: (sql, { user }) => {
        const rows = sql.all<Omit<typeof Seat.Type, "isMine"> & { holder: string }>`
          SELECT seat, status, id AS orderId, seats.user AS holder
          FROM seats LEFT JOIN orders USING (seat) ORDER BY seat`
        return rows.map(({ holder, ...seat }) => ({ ...seat, isMine: holder === user }))
      }
    }
  }
}) {}
