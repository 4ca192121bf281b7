/**
 * One of our three processes, a node with a web server as in the template: `node --expose-gc PROGRAM PORT
 * OPTIONS`.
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

const contract = {
  commands: {
    ...Api.commands,
    Seed: { payload: { statement: Schema.String }, success: Schema.Boolean },
    Edit: { payload: { owner: Schema.Int, version: Schema.Int }, success: Schema.Int }
  },
  queries: { ...Api.queries, Notes: { payload: { owner: Schema.Int }, success: Schema.Array(Api.Note) } }
}
const jobs = { Welcome: { payload: { email: Schema.String } } }

const allow = () => true

const handlers = SqlMachine.implement(Contract.merge(contract, { jobs }), {
  Seed: {
    allow,
    apply: (sql, { statement }) => {
      sql.execute(statement)
      return { success: true }
    }
  },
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
    // With `max`, an edit that was overtaken does not hide the later one.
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
  Audit: { allow, read: (sql) => sql.execute<Api.Audit>(Tables.audit)[0]! }
})

class Backend extends SqlMachine.Service<Backend>()("bench/Backend", {
  migrations: [Tables.create("sqlite")],
  // The audit reads whole tables.
  maxQueryRows: 100_000_000,
  ...handlers
}) {}

let jobsRun = 0
const Jobs = Backend.layerJobs(
  {
    Welcome: () =>
      Effect.sync(() => {
        jobsRun++
      })
  },
  { concurrency: Api.concurrentJobs }
)

/** Starts with its first reading, because its timer would add to the CPU time of the other cases. */
let blocks: ReturnType<typeof Blocks.watch> | undefined

const status = RaftNode.use((node) => node.status)

const addProbe = (name: Api.Probe, read: Effect.Effect<number, never, RaftNode>) =>
  HttpRouter.add(
    "GET",
    `/probe/${name}`,
    Effect.map(read, (value) => HttpServerResponse.jsonUnsafe(value))
  )

const measureHeap = Effect.sync(() => {
  globalThis.gc!()
  const { external, heapUsed } = process.memoryUsage()
  return heapUsed + external
})

const Routes = Layer.mergeAll(
  MachineWeb.layer("bench", contract, Backend, {
    caller: ({ headers }) => Effect.succeed(Caller.web(headers["user"] ?? "load")),
    // Without a key one caller stands for all users, so it gets the default totals.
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
  addProbe(
    "blockCpuMillis",
    Effect.sync(() => (blocks ??= Blocks.watch())().blockCpuMillis)
  )
)

const Web = Layer.provide(
  HttpRouter.serve(Routes, { disableLogger: true }),
  WebServer.layer({ port, drainDelay: 0 })
)

// The input ends when the benchmark is gone.
process.stdin.on("end", () => process.exit(0)).resume()
NodeRuntime.runMain(
  NodeRaft.launch(Layer.provideMerge(Layer.merge(Web, Jobs), NodeRaft.layer(Backend, options)))
)
