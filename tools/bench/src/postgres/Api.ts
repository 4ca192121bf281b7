/**
 * The HTTP API of the backend that the PostgreSQL benchmark compares in two implementations: on our SQL state
 * machine (`RaftProcess.ts`) and on PostgreSQL (`PostgresProcess.ts`). Commands are `POST /bench/<Name>`, and
 * queries are `GET /bench/<Name>`.
 *
 * The short field names come from two standard benchmarks, whose tables are in `Tables.ts`:
 *
 * - pgbench: `aid`, `tid` and `bid` are the ids of an account, a teller and a branch. `abalance` is an
 *   account's balance, and `filler` pads its row.
 * - TPC-C: `w`, `d`, `c`, `i` and `o` are the ids of a warehouse, a district, a customer, an item and an
 *   order.
 */
import * as Schema from "effect/Schema"

const { Int } = Schema

export const Account = Schema.Struct({ aid: Int, bid: Int, abalance: Int, filler: Schema.String })
export type Account = typeof Account.Type

/** The id and the total price of a new order. */
export const Receipt = Schema.Struct({ o: Int, total: Int })
export type Receipt = typeof Receipt.Type

/**
 * The result of the consistency check. `writes` counts the transfers, orders and signups in the tables.
 * `balanced` is 1 if the sums of the tables agree, and otherwise 0.
 */
export const Audit = Schema.Struct({ writes: Int, balanced: Int })
export type Audit = typeof Audit.Type

/** A row of the live query `Notes`, which only our side has. `slot` numbers the notes of one owner. */
export const Note = Schema.Struct({ slot: Int, version: Int, body: Schema.String })
export type Note = typeof Note.Type

/**
 * The headers that make a command idempotent. It is applied only once for each user and key, and a retry gets
 * the reply of the first attempt.
 */
export type KeyHeaders = Readonly<Record<"user" | "idempotency-key", string>>

export const commands = {
  /**
   * pgbench's transaction: adds `delta` to an account, a teller and a branch. Returns the account's balance.
   */
  Transfer: { payload: Schema.Struct({ aid: Int, tid: Int, bid: Int, delta: Int }), success: Int },
  /** A reduced form of TPC-C's new-order transaction. */
  NewOrder: {
    payload: Schema.Struct({
      w: Int,
      d: Int,
      c: Int,
      lines: Schema.Array(Schema.Struct({ i: Int, quantity: Int }))
    }),
    success: Receipt
  },
  /** Inserts a row and schedules a background job in one transaction. Returns the row's id. */
  Signup: { payload: Schema.Struct({ email: Schema.String }), success: Int }
}

export const queries = {
  Account: { payload: { aid: Int }, success: Account },
  /** Returns 50 consecutive accounts, starting at the id `from`. */
  Accounts: { payload: { from: Int }, success: Schema.Array(Account) },
  Audit: { success: Audit }
}

/**
 * The numbers that a process reports at `GET /probe/<name>`. PostgreSQL's side has only the first two.
 *
 * - `jobsRun`: how many background jobs the process has run.
 * - `paused`: how many workflows have begun to wait or sleep, in the apps of `WorkflowRoutes.ts`.
 * - `term`: the node's Raft term.
 * - `isLeader`: 1 on the leader, and otherwise 0.
 * - `heapBytes`: the heap and the external memory in use after a garbage collection.
 * - `blockCpuMillis`: the longest block of the event loop since the previous reading, in CPU time.
 */
export type Probe = "jobsRun" | "paused" | "term" | "isLeader" | "heapBytes" | "blockCpuMillis"

/** How many jobs may run at a time in the three processes of one side together. */
export const concurrentJobs = 48
