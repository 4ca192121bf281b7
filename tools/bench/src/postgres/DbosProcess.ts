/**
 * The application server of DBOS's side in `Workflows.ts`. It takes the same arguments as
 * `PostgresProcess.ts`. `WorkflowRoutes.ts` describes its workflows and routes.
 *
 * DBOS has its default settings, without telemetry. It is called in its fastest way: a workflow runs in the
 * process that starts it, and passes through no queue.
 */
import { DBOS } from "@dbos-inc/dbos-sdk"
import * as WebServer from "@effect-raft/web/WebServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as Layer from "effect/Layer"
import { nowMillis } from "./Deliveries.ts"
import * as WorkflowRoutes from "./WorkflowRoutes.ts"
import type { Payload } from "./WorkflowRoutes.ts"

const port = Number(process.argv[2])
const databaseUrl = process.argv[3]!

const signalTopic = "sent"

const takeSteps = async (count: number): Promise<number> => {
  let sum = 0
  for (let number = 1; number <= count; number++) {
    sum += await DBOS.runStep(() => Promise.resolve(number), { name: `step ${number}` })
  }
  return sum
}

const sequence = DBOS.registerWorkflow(({ count }: Payload) => takeSteps(count), { name: "sequence" })

const waiter = DBOS.registerWorkflow(
  async ({ count, id }: Payload) => {
    await takeSteps(count)
    WorkflowRoutes.recordPause(id)
    const sentMillis = await DBOS.recv<number>(signalTopic, {
      timeoutSeconds: WorkflowRoutes.dayMillis / 1000
    })
    if (sentMillis === null) throw new Error(`${id} got no signal`)
    return DBOS.runStep(() => Promise.resolve(nowMillis() - sentMillis), { name: "after the signal" })
  },
  { name: "waiter" }
)

const sleeper = DBOS.registerWorkflow(
  async ({ count, id }: Payload) => {
    const sum = await takeSteps(count)
    WorkflowRoutes.recordPause(id)
    await DBOS.sleep(WorkflowRoutes.dayMillis)
    return sum
  },
  { name: "sleeper" }
)

const child = DBOS.registerWorkflow(
  async (number: number) => {
    await DBOS.sleep(WorkflowRoutes.childSleepMillis(number))
    return number
  },
  { name: "child" }
)

const parent = DBOS.registerWorkflow(
  async ({ count }: Payload) => {
    const handles = []
    for (let number = 1; number <= count; number++) handles.push(await DBOS.startWorkflow(child)(number))
    let sum = 0
    for (const handle of handles) sum += await handle.getResult()
    return sum
  },
  { name: "parent" }
)

type Workflow = (payload: Payload) => Promise<number>

const run = (workflow: Workflow, payload: Payload) =>
  Effect.promise(() => DBOS.withNextWorkflowID(payload.id, () => workflow(payload)))

const start = (workflow: Workflow, payload: Payload) =>
  Effect.asVoid(Effect.promise(() => DBOS.startWorkflow(workflow, { workflowID: payload.id })(payload)))

const Routes = WorkflowRoutes.layer({
  runSequence: (payload) => run(sequence, payload),
  runParent: (payload) => run(parent, payload),
  runWaiter: (payload) => run(waiter, payload),
  startWaiter: (payload) => start(waiter, payload),
  signalWaiter: ({ id }) => Effect.promise(() => DBOS.send(id, nowMillis(), signalTopic)),
  startSleeper: (payload) => start(sleeper, payload)
})

const Web = Layer.provide(
  HttpRouter.serve(Routes, { disableLogger: true }),
  WebServer.layer({ port, drainDelay: 0 })
)

DBOS.setConfig({
  name: "bench",
  systemDatabaseUrl: databaseUrl,
  // Each process needs an id of its own. At its start, it would otherwise recover the others' workflows.
  executorID: `app-${port}`,
  enableOTLP: false,
  tracingEnabled: false
})
const launchDbos = Effect.promise(() => DBOS.launch())

// The benchmark holds the other end of stdin, so this process exits even if the benchmark is killed.
process.stdin.on("end", () => process.exit(0)).resume()
NodeRuntime.runMain(Effect.andThen(launchDbos, Layer.launch(Web)))
