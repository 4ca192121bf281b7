/**
 * The _outbox_ is a SQL machine whose jobs run in lanes, one for each tenant. `OutboxRuns.ts` simulates it.
 *
 * Clients send `Enqueue` and `Cancel`, and put the database over its quota and back with `Fill` and `Free`.
 * The table `jobs` has a row for each job, from which a run can tell what became of it.
 */
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../../src/SqlMachine.ts"

/** `Deliver` is retried, and `Charge` must start at most once. */
export const JobName = Schema.Literals(["Deliver", "Charge"])
export type JobName = typeof JobName.Type

/** `leaving` is the only tenant whose lanes the operator cancels, so no other job may vanish that way. */
export const Tenant = Schema.Literals(["single", "double", "rated", "leaving"])
export type Tenant = typeof Tenant.Type

/** What the handler of a job is told to do (see `makeApp` in `OutboxRuns.ts`). */
export const Behavior = Schema.Literals(["succeeds", "isSlow", "records", "asksToWait", "fails", "hangs"])

const key = Schema.String
const Job = Schema.Struct({ key, tenant: Tenant, priority: Schema.Int, behavior: Behavior })
export type Job = typeof Job.Type

const Row = Schema.Struct({
  key,
  tenant: Tenant,
  /** A job that succeeds stays "enqueued", because no command runs then. */
  status: Schema.Literals(["enqueued", "cancelled", "failed"])
})
export type Row = typeof Row.Type

/** The tables of a run fit into this quota, unless `Fill` has added as much again. */
export const quotaBytes = 256 * 1024

// A slow attempt takes 300 ms, so it is within the timeout.
const policy = { payload: Job.fields, timeout: "400 millis", onFailure: "GiveUp" } as const

export class Outbox extends SqlMachine.Service<Outbox>()("test/Outbox", {
  migrations: [
    `CREATE TABLE jobs (key TEXT PRIMARY KEY, tenant TEXT, status TEXT);
     CREATE TABLE receipts (key TEXT);
     CREATE TABLE ballast (bytes BLOB)`
  ],
  jobs: {
    Deliver: { ...policy, maxAttempts: 3, backoff: "50 millis" },
    Charge: { ...policy, maxAttempts: 1 }
  },
  commands: {
    Enqueue: {
      payload: { name: JobName, jobs: Schema.Array(Job) },
      apply: (sql, { jobs, name }, meta) => {
        for (const job of jobs) {
          sql.run`INSERT INTO jobs VALUES (${job.key}, ${job.tenant}, 'enqueued')`
          meta.schedule(name, job, { key: job.key })
        }
      }
    },
    Cancel: {
      payload: { key },
      apply: (sql, { key }, meta) => {
        sql.run`UPDATE jobs SET status = 'cancelled' WHERE key = ${key}`
        meta.cancel(key)
      }
    },
    GiveUp: {
      payload: { key },
      apply: (sql, { key }) => {
        sql.run`UPDATE jobs SET status = 'failed' WHERE key = ${key}`
      }
    },
    /** Handlers call this, so that a full quota refuses them. */
    Record: {
      payload: { key },
      apply: (sql, { key }) => {
        sql.run`INSERT INTO receipts VALUES (${key})`
      }
    },
    Fill: {
      apply: (sql) => {
        sql.run`INSERT INTO ballast SELECT zeroblob(${quotaBytes}) WHERE NOT EXISTS (SELECT 1 FROM ballast)`
      }
    },
    Free: {
      apply: (sql) => {
        sql.run`DELETE FROM ballast`
      }
    }
  },
  queries: {
    Jobs: { success: Schema.Array(Row), read: (sql) => sql.all<Row>`SELECT * FROM jobs` }
  }
}) {}
