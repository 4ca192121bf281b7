/**
 * The application server of PostgreSQL's side in `Lanes.ts`. It runs the deliveries with pg-boss, in a group
 * for each tenant. It takes the same arguments as `PostgresProcess.ts`. `Deliveries.ts` lists its routes.
 *
 * By default, a worker of pg-boss fetches one job every two seconds. For a fair comparison, we turn on what
 * its manual offers for latency and throughput: notifications, batches, bursts and the shortest polling
 * interval.
 */
import * as WebServer from "@effect-raft/web/WebServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as NodeTimers from "node:timers/promises"
import { PgBoss } from "pg-boss"
import * as Deliveries from "./Deliveries.ts"

const port = Number(process.argv[2])
const boss = new PgBoss({ connectionString: process.argv[3]!, useListenNotify: true })
const queue = "deliver"

const deliver = async (delivery: Deliveries.Delivery) => {
  Deliveries.recordStart(delivery)
  if (delivery.workMillis > 0) await NodeTimers.setTimeout(delivery.workMillis)
}

const startWorker = Effect.promise(async () => {
  await boss.start()
  await boss.createQueue(queue, { notify: true })
  await boss.work<Deliveries.Delivery>(
    queue,
    {
      // One worker fills this process's third of the slots, which is faster than several with smaller
      // batches.
      batchSize: Deliveries.concurrency / 3,
      groupConcurrency: Deliveries.limitPerTenant,
      burstWhenBatchFull: true,
      pollingIntervalSeconds: 0.5,
      notifyPollingIntervalSeconds: 0.5
    },
    async (jobs) => {
      await Promise.all(jobs.map(({ data }) => deliver(data)))
    }
  )
})

const done = HttpServerResponse.jsonUnsafe(true)

const enqueue = Effect.gen(function* () {
  const { deliveries } = yield* HttpServerRequest.schemaBodyJson(Deliveries.Batch)
  const jobs = deliveries.map((data) => ({ data, group: { id: data.tenant } }))
  yield* Effect.promise(() => boss.insert(queue, jobs))
  return done
})

const clear = Effect.promise(() => boss.deleteQueuedJobs(queue))

const Routes = Layer.mergeAll(
  HttpRouter.add("POST", "/bench/Enqueue", enqueue),
  HttpRouter.add("POST", "/bench/Clear", Effect.as(clear, done)),
  Deliveries.Probes
)

const Web = Layer.provide(
  HttpRouter.serve(Routes, { disableLogger: true }),
  WebServer.layer({ port, drainDelay: 0 })
)

// The benchmark holds the other end of stdin, so this process exits even if the benchmark is killed.
process.stdin.on("end", () => process.exit(0)).resume()
NodeRuntime.runMain(Effect.andThen(startWorker, Layer.launch(Web)))
