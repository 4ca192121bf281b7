/**
 * Records sleeping, dead and waiting workflows whose children are shared with other workflows, and starts a
 * node on such a recording. A _purchase_ is a workflow that awaits a _payment_, its child. If an upgrade lost
 * a payment that a purchase still needs, the replay of that purchase would pay again.
 *
 * The recording has the data directory `data`, and `all.backup` with the same state. Each kind of purchase is
 * in the directory twice: once in its snapshot, and once in the log that follows.
 *
 * Effect's engine finds saved steps by the names below, so the recordings depend on those.
 */
import * as path from "node:path"
import type { RaftConfig } from "@effect-raft/core/RaftConfig"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { RaftWorkflows, type State, type Step } from "@effect-raft/workflows/RaftWorkflows"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as Workflow from "effect/workflow/Workflow"
import * as Orders from "../upgrade/Orders.ts"
import { writeBackup } from "./BackupFile.ts"
import { startingAt } from "./RecordingClock.ts"
import * as Workflows from "./Workflows.ts"

/** Pays, and then sleeps if it is slow. */
const Payment = Workflow.make("Payment", {
  payload: { id: Schema.String, isSlow: Schema.Boolean },
  idempotencyKey: ({ id }) => id
})

/** Reserves, awaits its payment, does what `afterPayment` says, and ships. */
export const Purchase = Workflow.make("Purchase", {
  payload: {
    id: Schema.String,
    payment: Payment.payloadSchema,
    afterPayment: Schema.Literals(["ship", "sleep", "die"])
  },
  idempotencyKey: ({ id }) => id
})
type Purchase = typeof Purchase.payloadSchema.Type

export interface RecordedPurchase {
  readonly purchase: Purchase
  /** The state in which the recording has left it. */
  readonly state: State
}

/** The purchases in one part of the directory, in the order in which they start. */
const purchasesIn = (part: "snapshot" | "log"): ReadonlyArray<RecordedPurchase> => {
  const make = (id: string, payment: string, afterPayment: Purchase["afterPayment"], state: State) => ({
    purchase: {
      id: `${part}/${id}`,
      payment: { id: `${part}/${payment}`, isSlow: payment === "slow" },
      afterPayment
    },
    state
  })
  return [
    // A sleeping purchase has read a payment that another one had finished.
    make("payer-a", "a", "ship", "completed"),
    make("sleeping-reader", "a", "sleep", "suspended"),
    // A dead purchase has done the same.
    make("payer-b", "b", "ship", "completed"),
    make("dead-reader", "b", "die", "failed"),
    // These two have their payments to themselves.
    make("sleeping-payer", "c", "sleep", "suspended"),
    make("dead-payer", "d", "die", "failed"),
    // Two purchases wait for one payment, which sleeps.
    make("waiting-payer", "slow", "ship", "suspended"),
    make("waiting-reader", "slow", "ship", "suspended")
  ]
}

export const purchases: ReadonlyArray<RecordedPurchase> = [...purchasesIn("snapshot"), ...purchasesIn("log")]

const sleep = DurableClock.sleep({ name: "wait", duration: "1 hour" })

/** The node with both workflows. `hasBug` says whether the purchases that should die still do. */
export const layer = (directory: string, { hasBug, onStep }: Orders.Options, config?: RaftConfig) => {
  const step = (name: string, id: string) =>
    Activity.make({ name, execute: Effect.sync(() => onStep(`${name} ${id}`)) })
  const payments = Payment.toLayer(
    Effect.fnUntraced(function* ({ id, isSlow }) {
      yield* step("pay", id)
      if (isSlow) yield* sleep
    })
  )
  const purchasing = Purchase.toLayer(
    Effect.fnUntraced(function* ({ afterPayment, id, payment }) {
      yield* step("reserve", id)
      yield* Payment.execute(payment)
      if (afterPayment === "sleep") yield* sleep
      if (afterPayment === "die" && hasBug()) return yield* Effect.die(new TypeError("a bug"))
      yield* step("ship", id)
    })
  )
  return Layer.provideMerge(Layer.merge(payments, purchasing), Workflows.layerNode(directory, config))
}

/** Waits until a stored purchase is in this state. */
export const awaitState = (purchase: Purchase, state: State) =>
  Effect.flatMap(Purchase.executionId(purchase), (id) => Orders.awaitState(id, state))

const poll = <A, E, R>(effect: Effect.Effect<A, E, R>, until: (value: A) => boolean) =>
  Effect.repeat(effect, { until, schedule: Schedule.spaced("20 millis") })

const show = (id: string) => RaftWorkflows.use((workflows) => workflows.show(id))

/** Whether a step is the sleep of a purchase, or a payment that sleeps. */
const isSleeping = ({ kind, state }: Step): boolean =>
  kind === "timer" || (kind === "child" && state === "suspended")

/** Starts the purchases of one part, each after the previous one has reached its recorded state. */
const startPurchases = Effect.fnUntraced(function* (part: "snapshot" | "log") {
  for (const { purchase, state } of purchasesIn(part)) {
    const id = yield* Purchase.execute(purchase, { discard: true })
    // A purchase is also suspended for a moment while a quick payment runs, so first wait for the sleep.
    if (state === "suspended") yield* poll(show(id), ({ steps }) => steps.some(isSleeping))
    yield* Orders.awaitState(id, state)
  }
})

/** Waits until a snapshot has replaced all entries that the node has applied so far. */
const awaitSnapshot = Effect.gen(function* () {
  const { log, status } = yield* RaftNode
  const { appliedIndex } = yield* status
  yield* poll(log, ({ baseIndex }) => baseIndex >= appliedIndex)
})

/** Writes the recording to `directory`. The node runs three times, and takes snapshots only in the second. */
export const record = (directory: string) => {
  const node = (config?: RaftConfig) =>
    layer(path.join(directory, "data"), { onStep: () => {}, hasBug: () => true }, config)
  return Effect.gen(function* () {
    yield* Effect.provide(startPurchases("snapshot"), node())
    yield* Effect.provide(awaitSnapshot, node({ snapshotEveryEntries: 1, snapshotTrailingEntries: 0 }))
    yield* Effect.provide(
      Effect.andThen(startPurchases("log"), writeBackup(path.join(directory, "all.backup"))),
      node()
    )
  }).pipe(startingAt("2026-03-01T01:30:00Z"))
}
