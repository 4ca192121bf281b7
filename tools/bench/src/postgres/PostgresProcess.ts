/**
 * The application server of PostgreSQL's side. `Stack.ts` starts three of them, as `node PROGRAM PORT URL`,
 * where URL is that of the primary. It serves the same API as `RaftProcess.ts`, with nearly the same SQL.
 * `Tables.ts` explains the tables and their short column names.
 *
 * For a fair comparison, it has a connection pool and prepared statements, and runs its background jobs with
 * graphile-worker. The database code uses plain promises, so that this side pays for Effect only in its HTTP
 * server.
 */
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import type { Headers } from "effect/http/Headers"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as GraphileWorker from "graphile-worker"
import * as NodeHttp from "node:http"
import { DatabaseError, Pool, type PoolClient } from "pg"
import * as Api from "./Api.ts"
import * as Tables from "./Tables.ts"

type Transfer = typeof Api.commands.Transfer.payload.Type
type NewOrder = typeof Api.commands.NewOrder.payload.Type

const port = Number(process.argv[2])
const pool = new Pool({ connectionString: process.argv[3], max: 10, idleTimeoutMillis: 0 })

/**
 * The prepared statements, by the text parts of their template literals. JavaScript passes the same array
 * each time that a literal is evaluated, so each statement in this file gets one name.
 */
const statements = new Map<TemplateStringsArray, { readonly name: string; readonly text: string }>()

const toStatement = (parts: TemplateStringsArray) => {
  const known = statements.get(parts)
  if (known !== undefined) return known
  // Join the parts with PostgreSQL's placeholders: $1, $2 and so on.
  const text = parts.reduce((joined, part, position) => `${joined}$${position}${part}`)
  const statement = { name: `s${statements.size}`, text }
  statements.set(parts, statement)
  return statement
}

/**
 * Makes a template tag that runs its statement on `client`, and returns the rows. `pg` prepares a named
 * statement once for each connection. The result's type promises a first row, because each statement whose
 * result this file uses returns at least one.
 */
const makeSql =
  (client: Pool | PoolClient) =>
  async <Row>(parts: TemplateStringsArray, ...values: Array<unknown>) => {
    const { name, text } = toStatement(parts)
    const { rows } = await client.query({ name, text, values })
    return rows as [Row, ...Array<Row>]
  }

/** Runs a statement on any connection of the pool, as a transaction of its own. */
const poolSql = makeSql(pool)

type Sql = ReturnType<typeof makeSql>

const inTransaction = async <A>(work: (sql: Sql) => Promise<A>): Promise<A> => {
  const client = await pool.connect()
  try {
    await client.query("BEGIN")
    const result = await work(makeSql(client))
    await client.query("COMMIT")
    return result
  } catch (error) {
    await client.query("ROLLBACK")
    throw error
  } finally {
    client.release()
  }
}

/** The transaction of pgbench. Returns the account's new balance. */
const writeTransfer = async (sql: Sql, { aid, bid, delta, tid }: Transfer) => {
  await sql`UPDATE accounts SET abalance = abalance + ${delta} WHERE aid = ${aid}`
  const [{ abalance }] = await sql<{ abalance: number }>`SELECT abalance FROM accounts WHERE aid = ${aid}`
  await sql`UPDATE tellers SET tbalance = tbalance + ${delta} WHERE tid = ${tid}`
  await sql`UPDATE branches SET bbalance = bbalance + ${delta} WHERE bid = ${bid}`
  await sql`INSERT INTO history VALUES (${tid}, ${bid}, ${aid}, ${delta}, CURRENT_TIMESTAMP)`
  return abalance
}

/** PostgreSQL's error code for a duplicate key. */
const uniqueViolation = "23505"

/**
 * Runs a transfer. If it has an idempotency key, the same transaction stores the key with the reply, which
 * costs one more statement. In a retry, that insert violates the primary key, so the repeated transfer is
 * rolled back, and the stored reply is returned.
 */
const transfer = async (payload: Transfer, { "idempotency-key": key, user }: Headers) => {
  try {
    return await inTransaction(async (sql) => {
      const reply = await writeTransfer(sql, payload)
      if (key !== undefined)
        await sql`INSERT INTO idempotency_keys VALUES (${user}, ${key}, ${reply}, CURRENT_TIMESTAMP)`
      return reply
    })
  } catch (error) {
    if (!(error instanceof DatabaseError) || error.code !== uniqueViolation) throw error
    const [{ reply }] = await poolSql<{ reply: number }>`
      SELECT reply FROM idempotency_keys WHERE owner = ${user} AND key = ${key}`
    return reply
  }
}

/** A simplified New-Order transaction of TPC-C. Returns the order's number (`o`) and its total price. */
const newOrder = ({ c, d, lines, w }: NewOrder) =>
  inTransaction(async (sql) => {
    const [{ tax }] = await sql<{ tax: number }>`SELECT tax FROM warehouses WHERE w = ${w}`
    const [{ discount }] = await sql<{ discount: number }>`
      SELECT discount, name FROM customers WHERE c = ${c}`
    const [{ o }] = await sql<{ o: number }>`
      UPDATE districts SET next_order = next_order + 1 WHERE d = ${d} RETURNING next_order AS o`
    await sql`INSERT INTO orders VALUES (${d}, ${o}, ${c}, CURRENT_TIMESTAMP)`
    await sql`INSERT INTO new_orders VALUES (${d}, ${o})`
    let total = tax - discount
    for (const { i, quantity } of lines) {
      const [{ price }] = await sql<{ price: number }>`SELECT price, name FROM items WHERE i = ${i}`
      const [stock] = await sql<{ quantity: number; info: string }>`
        SELECT quantity, info FROM stock WHERE w = ${w} AND i = ${i} FOR UPDATE`
      const left = Tables.takeFromStock(stock.quantity, quantity)
      await sql`UPDATE stock SET quantity = ${left}, sold = sold + ${quantity} WHERE w = ${w} AND i = ${i}`
      await sql`INSERT INTO lines VALUES (${d}, ${o}, ${i}, ${quantity}, ${price * quantity}, ${stock.info})`
      total += price * quantity
    }
    return { o, total }
  })

// The same two transactions as calls of the stored functions in `Tables.ts`, with one round trip each.

const storedTransfer = async ({ aid, bid, delta, tid }: Transfer) => {
  const [row] = await poolSql<{ transfer: number }>`SELECT transfer(${aid}, ${tid}, ${bid}, ${delta})`
  return row.transfer
}

const storedNewOrder = async ({ c, d, lines, w }: NewOrder) => {
  const items = lines.map(({ i }) => i)
  const quantities = lines.map(({ quantity }) => quantity)
  const rows = await poolSql<Api.Receipt>`SELECT * FROM new_order(${w}, ${d}, ${c}, ${items}, ${quantities})`
  return rows[0]
}

/** Inserts a signup and schedules its job. A single statement does both, atomically and in one round trip. */
const signUp = async ({ email }: { readonly email: string }) => {
  const [{ id }] = await poolSql<{ id: number }>`
    WITH added AS (INSERT INTO signups (email) VALUES (${email}) RETURNING id)
    SELECT id, (graphile_worker.add_job('welcome', ${JSON.stringify({ email })}::json)).id AS job FROM added`
  return id
}

const readAccount = async ({ aid }: { readonly aid: number }) =>
  (await poolSql<Api.Account>`SELECT * FROM accounts WHERE aid = ${aid}`)[0]

const readAccounts = ({ from }: { readonly from: number }) =>
  poolSql<Api.Account>`SELECT * FROM accounts WHERE aid >= ${from} ORDER BY aid LIMIT 50`

const readAudit = async () => (await pool.query<Api.Audit>(Tables.auditQuery)).rows[0]!

const api = HttpApi.make("bench").add(
  HttpApiGroup.make("bench").add(
    HttpApiEndpoint.post("Transfer", "/bench/Transfer", Api.commands.Transfer),
    HttpApiEndpoint.post("NewOrder", "/bench/NewOrder", Api.commands.NewOrder),
    HttpApiEndpoint.post("StoredTransfer", "/stored/Transfer", Api.commands.Transfer),
    HttpApiEndpoint.post("StoredNewOrder", "/stored/NewOrder", Api.commands.NewOrder),
    HttpApiEndpoint.post("Signup", "/bench/Signup", Api.commands.Signup),
    HttpApiEndpoint.get("Account", "/bench/Account", Api.queries.Account),
    HttpApiEndpoint.get("Accounts", "/bench/Accounts", Api.queries.Accounts),
    HttpApiEndpoint.get("Audit", "/bench/Audit", Api.queries.Audit),
    HttpApiEndpoint.get("jobsRun", "/probe/jobsRun", { success: Schema.Int })
  )
)

/** How many jobs this process has run. The benchmark reads it to wait for the jobs of a round. */
let jobsRun = 0

const Handlers = HttpApiBuilder.group(api, "bench", (group) =>
  group
    .handle("Transfer", ({ payload, request }) => Effect.promise(() => transfer(payload, request.headers)))
    .handle("NewOrder", ({ payload }) => Effect.promise(() => newOrder(payload)))
    .handle("StoredTransfer", ({ payload }) => Effect.promise(() => storedTransfer(payload)))
    .handle("StoredNewOrder", ({ payload }) => Effect.promise(() => storedNewOrder(payload)))
    .handle("Signup", ({ payload }) => Effect.promise(() => signUp(payload)))
    .handle("Account", ({ payload }) => Effect.promise(() => readAccount(payload)))
    .handle("Accounts", ({ payload }) => Effect.promise(() => readAccounts(payload)))
    .handle("Audit", () => Effect.promise(() => readAudit()))
    .handle("jobsRun", () => Effect.sync(() => jobsRun))
)

/** Starts the runner of background jobs. The only job, `welcome`, does nothing but count itself. */
const startWorker = Effect.promise(() =>
  GraphileWorker.run({
    pgPool: pool,
    noHandleSignals: true,
    taskList: {
      welcome: () => {
        jobsRun++
      }
    },
    parsedCronItems: [],
    preset: {
      worker: {
        // Each of the three processes runs a third of the jobs.
        concurrentJobs: Api.concurrentJobs / 3,
        // Fetch and finish jobs in batches, as graphile-worker's manual advises for throughput.
        localQueue: { size: 500 },
        completeJobBatchDelay: 0,
        failJobBatchDelay: 0
      }
    }
  })
)

/** The same as the default of `WebServer`, which effect-raft's side uses. */
const keepAliveMillis = 620_000

const Web = HttpRouter.serve(Layer.provide(HttpApiBuilder.layer(api), Handlers), {
  disableLogger: true
}).pipe(
  Layer.provide(
    NodeHttpServer.layer(() => NodeHttp.createServer({ keepAliveTimeout: keepAliveMillis }), {
      host: "127.0.0.1",
      port
    })
  )
)

// The benchmark holds the other end of stdin, so this process exits even if the benchmark is killed.
process.stdin.on("end", () => process.exit(0)).resume()
NodeRuntime.runMain(Effect.andThen(startWorker, Layer.launch(Web)))
