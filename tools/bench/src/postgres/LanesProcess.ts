/**
 * The server of effect-raft's side in `Lanes.ts`: a Raft node with a SQL state machine, whose deliveries have
 * a lane for each tenant. It takes the same arguments as `RaftProcess.ts`. `Deliveries.ts` lists its routes.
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
import * as Deliveries from "./Deliveries.ts"

const port = Number(process.argv[2])
const options = JSON.parse(process.argv[3] ?? "") as NodeRaft.Options

const contract = { commands: { Enqueue: { payload: Deliveries.Batch, success: Schema.Boolean } } }
const jobs = { Deliver: { payload: Deliveries.Delivery.fields } }

class Hooks extends SqlMachine.Service<Hooks>()("bench/Hooks", {
  migrations: [],
  ...SqlMachine.implement(Contract.merge(contract, { jobs }), {
    Enqueue: {
      allow: () => true,
      apply: (_sql, { deliveries }, meta) => {
        for (const delivery of deliveries) meta.schedule("Deliver", delivery)
        return { success: true }
      }
    }
  })
}) {}

const Jobs = Hooks.layerJobs(
  {
    Deliver: (delivery) =>
      Effect.suspend(() => {
        Deliveries.recordStart(delivery)
        return delivery.workMillis === 0 ? Effect.void : Effect.sleep(delivery.workMillis)
      })
  },
  {
    concurrency: Deliveries.concurrency,
    lanes: { Deliver: ({ tenant }) => ({ key: tenant, limit: Deliveries.limitPerTenant }) }
  }
)

/** Only the leader can cancel a lane, so the benchmark calls every node. */
const clear = Effect.gen(function* () {
  const node = yield* RaftNode
  if ((yield* node.status).role === "Leader") {
    const cancel = node.cancelLane({ name: "Deliver", lane: Deliveries.busyTenant })
    yield* Effect.repeat(cancel, { until: (count) => count === 0 })
  }
  return HttpServerResponse.jsonUnsafe(true)
})

const readTerm = RaftNode.use((node) =>
  Effect.map(node.status, ({ term }) => HttpServerResponse.jsonUnsafe(term))
)

const Routes = Layer.mergeAll(
  MachineWeb.layer("bench", contract, Hooks, { caller: () => Effect.succeed(Caller.web("load")) }),
  HttpRouter.add("POST", "/bench/Clear", clear),
  HttpRouter.add("GET", "/probe/term", readTerm),
  Deliveries.Probes
)

const Web = Layer.provide(
  HttpRouter.serve(Routes, { disableLogger: true }),
  WebServer.layer({ port, drainDelay: 0 })
)

// The benchmark holds the other end of stdin, so this process exits even if the benchmark is killed.
process.stdin.on("end", () => process.exit(0)).resume()
NodeRuntime.runMain(
  NodeRaft.launch(Layer.provideMerge(Layer.merge(Web, Jobs), NodeRaft.layer(Hooks, options)))
)
