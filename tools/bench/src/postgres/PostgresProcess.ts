/**
 * One of three processes in front of PostgreSQL: `node PROGRAM PORT URL`. It has a pool, prepared statements
 * and graphile-worker. The statements are plain promises, so that this side pays for Effect only in its HTTP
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

const statements = new Map<TemplateStringsArray, { readonly name: string; readonly text: string }>()

/** A tag that runs a prepared statement. Each statement whose result is used returns at least one row. */
const makeSql =
  (client: Pool | PoolClient) =>
  async <Row>(parts: TemplateStringsArray, ...values: Array<unknown>) => {
    let statement = statements.get(parts)
    if (statement === undefined) {
      statement = {
        name: `s${statements.size}`,
        text: parts.reduce((text, part, at) => `${text}$${at}${part}`)
      }
      statements.set(parts, statement)
    }
    const { rows } = await client.query({ name: statement.name, text: statement.text, values })
    return rows as [Row, ...Array<Row>]
  }

const sql = makeSql(pool)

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

const writeTransfer = async (sql: Sql, { aid, bid, delta, tid }: Transfer) => {
  await sql`UPDATE accounts SET abalance = abalance + ${delta} WHERE aid = ${aid}`
  const [{ abalance }] = await sql<{ abalance: number }>`SELECT abalance FROM accounts WHERE aid = ${aid}`
  await sql`UPDATE tellers SET tbalance = tbalance + ${delta} WHERE tid = ${tid}`
  await sql`UPDATE branches SET bbalance = bbalance + ${delta} WHERE bid = ${bid}`
  await sql`INSERT INTO history VALUES (${tid}, ${bid}, ${aid}, ${delta}, CURRENT_TIMESTAMP)`
  return abalance
}

const uniqueViolation = "23505"

/** A key costs one more statement: its insert fails for a retry, which undoes the transaction. */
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
    const [{ reply }] = await sql<{ reply: number }>`
      SELECT reply FROM idempotency_keys WHERE owner = ${user} AND key = ${key}`
    return reply
  }
}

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

const storedTransfer = async ({ aid, bid, delta, tid }: Transfer) => {
  const [row] = await sql<{ transfer: number }>`SELECT transfer(${aid}, ${tid}, ${bid}, ${delta})`
  return row.transfer
}

const storedNewOrder = async ({ c, d, lines, w }: NewOrder) => {
  const items = lines.map(({ i }) => i)
  const quantities = lines.map(({ quantity }) => quantity)
  const [receipt] = await sql<Api.Receipt>`SELECT * FROM new_order(${w}, ${d}, ${c}, ${items}, ${quantities})`
  return receipt
}

/** One statement, and so one transaction and one round trip. */
const signUp = async ({ email }: { readonly email: string }) => {
  const [{ id }] = await sql<{ id: number }>`
    WITH added AS (INSERT INTO signups (email) VALUES (${email}) RETURNING id)
    SELECT id, (graphile_worker.add_job('welcome', ${JSON.stringify({ email })}::json)).id AS job FROM added`
  return id
}

const readAccount = async ({ aid }: { readonly aid: number }) =>
  (await sql<Api.Account>`SELECT * FROM accounts WHERE aid = ${aid}`)[0]

const readAccounts = ({ from }: { readonly from: number }) =>
  sql<Api.Account>`SELECT * FROM accounts WHERE aid >= ${from} ORDER BY aid LIMIT 50`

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
    .handle("Audit", () => Effect.promise(async () => (await pool.query<Api.Audit>(Tables.audit)).rows[0]!))
    .handle("jobsRun", () => Effect.sync(() => jobsRun))
)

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
    // The batching that its manual advises for throughput.
    preset: {
      worker: {
        concurrentJobs: Api.concurrentJobs / 3,
        localQueue: { size: 500 },
        completeJobBatchDelay: 0,
        failJobBatchDelay: 0
      }
    }
  })
)

const Web = HttpRouter.serve(Layer.provide(HttpApiBuilder.layer(api), Handlers), {
  disableLogger: true
}).pipe(
  Layer.provide(
    NodeHttpServer.layer(() => NodeHttp.createServer({ keepAliveTimeout: 620_000 }), {
      host: "127.0.0.1",
      port
    })
  )
)

// The input ends when the benchmark is gone.
process.stdin.on("end", () => process.exit(0)).resume()
NodeRuntime.runMain(Effect.andThen(startWorker, Layer.launch(Web)))
