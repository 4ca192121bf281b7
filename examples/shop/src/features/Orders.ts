/**
 * A checkout starts the job `Pay`. That settles the order, or cancels it and frees its seat if the card is
 * declined.
 *
 * If the provider never answers, the job fails, but the customer may have been charged. So `Pay` has no
 * `onFailure`: the order keeps its seat and its payment key until an operator retries the job.
 */
import * as Contract from "@effect-raft/core/Contract"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"
import { NotHeld, type Order, orders } from "../contract.ts"
import { isGuest, serverOnly } from "./Sessions.ts"

const payload = { orderId: Schema.Int }

/** Not in the page's contract, so the web cannot call these. `Jobs.ts` implements the jobs. */
const internal = {
  jobs: { Pay: { payload: { ...payload, paymentKey: Schema.String } }, Mail: { payload } },
  commands: { Settle: { payload }, Cancel: { payload } },
  queries: { IsPaying: { payload, success: Schema.Boolean } }
}

/**
 * Records the result of an order's payment, and returns the order's seat. Returns `undefined` if a result is
 * already recorded, which is possible because a job can run twice.
 */
const endPayment = (sql: SqlMachine.Sql, orderId: number, status: "paid" | "failed") =>
  sql.get<{ seat: string }>`
    UPDATE orders SET status = ${status} WHERE id = ${orderId} AND status = 'paying' RETURNING seat`

export const Orders = SqlMachine.implement(Contract.merge(orders, internal), {
  Checkout: {
    allow: isGuest,
    apply: (sql, { seat }, meta) => {
      const guest = meta.caller.id
      const changed = sql.run`
        UPDATE seats SET status = 'paying' WHERE seat = ${seat} AND guest = ${guest} AND status = 'held'`
      if (changed === 0) return { error: new NotHeld() }
      // The idempotency key for the payment provider. It can't be the order's id, because a restored cluster,
      // or another one, uses the same ids again. And a guest who could choose it might send the key of an
      // order that is already paid.
      const paymentKey = crypto.randomUUID()
      const { id } = sql.get<{ id: number }>`
        INSERT INTO orders (seat, guest, status, payment_key)
        VALUES (${seat}, ${guest}, 'paying', ${paymentKey}) RETURNING id`!
      // Cancel the timer that `Hold` has set in `Seats.ts`.
      meta.cancel(`hold ${seat}`)
      meta.schedule("Pay", { orderId: id, paymentKey })
      meta.log("order placed", { annotations: { orderId: id, seat } })
      return { success: id }
    }
  },
  Settle: {
    allow: serverOnly,
    // The customer has been charged, so record that even if the database is over its quota.
    freesSpace: true,
    apply: (sql, { orderId }, meta) => {
      const order = endPayment(sql, orderId, "paid")
      if (order === undefined) return
      sql.run`UPDATE seats SET status = 'sold' WHERE seat = ${order.seat}`
      meta.schedule("Mail", { orderId })
      meta.log("order paid", { annotations: { orderId } })
    }
  },
  Cancel: {
    allow: serverOnly,
    freesSpace: true,
    apply: (sql, { orderId }, meta) => {
      const order = endPayment(sql, orderId, "failed")
      if (order === undefined) return
      sql.run`DELETE FROM seats WHERE seat = ${order.seat}`
      meta.log("order cancelled", { annotations: { orderId } })
    }
  },
  IsPaying: {
    allow: serverOnly,
    read: (sql, { orderId }) =>
      sql.get`SELECT 1 FROM orders WHERE id = ${orderId} AND status = 'paying'` !== undefined
  },
  Orders: {
    allow: isGuest,
    read: (sql, _, { caller }) => sql.all<typeof Order.Type>`
      SELECT id AS orderId, seat, status FROM orders WHERE guest = ${caller.id} ORDER BY id`
  }
})
