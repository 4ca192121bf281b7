/** The HTTP API of both subjects: commands are `POST /bench/<Name>`, and queries `GET /bench/<Name>`. */
import * as Schema from "effect/Schema"

const { Int } = Schema

export const Account = Schema.Struct({ aid: Int, bid: Int, abalance: Int, filler: Schema.String })
export type Account = typeof Account.Type

export const Receipt = Schema.Struct({ o: Int, total: Int })
export type Receipt = typeof Receipt.Type

export const Audit = Schema.Struct({ writes: Int, balanced: Int })
export type Audit = typeof Audit.Type

export const Note = Schema.Struct({ slot: Int, version: Int, body: Schema.String })
export type Note = typeof Note.Type

/** A command with these is applied once for its user and its key, and a retry gets the first reply. */
export type KeyHeaders = Readonly<Record<"user" | "idempotency-key", string>>

export const commands = {
  Transfer: { payload: Schema.Struct({ aid: Int, tid: Int, bid: Int, delta: Int }), success: Int },
  NewOrder: {
    // TPC-C's names for warehouse, district, customer and item.
    payload: Schema.Struct({
      w: Int,
      d: Int,
      c: Int,
      lines: Schema.Array(Schema.Struct({ i: Int, quantity: Int }))
    }),
    success: Receipt
  },
  Signup: { payload: Schema.Struct({ email: Schema.String }), success: Int }
}

export const queries = {
  Account: { payload: { aid: Int }, success: Account },
  Accounts: { payload: { from: Int }, success: Schema.Array(Account) },
  Audit: { success: Audit }
}

/**
 * The figures that a process reports as a number at `GET /probe/<name>`. PostgreSQL's side has only the
 * first.
 */
export type Probe = "jobsRun" | "term" | "isLeader" | "heapBytes" | "blockCpuMillis"

/** How many jobs may run at a time in all three processes together. */
export const concurrentJobs = 48
