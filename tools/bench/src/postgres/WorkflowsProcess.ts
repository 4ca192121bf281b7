/**
 * The server of effect-raft's side in `Workflows.ts`: a Raft node that is also a runner of workflows, both
 * with the default settings. `WorkflowRoutes.ts` describes its workflows and routes. It takes the arguments
 * of `RaftProcess.ts`, followed by the port of the runner.
 */
import * as Caller from "@effect-raft/core/Caller"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as WebServer from "@effect-raft/web/WebServer"
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import * as RaftRunner from "@effect-raft/workflows/RaftRunner"
import * as Step from "@effect-raft/workflows/Step"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import { sumAll } from "effect/Number"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as DurableClock from "effect/workflow/DurableClock"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Workflow from "effect/workflow/Workflow"
import { nowMillis } from "./Deliveries.ts"
import * as WorkflowRoutes from "./WorkflowRoutes.ts"

const port = Number(process.argv[2])
const options = JSON.parse(process.argv[3] ?? "") as NodeRaft.Options
const runnerPort = Number(process.argv[4])

const makeWorkflow = <Name extends string>(name: Name) =>
  Workflow.make(name, {
    payload: WorkflowRoutes.Payload,
    success: Schema.Finite,
    idempotencyKey: ({ id }) => id
  })

const Sequence = makeWorkflow("Sequence")
const Waiter = makeWorkflow("Waiter")
const Sleeper = makeWorkflow("Sleeper")
const Parent = makeWorkflow("Parent")
const Child = Workflow.make("Child", {
  payload: { parentId: Schema.String, number: Schema.Int },
  success: Schema.Int,
  idempotencyKey: ({ number, parentId }) => `${parentId}/${number}`
})
const SentMillis = DurableDeferred.make("sent", { success: Schema.Finite })

const takeSteps = Effect.fnUntraced(function* (count: number) {
  let sum = 0
  for (let number = 1; number <= count; number++) {
    sum += yield* Step.make(`step ${number}`, Effect.succeed(number), { success: Schema.Int })
  }
  return sum
})

const SequenceLive = Sequence.toLayer(({ count }) => takeSteps(count))

const WaiterLive = Waiter.toLayer(
  Effect.fnUntraced(function* ({ count, id }) {
    yield* takeSteps(count)
    WorkflowRoutes.recordPause(id)
    const sentMillis = yield* Step.wait(SentMillis, { timeout: WorkflowRoutes.dayMillis })
    if (Option.isNone(sentMillis)) return yield* Effect.die(new Error(`${id} got no signal`))
    const measureDelay = Effect.sync(() => nowMillis() - sentMillis.value)
    return yield* Step.make("after the signal", measureDelay, { success: Schema.Finite })
  })
)

const SleeperLive = Sleeper.toLayer(
  Effect.fnUntraced(function* ({ count, id }) {
    const sum = yield* takeSteps(count)
    WorkflowRoutes.recordPause(id)
    yield* DurableClock.sleep({ name: "sleep", duration: WorkflowRoutes.dayMillis })
    return sum
  })
)

const ParentLive = Parent.toLayer(({ count, id }) => {
  const children = Array.from({ length: count }, (_, index) =>
    Child.execute({ parentId: id, number: index + 1 })
  )
  return Effect.map(Effect.all(children, { concurrency: "unbounded" }), sumAll)
})

const ChildLive = Child.toLayer(({ number }) => {
  const duration = WorkflowRoutes.childSleepMillis(number)
  // By default, Effect suspends a workflow only for a sleep of over a minute. Our short sleeps stand for such
  // long ones, so they must suspend the child too.
  return Effect.as(DurableClock.sleep({ name: "sleep", duration, inMemoryThreshold: "1 millis" }), number)
})

const OperationRoutes = WorkflowRoutes.layer({
  runSequence: (payload) => Caller.asServer(Sequence.execute(payload)),
  runParent: (payload) => Caller.asServer(Parent.execute(payload)),
  runWaiter: (payload) => Caller.asServer(Waiter.execute(payload)),
  startWaiter: (payload) => Caller.asServer(Effect.asVoid(Waiter.execute(payload, { discard: true }))),
  signalWaiter: (payload) => Caller.asServer(Step.signal(Waiter, payload, SentMillis, nowMillis())),
  startSleeper: (payload) => Caller.asServer(Effect.asVoid(Sleeper.execute(payload, { discard: true })))
})

const readTerm = RaftNode.use((node) =>
  Effect.map(node.status, ({ term }) => HttpServerResponse.jsonUnsafe(term))
)

const Routes = Layer.merge(OperationRoutes, HttpRouter.add("GET", "/probe/term", readTerm))
const Web = Layer.provide(
  HttpRouter.serve(Routes, { disableLogger: true }),
  WebServer.layer({ port, drainDelay: 0 })
)
const App = Layer.mergeAll(Web, SequenceLive, WaiterLive, SleeperLive, ParentLive, ChildLive)
const Runner = Layer.provideMerge(
  RaftRunner.layer({ runner: `127.0.0.1:${runnerPort}` }),
  NodeRaft.layer(ClusterMachine, options)
)

// The benchmark holds the other end of stdin, so this process exits even if the benchmark is killed.
process.stdin.on("end", () => process.exit(0)).resume()
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(App, Runner)))
