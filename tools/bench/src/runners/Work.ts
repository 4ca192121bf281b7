/** What the runners do: answer persisted requests, and sleep durably. */
import { ClusterMachine } from "@effect-raft/cluster"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as Entity from "effect/cluster/Entity"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as Workflow from "effect/workflow/Workflow"

export const Echo = Entity.make("Echo", [
  Rpc.make("Say", { payload: { text: Schema.String }, success: Schema.String }).annotate(
    ClusterSchema.Persisted,
    true
  ),
  /** The last committed entry of the log; 0 where the runner is not a node. */
  Rpc.make("CommitIndex", { success: Schema.Finite })
])

const EchoLive = Echo.toLayer(
  Effect.gen(function* () {
    const node = yield* Effect.serviceOption(ClusterMachine.Node)
    return Echo.of({
      Say: ({ payload }) => Effect.succeed(payload.text),
      CommitIndex: () =>
        Option.isNone(node)
          ? Effect.succeed(0)
          : Effect.orDie(Effect.map(node.value.status, ({ commitIndex }) => commitIndex))
    })
  })
)

export const napMillis = 2000

/** Sleeps durably, and answers how many milliseconds late it woke. */
export const Nap = Workflow.make("Nap", {
  payload: { id: Schema.String },
  success: Schema.Finite,
  idempotencyKey: ({ id }) => id
})

const nowMillis = Effect.map(DateTime.now, DateTime.toEpochMillis)

const NapLive = Nap.toLayer(
  Effect.fnUntraced(function* () {
    const fromMillis = yield* Activity.make({ name: "begin", success: Schema.Finite, execute: nowMillis })
    yield* DurableClock.sleep({ name: "nap", duration: napMillis, inMemoryThreshold: 0 })
    return (yield* nowMillis) - fromMillis - napMillis
  })
)

export const layer = Layer.merge(EchoLive, NapLive)
