/**
 * Starts three processes, kills a leader while producers are sending, and checks that no message is lost or
 * duplicated.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { Array, Console, Effect, Fiber, FileSystem, Schedule, Schema } from "effect"
import { FetchHttpClient } from "effect/http"
import { HttpApiClient } from "effect/http-api"
import { ChildProcess } from "effect/process"
import { api, httpPorts, NodeId, PartitionName } from "./Api.ts"

/** What is sent to each partition. One call of `consume` returns at most 100 messages. */
const bodies = Array.makeBy(100, (index) => `message ${index + 1}`)

const connect = (nodeId: typeof NodeId.Type) =>
  Effect.map(HttpApiClient.make(api, { baseUrl: `http://127.0.0.1:${httpPorts[nodeId]}` }), ({ log }) => log)

const untilAnswered = Effect.retry({ schedule: Schedule.spaced("100 millis"), times: 600 })

const main = Effect.gen(function* () {
  const directory = yield* FileSystem.FileSystem.use((fs) => fs.makeTempDirectoryScoped())
  const start = (nodeId: string) =>
    ChildProcess.make(process.execPath, [`${import.meta.dirname}/node.ts`, nodeId, directory], {
      stdout: "ignore",
      stderr: "inherit"
    })
  const processes = { n1: yield* start("n1"), n2: yield* start("n2"), n3: yield* start("n3") }
  const clients = { n1: yield* connect("n1"), n2: yield* connect("n2"), n3: yield* connect("n3") }

  /**
   * A message without an answer may have been stored. It is sent to the next node with the same number, so it
   * is stored only once.
   */
  const produce = (partition: typeof PartitionName.Type) =>
    Effect.forEach(bodies, (body, index) => {
      const request = { params: { partition }, payload: { producer: "demo", sequence: index + 1, body } }
      const attempts = Object.values(clients).map((client) => client.publish(request))
      // The delay keeps the producers busy for long enough that the leader is killed in the middle.
      return Effect.firstSuccessOf(attempts).pipe(untilAnswered, Effect.delay("10 millis"))
    })
  const producers = yield* Effect.forkChild(
    Effect.forEach(PartitionName.literals, produce, { concurrency: "unbounded" })
  )

  // Wait until about a third of the orders are stored, and then kill the leader of that partition.
  const orders = { params: { partition: "orders" } } as const
  const laterOrders = clients.n1.consume({ ...orders, query: { from: 30 } })
  yield* untilAnswered(Effect.filterOrFail(laterOrders, Array.isReadonlyArrayNonEmpty))
  const { leader } = yield* clients.n1.status(orders)
  const victim = yield* Schema.decodeUnknownEffect(NodeId)(leader ?? "n1")
  yield* Console.log(`Killing ${victim}, the leader of orders, while the producers are sending`)
  yield* processes[victim].kill({ killSignal: "SIGKILL" })

  // The other two nodes carry on. After its restart, the killed node must catch up with them.
  yield* Fiber.join(producers)
  yield* Console.log(`All messages are acknowledged. Restarting ${victim}`)
  yield* start(victim)
  for (const partition of PartitionName.literals) {
    const stored = yield* untilAnswered(
      clients[victim].consume({ params: { partition }, query: { from: 0 } })
    )
    if (stored.join() !== bodies.join()) return yield* Effect.die(`${partition} has ${stored.join()}`)
    yield* Console.log(`${partition}: ${victim} has all ${stored.length} messages, each once and in order`)
  }
})

NodeRuntime.runMain(main.pipe(Effect.scoped, Effect.provide([NodeServices.layer, FetchHttpClient.layer])))
