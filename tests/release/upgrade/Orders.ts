/**
 * The workflow with which `upgrade.e2e.test.ts` and `formats/workflows.process.test.ts` check that stored
 * workflows survive an upgrade. Effect's engine finds saved steps by the names below, so the recordings
 * depend on those.
 *
 * The earlier release runs this folder too, so it may use only public APIs that both releases have.
 */
import { RaftWorkflows, type State } from "@effect-raft/workflows/RaftWorkflows"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Workflow from "effect/workflow/Workflow"

/**
 * Takes a deposit, sleeps, waits for an approval, and charges the rest. If it fails, it refunds the deposit.
 */
export const Order = Workflow.make("Order", {
  payload: { id: Schema.String, sleepMillis: Schema.Int },
  idempotencyKey: ({ id }) => id
})
export type Order = typeof Order.payloadSchema.Type

const Approval = DurableDeferred.make("approval")

export interface Options {
  /** Is called each time that an activity or a compensation is executed, with a text such as "deposit o1". */
  readonly onStep: (step: string) => void
  /** Whether the order with the id "dead" dies before its charge. */
  readonly hasBug: () => boolean
}

export const layer = ({ hasBug, onStep }: Options) =>
  Order.toLayer(
    Effect.fnUntraced(function* ({ id, sleepMillis }) {
      const step = (name: string) =>
        Activity.make({ name, execute: Effect.sync(() => onStep(`${name} ${id}`)) })
      const refund = () => Effect.sync(() => onStep(`refund ${id}`))
      // The dead order has no compensation, which would stand in the way of its retry.
      yield* id === "dead" ? step("deposit") : Workflow.withCompensation(step("deposit"), refund)
      // The low threshold makes even a short sleep store a timer.
      yield* DurableClock.sleep({ name: "wait", duration: sleepMillis, inMemoryThreshold: 1 })
      yield* DurableDeferred.await(Approval)
      if (id === "dead" && hasBug()) return yield* Effect.die(new TypeError("a bug"))
      yield* step("charge")
    })
  )

/** Starts an order unless it is stored already, and returns its execution id. */
export const start = (order: Order) => Order.execute(order, { discard: true })

export const approve = (executionId: string) =>
  DurableDeferred.succeed(Approval, {
    token: DurableDeferred.tokenFromExecutionId(Approval, { workflow: Order, executionId }),
    value: undefined
  })

export const awaitState = (executionId: string, state: State) =>
  Effect.repeat(
    RaftWorkflows.use(({ show }) => show(executionId)),
    { until: (details) => details.state === state, schedule: Schedule.spaced("20 millis") }
  )
