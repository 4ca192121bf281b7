/** A shop. Its orders are paid, packed and sent, whichever process crashes meanwhile. */
import { Clock, Console, Cron, DateTime, Effect, Layer, Schedule, Schema } from "effect"
import { ClusterCron, ClusterSchema, Entity, MessageRetention, Singleton } from "effect/cluster"
import { Rpc } from "effect/rpc"
import { Activity, DurableClock, Workflow } from "effect/workflow"

/** Prints the time, the process and what happens there. */
const print = (text: string) =>
  Effect.flatMap(DateTime.now, (now) =>
    Console.log(`${DateTime.formatIso(now).slice(11, 23)} ${process.argv[2]} ${text}`)
  )

/** A sharded entity: the shelf of a product is on one process, and packs one order after the other. */
const Shelf = Entity.make("Shelf", [
  Rpc.make("Pack", { payload: { order: Schema.Int }, primaryKey: ({ order }) => `${order}` })
]).annotateRpcs(ClusterSchema.Persisted, true)

const ShelfLive = Shelf.toLayer({
  Pack: ({ address, payload: { order } }) =>
    Effect.gen(function* () {
      yield* print(`order ${order}: packing ${address.entityId}`)
      yield* Effect.sleep("100 millis")
      yield* print(`order ${order}: packed ${address.entityId}`)
    })
})

/** The shelf forgets after an hour what it has packed. */
const ShelfRetention = MessageRetention.make({ entity: Shelf, retention: "1 hour" })

/** A durable workflow: if its process crashes, another one continues after the last completed step. */
export const Order = Workflow.make("Order", {
  payload: { order: Schema.Int, product: Schema.String },
  success: Schema.DateTimeUtc,
  idempotencyKey: ({ order }) => `${order}`
})

const OrderLive = Order.toLayer(
  Effect.fnUntraced(function* ({ order, product }) {
    yield* Activity.make({ name: "pay", execute: print(`order ${order}: paid`) })
    const shelf = (yield* Shelf.client)(product)
    const pack = shelf.Pack({ order }).pipe(Effect.retry(Schedule.spaced("1 second")), Effect.orDie)
    yield* Activity.make({ name: "pack", execute: pack })
    yield* DurableClock.sleep({ name: "courier", duration: "3 seconds", inMemoryThreshold: 0 })
    const send = Effect.andThen(print(`order ${order}: sent`), DateTime.now)
    return yield* Activity.make({ name: "send", success: Schema.DateTimeUtc, execute: send })
  })
)

/** A singleton: the customers, on one process at a time. They order something every second. */
const Customers = Singleton.make(
  "customers",
  Effect.gen(function* () {
    yield* print("the shop opens")
    while (true) {
      const order = Math.floor((yield* Clock.currentTimeMillis) / 1000) % 1_000_000
      const product = ["apples", "bread", "cheese"][order % 3]!
      yield* print(`order ${order}: a customer wants ${product}`)
      // It fails while the processes have no quorum. The next customer tries again.
      yield* Effect.ignoreCause(Order.execute({ order, product }, { discard: true }), { log: "Warn" })
      yield* Effect.sleep("1 second")
    }
  })
)

/** A cron job: each time on one of the processes. */
const Newsletter = ClusterCron.make({
  name: "newsletter",
  cron: Cron.parseUnsafe("*/10 * * * * *"),
  execute: print("the newsletter is sent")
})

export const Shop = Layer.mergeAll(ShelfLive, ShelfRetention, OrderLive, Customers, Newsletter)
