/**
 * The server of effect-raft's side: a Raft node with a SQL state machine and a web server, as in the
 * application template. `Stack.ts` starts three of them, as `node --expose-gc PROGRAM PORT OPTIONS`, where
 * PORT is that of the web server, and OPTIONS is the JSON of `NodeRaft.Options`.
 *
 * It serves the same API as `PostgresProcess.ts`, with nearly the same SQL. `Tables.ts` explains the tables
 * and their short column names. It also has _probes_: routes at `/probe/<name>`, each of which tells the
 * benchmark one number about this process.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as Contract from "@effect-raft/core/Contract"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import * as WebServer from "@effect-raft/web/WebServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Blocks from "../probe/Blocks.ts"
import * as Api from "./Api.ts"
import * as Tables from "./Tables.ts"

const port = Number(process.argv[2])
const options = JSON.parse(process.argv[3] ?? "") as NodeRaft.Options

/**
 * The shared API, and three methods that only this side has. `Seed` runs a statement that inserts initial
 * rows. `Edit` and `Notes` are the write and the live query of `Live.ts`.
 */
const contract = {
  commands: {
    ...Api.commands,
    Seed: { payload: { statement: Schema.String }, success: Schema.Boolean },
    Edit: { payload: { owner: Schema.Int, version: Schema.Int }, success: Schema.Int }
  },
  queries: { ...Api.queries, Notes: { payload: { owner: Schema.Int }, success: Schema.Array(Api.Note) } }
}
const jobs = { Welcome: { payload: { email: Schema.String } } }

/** The access rule of all methods: anybody may call them. */
const allow = () => true

const handlers = SqlMachine.implement(Contract.merge(contract, { jobs }), {
  Seed: {
    allow,
    apply: (sql, { statement }) => {
      sql.execute(statement)
      return { success: true }
    }
  },
  // The transaction of pgbench. Replies with the account's new balance.
  Transfer: {
    allow,
    apply: (sql, { aid, bid, delta, tid }) => {
      sql.run`UPDATE accounts SET abalance = abalance + ${delta} WHERE aid = ${aid}`
      const { abalance } = sql.get<{ abalance: number }>`SELECT abalance FROM accounts WHERE aid = ${aid}`!
      sql.run`UPDATE tellers SET tbalance = tbalance + ${delta} WHERE tid = ${tid}`
      sql.run`UPDATE branches SET bbalance = bbalance + ${delta} WHERE bid = ${bid}`
      sql.run`INSERT INTO history VALUES (${tid}, ${bid}, ${aid}, ${delta}, CURRENT_TIMESTAMP)`
      return { success: abalance }
    }
  },
  // A simplified New-Order transaction of TPC-C. Replies with the order's number (`o`) and its total price.
  NewOrder: {
    allow,
    apply: (sql, { c, d, lines, w }) => {
      const { tax } = sql.get<{ tax: number }>`SELECT tax FROM warehouses WHERE w = ${w}`!
      const { discount } = sql.get<{ discount: number }>`SELECT discount, name FROM customers WHERE c = ${c}`!
      const { o } = sql.get<{ o: number }>`
        UPDATE districts SET next_order = next_order + 1 WHERE d = ${d} RETURNING next_order AS o`!
      sql.run`INSERT INTO orders VALUES (${d}, ${o}, ${c}, CURRENT_TIMESTAMP)`
      sql.run`INSERT INTO new_orders VALUES (${d}, ${o})`
      let total = tax - discount
      for (const { i, quantity } of lines) {
        const { price } = sql.get<{ price: number }>`SELECT price, name FROM items WHERE i = ${i}`!
        const stock = sql.get<{ quantity: number; info: string }>`
          SELECT quantity, info FROM stock WHERE w = ${w} AND i = ${i}`!
        const left = Tables.takeFromStock(stock.quantity, quantity)
        sql.run`UPDATE stock SET quantity = ${left}, sold = sold + ${quantity} WHERE w = ${w} AND i = ${i}`
        sql.run`INSERT INTO lines VALUES (${d}, ${o}, ${i}, ${quantity}, ${price * quantity}, ${stock.info})`
        total += price * quantity
      }
      return { success: { o, total } }
    }
  },
  Signup: {
    allow,
    apply: (sql, { email }, meta) => {
      const { id } = sql.get<{ id: number }>`INSERT INTO signups (email) VALUES (${email}) RETURNING id`!
      meta.schedule("Welcome", { email })
      return { success: id }
    }
  },
  Edit: {
    allow,
    // Concurrent edits can arrive out of order. Without `max`, a late edit would lower the version again, and
    // a subscriber might never see the higher one for which the benchmark waits.
    apply: (sql, { owner, version }) => ({
      success: sql.run`UPDATE notes SET version = max(version, ${version}) WHERE owner = ${owner} AND slot = 0`
    })
  },
  Account: {
    allow,
    read: (sql, { aid }) => sql.get<Api.Account>`SELECT * FROM accounts WHERE aid = ${aid}`!
  },
  Accounts: {
    allow,
    read: (sql, { from }) =>
      sql.all<Api.Account>`SELECT * FROM accounts WHERE aid >= ${from} ORDER BY aid LIMIT 50`
  },
  Notes: {
    allow,
    read: (sql, { owner }) => sql.all<Api.Note>`
      SELECT slot, version, body FROM notes WHERE owner = ${owner} ORDER BY slot`
  },
  Audit: { allow, read: (sql) => sql.execute<Api.Audit>(Tables.auditQuery)[0]! }
})

class Backend extends SqlMachine.Service<Backend>()("bench/Backend", {
  migrations: [Tables.create("sqlite")],
  // The query `Audit` reads whole tables, which have more rows than the default limit.
  maxQueryRows: 100_000_000,
  ...handlers
}) {}

/** How many jobs this process has run. The benchmark reads it to wait for the jobs of a round. */
let jobsRun = 0

/** The only job does nothing but count itself. The leader runs all jobs, so it gets the whole concurrency. */
const Jobs = Backend.layerJobs(
  {
    Welcome: () =>
      Effect.sync(() => {
        jobsRun++
      })
  },
  { concurrency: Api.concurrentJobs }
)

let takeBlockFigures: ReturnType<typeof Blocks.watch> | undefined

/**
 * The longest block of the event loop since the previous reading, in CPU time. Watching begins only with the
 * first reading, because its timer would add to the CPU time of the cases that don't need it.
 */
const measureLongestBlock = Effect.sync(() => {
  takeBlockFigures ??= Blocks.watch()
  return takeBlockFigures().blockCpuMillis
})

const status = RaftNode.use((node) => node.status)

const addProbe = (name: Api.Probe, read: Effect.Effect<number, never, RaftNode>) =>
  HttpRouter.add(
    "GET",
    `/probe/${name}`,
    Effect.map(read, (value) => HttpServerResponse.jsonUnsafe(value))
  )

/** The bytes that are in use after a garbage collection, including buffers outside of V8's heap. */
const measureHeap = Effect.sync(() => {
  globalThis.gc!()
  const { external, heapUsed } = process.memoryUsage()
  return heapUsed + external
})

const Routes = Layer.mergeAll(
  MachineWeb.layer("bench", contract, Backend, {
    // Only a request with an idempotency key names its user. All others come from the caller "load".
    caller: ({ headers }) => Effect.succeed(Caller.web(headers["user"] ?? "load")),
    // That one caller stands for all users, so raise the limits per caller to the defaults for a whole
    // server.
    limits: { callsPerCaller: 2048, socketsPerCaller: 10_000, subscriptionsPerCaller: 50_000 }
  }),
  addProbe(
    "jobsRun",
    Effect.sync(() => jobsRun)
  ),
  addProbe(
    "term",
    Effect.map(status, ({ term }) => term)
  ),
  addProbe(
    "isLeader",
    Effect.map(status, ({ role }) => Number(role === "Leader"))
  ),
  addProbe("heapBytes", measureHeap),
  addProbe("blockCpuMillis", measureLongestBlock)
)

const Web = Layer.provide(
  HttpRouter.serve(Routes, { disableLogger: true }),
  // There is no proxy that would need time to notice a shutdown.
  WebServer.layer({ port, drainDelay: 0 })
)

// The benchmark holds the other end of stdin, so this process exits even if the benchmark is killed.
process.stdin.on("end", () => process.exit(0)).resume()
NodeRuntime.runMain(
  NodeRaft.launch(Layer.provideMerge(Layer.merge(Web, Jobs), NodeRaft.layer(Backend, options)))
)
