/**
 * A client of the pool: `node client.ts work NAME`, `node client.ts submit INPUT…` or `node client.ts feed`.
 */
import { Console, Effect } from "effect"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { withClient } from "./Calls.ts"
import { type Event, Pool } from "./Pool.ts"
import { nextEvents, work } from "./Worker.ts"

const [role, ...args] = process.argv.slice(2)
const basePort = Number(process.env["PORT"] ?? 7000)
// The `clients` addresses of the three nodes in node.ts.
const endpoints = [201, 202, 203].map((offset) => `127.0.0.1:${basePort + offset}`)
const client = NodeRaft.layerClient(Pool, { endpoints })

const worker = work(args[0] ?? `worker-${process.pid}`, ({ input }) =>
  Effect.andThen(Console.log(`working on ${input}`), Effect.sleep("200 millis"))
)

// The last event that was printed. It is kept when `withClient` starts over with a new client. A real reader
// would store it together with the data that it derives from the events.
let cursor: Event | null = null
const printNext = Effect.gen(function* () {
  for (const event of yield* nextEvents(cursor)) {
    cursor = event
    yield* Console.log(event.text)
  }
}).pipe(
  Effect.catchTag("CursorLost", () =>
    Effect.gen(function* () {
      yield* Console.log("the feed has changed, so it is read from its start")
      cursor = null
    })
  )
)

const submit = Pool.use((pool) => Effect.forEach(args, (input) => pool.Submit({ input })))

if (role === "submit") NodeRuntime.runMain(Effect.provide(submit, client))
else if (role === "work") NodeRuntime.runMain(withClient(worker, client))
else NodeRuntime.runMain(withClient(Effect.forever(printNext), client))
