import { SqlMachine } from "@effect-raft/sqlite"
import { Schema } from "effect"

export class IdReused extends Schema.TaggedError<IdReused>()("IdReused", {}) {}

const holdMillis = 15 * 60_000
const id = Schema.String
const Cents = Schema.BigInt.check(Schema.isBetweenBigInt({ minimum: 1n, maximum: 10n ** 15n }))
const Status = Schema.Literals(["declined", "held", "paid", "expired"])
const payment = { id, payer: id, payee: id, cents: Cents }

type Payment = Schema.Struct.Type<typeof payment>
type Row = Omit<Payment, "cents"> & {
  cents: number | bigint
  status: typeof Status.Type
  deadline: number | null
}

const find = (sql: SqlMachine.ReadSql, id: string) => sql.get<Row>`SELECT * FROM payments WHERE id = ${id}`

/** Takes the money from the payer, unless this is a duplicate, or is declined. A transfer has no deadline. */
const hold = (sql: SqlMachine.Sql, { cents, id, payee, payer }: Payment, deadline: number | null) => {
  const earlier = find(sql, id)
  if (earlier !== undefined) {
    const isSameKind = (earlier.deadline === null) === (deadline === null)
    const isSame = earlier.payer === payer && earlier.payee === payee && BigInt(earlier.cents) === cents
    return isSameKind && isSame ? { success: earlier.status } : { error: new IdReused() }
  }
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
      payload: { id, cents: Schema.Union([Cents, Schema.Literal(0n)]) },
      success: Schema.Boolean,
      apply: (sql, { cents, id }) => ({
        success: sql.run`INSERT INTO accounts VALUES (${id}, ${cents}) ON CONFLICT DO NOTHING` === 1
      })
    },
    Transfer: {
      payload: payment,
      success: Status,
      error: IdReused,
      apply: (sql, given) => {
        const result = hold(sql, given, null)
        return result.success === "held" ? { success: endHold(sql, given.id, "paid") } : result
      }
    },
    Hold: {
      payload: payment,
      success: Status,
      error: IdReused,
      apply: (sql, given, meta) => {
        const result = hold(sql, given, meta.timestampMillis + holdMillis)
        if (result.success === "held") meta.schedule("Expire", { id: given.id }, { after: holdMillis })
        return result
      }
    },
    Capture: {
      payload: { id },
      success: Schema.NullOr(Status),
      apply: (sql, { id }, { timestampMillis }) => {
        const row = find(sql, id)
        if (row?.status !== "held") return { success: row?.status ?? null }
        return { success: endHold(sql, id, timestampMillis < row.deadline! ? "paid" : "expired") }
      }
    },
    Expire: {
      payload: { id },
      apply: (sql, { id }) => {
        if (find(sql, id)?.status === "held") endHold(sql, id, "expired")
      }
    }
  },
  queries: {
    Balance: {
      payload: { id },
      success: Schema.BigInt,
      read: (sql, { id }) =>
        BigInt(sql.get<Pick<Row, "cents">>`SELECT cents FROM accounts WHERE id = ${id}`?.cents ?? 0)
    }
  }
}) {}
