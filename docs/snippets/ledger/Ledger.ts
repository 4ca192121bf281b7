/**
 * The ledger of the guide "Handle money". A transfer pays at once. A hold takes the money from the payer, and
 * pays it only if it is captured within 15 minutes. The caller gives each payment an id, so that repeating a
 * call never moves money twice.
 */
import { SqlMachine } from "@effect-raft/sqlite"
import { Schema } from "effect"

/** A different payment already has this id. */
export class IdReused extends Schema.TaggedError<IdReused>()("IdReused", {}) {}

const holdMillis = 15 * 60_000
const Cents = Schema.BigInt.check(Schema.isBetweenBigInt({ minimum: 1n, maximum: 10n ** 15n }))
const Status = Schema.Literals(["declined", "held", "paid", "expired"])
const Payment = { id: Schema.String, payer: Schema.String, payee: Schema.String, cents: Cents }
type Payment = Schema.Struct.Type<typeof Payment>

/** A row of `payments`. */
type Row = Omit<Payment, "cents"> & {
  /** A small `bigint` comes back from the database as a `number`. */
  cents: number | bigint
  status: typeof Status.Type
  /** When a hold expires, in milliseconds since the epoch. `null` for a transfer. */
  deadline: number | null
}

const find = (sql: SqlMachine.ReadSql, id: string) => sql.get<Row>`SELECT * FROM payments WHERE id = ${id}`

/**
 * Records a new payment, and takes the money from the payer unless the payment is declined. A duplicate
 * changes nothing, and gets the current status of the original.
 */
const beginHold = (sql: SqlMachine.Sql, { cents, id, payee, payer }: Payment, deadline: number | null) => {
  const earlier = find(sql, id)
  if (earlier !== undefined) {
    // Both are transfers, which have no deadline, or both are holds.
    const isSameKind = (earlier.deadline === null) === (deadline === null)
    const hasSameParties = earlier.payer === payer && earlier.payee === payee
    const isDuplicate = isSameKind && hasSameParties && BigInt(earlier.cents) === cents
    return isDuplicate ? { success: earlier.status } : { error: new IdReused() }
  }
  // This changes no row if the payer has too little money, or if either account is unknown.
  const changed = sql.run`
    UPDATE accounts SET cents = cents - ${cents}
    WHERE id = ${payer} AND cents >= ${cents} AND EXISTS (SELECT 1 FROM accounts WHERE id = ${payee})`
  const status: Row["status"] = changed === 0 ? "declined" : "held"
  sql.run`INSERT INTO payments VALUES (${id}, ${payer}, ${payee}, ${cents}, ${status}, ${deadline})`
  return { success: status }
}

/** Gives held money to the payee, or back to the payer. */
const endHold = (sql: SqlMachine.Sql, id: string, status: "paid" | "expired") => {
  const { cents, payee, payer } =
    sql.get<Row>`UPDATE payments SET status = ${status} WHERE id = ${id} RETURNING *`!
  sql.run`UPDATE accounts SET cents = cents + ${cents} WHERE id = ${status === "paid" ? payee : payer}`
  return status
}

export class Ledger extends SqlMachine.Service<Ledger>()("app/Ledger", {
  migrations: [
    `CREATE TABLE accounts (id TEXT PRIMARY KEY, cents INT NOT NULL) STRICT;
     CREATE TABLE payments (id TEXT PRIMARY KEY, payer TEXT NOT NULL, payee TEXT NOT NULL,
       cents INT NOT NULL, status TEXT NOT NULL, deadline INT) STRICT`
  ],
  commands: {
    // Returns whether the account is new.
    Open: {
      payload: { id: Schema.String, cents: Schema.Union([Cents, Schema.Literal(0n)]) },
      success: Schema.Boolean,
      apply: (sql, { cents, id }) => {
        const inserted = sql.run`INSERT INTO accounts VALUES (${id}, ${cents}) ON CONFLICT DO NOTHING`
        return { success: inserted === 1 }
      }
    },
    // Begins a hold, and pays it in the same command.
    Transfer: {
      payload: Payment,
      success: Status,
      error: IdReused,
      apply: (sql, payment) => {
        const result = beginHold(sql, payment, null)
        if (result.success !== "held") return result
        return { success: endHold(sql, payment.id, "paid") }
      }
    },
    Hold: {
      payload: Payment,
      success: Status,
      error: IdReused,
      apply: (sql, payment, meta) => {
        const result = beginHold(sql, payment, meta.timestampMillis + holdMillis)
        if (result.success === "held") meta.schedule("Expire", { id: payment.id }, { after: holdMillis })
        return result
      }
    },
    // Pays a hold, unless its deadline has passed. Returns the payment's status, or `null` for an unknown id.
    Capture: {
      payload: { id: Schema.String },
      success: Schema.NullOr(Status),
      apply: (sql, { id }, { timestampMillis }) => {
        const row = find(sql, id)
        if (row === undefined) return { success: null }
        if (row.status !== "held") return { success: row.status }
        const isInTime = timestampMillis < row.deadline!
        return { success: endHold(sql, id, isInTime ? "paid" : "expired") }
      }
    },
    // The timer that `Hold` sets. It does nothing if `Capture` has already ended the hold.
    Expire: {
      payload: { id: Schema.String },
      apply: (sql, { id }) => {
        if (find(sql, id)?.status === "held") endHold(sql, id, "expired")
      }
    }
  },
  queries: {
    Balance: {
      payload: { id: Schema.String },
      success: Schema.BigInt,
      read: (sql, { id }) => {
        const account = sql.get<{ cents: number | bigint }>`SELECT cents FROM accounts WHERE id = ${id}`
        return BigInt(account?.cents ?? 0)
      }
    }
  }
}) {}
