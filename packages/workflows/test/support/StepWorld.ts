/**
 * A world for the tests of `Step`: one node in memory on virtual time, and one workflow, `Order`, whose code
 * the test supplies. The world records what that code does, logs and reports.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { OnDefect } from "@effect-raft/core/unstable"
import { it } from "@effect/vitest"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as ScopedRef from "effect/ScopedRef"
import * as TestClock from "effect/testing/TestClock"
import * as DurableClock from "effect/workflow/DurableClock"
import * as Workflow from "effect/workflow/Workflow"
import type { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { onVirtualTime } from "../../../../tests/support/ClusterTest.ts"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftRunner from "../../src/RaftRunner.ts"
import * as RaftWorkflows from "../../src/RaftWorkflows.ts"

export const Order = Workflow.make("Order", {
  payload: {},
  success: Schema.String,
  error: Schema.String,
  idempotencyKey: () => "one"
})

export type Code = Effect.Effect<unknown, string, WorkflowEngine | WorkflowInstance | Scope.Scope>

/** A durable sleep, after which the workflow is replayed. */
export const sleep = (duration: Duration.Input) =>
  DurableClock.sleep({ name: "sleep", duration, inMemoryThreshold: 0 })

export const pass = TestClock.adjust

type Services = WorkflowEngine | RaftWorkflows.RaftWorkflows

const make = Effect.fnUntraced(function* (logs: LogCapture.LogCapture) {
  const node = yield* RaftNode
  const machine = yield* ClusterMachine
  /** What the workflow has done to the outside, in order. */
  const events: Array<string> = []
  /** The reports that would fail a user's test. */
  const reports: Array<string> = []
  const recordReports = Layer.succeed(OnDefect, (_what, defect) => void reports.push(String(defect)))
  const runner = yield* ScopedRef.make(() => Context.empty() as Context.Context<Services>)

  const stopRunner = ScopedRef.set(runner, Effect.succeed(Context.empty() as Context.Context<Services>))

  /**
   * Replaces the runner with one that has this workflow. `replacements` changes the state machine's methods.
   */
  const deployLayer = (
    workflow: Layer.Layer<never, never, WorkflowEngine>,
    replacements: Partial<ClusterMachine["Service"]> = {}
  ) => {
    const app = Layer.merge(workflow, RaftWorkflows.layer).pipe(
      Layer.provideMerge(RaftRunner.layerMemory),
      Layer.provide([
        recordReports,
        Layer.succeed(RaftNode, node),
        Layer.succeed(ClusterMachine, { ...machine, ...replacements })
      ])
    )
    return Effect.andThen(stopRunner, ScopedRef.set(runner, Layer.build(Layer.fresh(app))))
  }

  /** Deploys `Order` with this code. */
  const deploy = (code: Code, replacements?: Partial<ClusterMachine["Service"]>) =>
    deployLayer(
      Order.toLayer(() => Effect.map(code, String)),
      replacements
    )

  /** Runs a call on the current runner. */
  const call = <A, E>(effect: Effect.Effect<A, E, Services>) =>
    Effect.flatMap(ScopedRef.get(runner), (services) => Effect.provideContext(effect, services))

  const operate = <A, E>(
    action: (workflows: RaftWorkflows.RaftWorkflows["Service"], id: string) => Effect.Effect<A, E>
  ) =>
    call(
      Effect.flatMap(Order.executionId({}), (id) =>
        RaftWorkflows.RaftWorkflows.use((workflows) => action(workflows, id))
      )
    )

  const execute = call(Order.execute({}, { discard: true }))
  const show = operate((workflows, id) => workflows.show(id))

  return {
    node,
    machine,
    events,
    reports,
    logs,
    note: (event: string) => Effect.sync(() => void events.push(event)),
    deploy,
    deployLayer,
    stopRunner,
    call,
    operate,
    execute,
    start: (code: Code) => Effect.andThen(deploy(code), execute),
    interrupt: operate((workflows, id) => workflows.interrupt(id)),
    retry: operate((workflows, id) => workflows.retry(id)),
    show,
    state: Effect.map(show, ({ state }) => state),
    /** What the workflow's code has returned, as a string; `null` unless it has completed. */
    result: Effect.map(show, ({ result }): unknown => JSON.parse(result ?? "null"))
  }
})

export type World = Effect.Success<ReturnType<typeof make>>

export const stepTest = <E>(
  title: string,
  body: (world: World) => Effect.fn.Return<void, E, Scope.Scope>
): void =>
  it.effect(title, () => {
    const logs = LogCapture.make()
    const test = Effect.scoped(Effect.flatMap(make(logs), (world) => Effect.gen(() => body(world))))
    return onVirtualTime(
      title,
      Effect.provide(test, Layer.provideMerge(ClusterMachine.layerMemory, logs.layer))
    )
  })

/** A provider whose replies are lost until `recover` is called. `call` is noted as `event` each time. */
export const makeFlakyProvider = (world: World, event: string) => {
  let isDown = true
  const reply = Effect.suspend(() => (isDown ? Effect.fail("no reply") : Effect.void))
  return {
    call: Effect.andThen(world.note(event), reply),
    recover: Effect.sync(() => {
      isDown = false
    })
  }
}
