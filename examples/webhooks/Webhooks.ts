/** The deliveries of all tenants, and the history of their attempts. `Sender.ts` runs the job `Deliver`. */
import { SqlMachine } from "@effect-raft/sqlite"
import { Schema } from "effect"

/** With the default backoff, twenty attempts take about seven hours. */
export const maxAttempts = 20

/**
 * A delivery's history keeps only this many of its latest requests. A short `Retry-After` uses up no attempt,
 * so an endpoint could otherwise add thousands of rows.
 */
export const maxHistoryLength = 20

/** One `Cancel` ends at most this many deliveries, because all other commands wait while it runs. */
const maxCancelled = 500

/** A tenant's name becomes the key of its lane, whose length is limited. */
const Tenant = Schema.NonEmptyString.check(Schema.isMaxLength(100))

const HttpsUrl = Schema.String.check(
  Schema.makeFilter((text) => {
    const url = URL.parse(text)
    const isValid = url?.protocol === "https:" && url.username === "" && url.password === ""
    return isValid || "Expected an https:// URL without a user name or password"
  })
)

const Status = Schema.Literals(["pending", "delivered", "failed", "cancelled"])
const Attempt = Schema.Struct({ atMillis: Schema.Int, result: Schema.String })
const webhook = { tenant: Tenant, url: HttpsUrl, body: Schema.String }

export class Webhooks extends SqlMachine.Service<Webhooks>()("app/Webhooks", {
  migrations: [
    `CREATE TABLE deliveries (id TEXT PRIMARY KEY, tenant TEXT NOT NULL, status TEXT NOT NULL) STRICT;
    CREATE TABLE attempts (delivery TEXT NOT NULL, at_millis INT NOT NULL, result TEXT NOT NULL) STRICT;
    CREATE INDEX attempts_of_delivery ON attempts (delivery)`,
    "CREATE INDEX pending_deliveries ON deliveries (tenant) WHERE status = 'pending'"
  ],
  jobs: { Deliver: { payload: { id: Schema.String, ...webhook }, maxAttempts } },
  commands: {
    // Returns the delivery's id. Each attempt sends that id, so that the receiver can ignore duplicates.
    Send: {
      payload: webhook,
      success: Schema.String,
      apply: (sql, { body, tenant, url }, meta) => {
        const id = crypto.randomUUID()
        sql.run`INSERT INTO deliveries (id, tenant, status) VALUES (${id}, ${tenant}, 'pending')`
        // No command runs when an operator cancels a job or its lane, so the row would stay pending forever.
        // Operators call `Cancel` instead.
        meta.schedule("Deliver", { id, tenant, url, body }, { key: `deliver/${id}`, cancellable: false })
        return { success: id }
      }
    },
    Record: {
      payload: { id: Schema.String, status: Status, result: Schema.String },
      // If a full quota refused this command, the job would send its webhook again.
      freesSpace: true,
      apply: (sql, { id, result, status }, meta) => {
        // A job can run again after its delivery has ended, and must not change the outcome then.
        const changed = sql.run`UPDATE deliveries SET status = ${status} WHERE id = ${id} AND status = 'pending'`
        if (changed === 0) return
        sql.run`INSERT INTO attempts (delivery, at_millis, result) VALUES (${id}, ${meta.timestampMillis}, ${result})`
        sql.run`DELETE FROM attempts WHERE delivery = ${id} AND rowid NOT IN
          (SELECT rowid FROM attempts WHERE delivery = ${id} ORDER BY rowid DESC LIMIT ${maxHistoryLength})`
        if (status !== "pending") meta.schedule("Forget", { id }, { after: "30 days" })
      }
    },
    // Cancels a tenant's pending deliveries with their jobs, and returns their number.
    Cancel: {
      payload: { tenant: Tenant },
      success: Schema.Int,
      freesSpace: true,
      apply: (sql, { tenant }, meta) => {
        const pending = sql.all<{ id: string }>`
          SELECT id FROM deliveries WHERE tenant = ${tenant} AND status = 'pending' LIMIT ${maxCancelled}`
        for (const { id } of pending) {
          sql.run`UPDATE deliveries SET status = 'cancelled' WHERE id = ${id}`
          meta.cancel(`deliver/${id}`)
          meta.schedule("Forget", { id }, { after: "30 days" })
        }
        return { success: pending.length }
      }
    },
    Forget: {
      payload: { id: Schema.String },
      freesSpace: true,
      apply: (sql, { id }) => {
        sql.run`DELETE FROM attempts WHERE delivery = ${id}`
        sql.run`DELETE FROM deliveries WHERE id = ${id}`
      }
    }
  },
  queries: {
    // Returns `null` unless this tenant has such a delivery.
    History: {
      payload: { tenant: Tenant, id: Schema.String },
      success: Schema.NullOr(Schema.Struct({ status: Status, attempts: Schema.Array(Attempt) })),
      read: (sql, { id, tenant }) => {
        const delivery = sql.get<{ status: typeof Status.Type }>`
          SELECT status FROM deliveries WHERE id = ${id} AND tenant = ${tenant}`
        if (delivery === undefined) return null
        const attempts = sql.all<typeof Attempt.Type>`
          SELECT at_millis AS atMillis, result FROM attempts WHERE delivery = ${id} ORDER BY rowid`
        return { status: delivery.status, attempts }
      }
    }
  }
}) {}
