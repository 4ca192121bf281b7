import { SqlMachine } from "@effect-raft/sqlite"
import { Schema } from "effect"

export const Payment = Schema.Struct({ customer: Schema.String, cents: Schema.Natural })

export class Billing extends SqlMachine.Service<Billing>()("app/Billing", {
  migrations: [
    `CREATE TABLE balances (customer TEXT PRIMARY KEY, cents INTEGER NOT NULL) STRICT;
     CREATE TABLE webhook_events (id TEXT PRIMARY KEY) STRICT`
  ],
  commands: {
    // This command has no `allow`, so a web user cannot call it.
    RecordPayment: {
      payload: { eventId: Schema.String, ...Payment.fields },
      apply: (sql, { cents, customer, eventId }) => {
        const insertedRows = sql.run`INSERT INTO webhook_events (id) VALUES (${eventId}) ON CONFLICT DO NOTHING`
        if (insertedRows === 0) return
        sql.run`INSERT INTO balances (customer, cents) VALUES (${customer}, ${cents})
          ON CONFLICT DO UPDATE SET cents = cents + excluded.cents`
      }
    }
  },
  queries: {
    Balance: {
      payload: { customer: Schema.String },
      success: Schema.Int,
      allow: (_, { customer }, { id, kind }) => kind === "web" && id === customer,
      read: (sql, { customer }) =>
        sql.get<{ cents: number }>`SELECT cents FROM balances WHERE customer = ${customer}`?.cents ?? 0
    }
  }
}) {}
