import { lockKeyOf } from "@effect-raft/kv/unstable"
import { assert, it } from "@effect/vitest"
import { Overloaded } from "@effect-raft/core/RaftError"
import { Kv } from "@effect-raft/kv/Kv"
import { KvError } from "@effect-raft/kv/KvError"
import * as Lock from "@effect-raft/kv/Lock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as LockQueue from "../../src/internal/services/LockQueue.ts"
import * as Nodes from "../support/Nodes.ts"
import { bytes, text } from "../support/Nodes.ts"

const name = bytes("job")

const setUp = Effect.gen(function* () {
  const { etcd, kv } = yield* Nodes.one()
  const [first, second] = yield* Effect.all([kv.leases.grant("1 minute"), kv.leases.grant("1 minute")])
  const untilKeys = (count: number) =>
    Effect.repeat(kv.range({ prefix: "job/" }), {
      until: (found) => found.count === count,
      schedule: Schedule.spaced("5 millis")
    })
  return { etcd, kv, first, second, untilKeys }
})

it.live("a lock is held by one caller at a time, also against the store's own locks", () =>
  Effect.gen(function* () {
    const { etcd, first, kv, second, untilKeys } = yield* setUp
    const held = yield* etcd.call("Lock", { name, lease: first })
    const busy = yield* Effect.flip(
      Effect.provideService(
        Lock.withLock("job", { wait: 0 })(() => Effect.void),
        Kv,
        kv
      )
    )
    assert.strictEqual(busy.reason._tag, "LockBusy")

    const waiter = yield* Effect.forkChild(etcd.call("Lock", { name, lease: second }))
    yield* untilKeys(2)
    const released = yield* etcd.call("Unlock", { key: held.key })
    const next = yield* Fiber.join(waiter)
    assert.strictEqual(text(next.key), lockKeyOf("job", second))
    assert.isAtLeast(next.header!.revision, released.header!.revision)
  })
)

it.live("a waiter leaves the queue when it gives up, and fails when its lease ends", () =>
  Effect.gen(function* () {
    const { etcd, first, kv, second, untilKeys } = yield* setUp
    yield* etcd.call("Lock", { name, lease: first })
    yield* Effect.raceFirst(etcd.call("Lock", { name, lease: second }), untilKeys(2))
    yield* untilKeys(1)

    const waiter = yield* Effect.forkChild(Effect.flip(etcd.call("Lock", { name, lease: second })))
    yield* untilKeys(2)
    yield* kv.leases.revoke(second)
    assert.strictEqual((yield* Fiber.join(waiter)).message, "mutex: session is expired")
  })
)

it.live("a caller that gives up while its key is being written leaves no key", () =>
  Effect.gen(function* () {
    const { first, kv } = yield* setUp
    const proposed = yield* Latch.make(false)
    const slow: typeof kv = {
      ...kv,
      txn: (txn, options) =>
        Effect.tap(kv.txn(txn, options), () => Effect.andThen(proposed.open, Effect.sleep("20 millis")))
    }
    yield* Effect.raceFirst(LockQueue.acquire(slow, "job", first, undefined), proposed.await)
    assert.strictEqual((yield* kv.range({ prefix: "job/" })).count, 0)
  })
)

const overloaded = new KvError({
  reason: new Overloaded({ bound: "queryWaitMillis", limit: 1 })
})

it.live("a waiter whose read is refused in a load spike keeps its place, and gets the lock", () =>
  Effect.gen(function* () {
    const { etcd, first, kv, second } = yield* setUp
    const held = yield* etcd.call("Lock", { name, lease: first })
    const refused = yield* Latch.make(false)
    const refusing: typeof kv = {
      ...kv,
      watch: (range, options) =>
        refused.isOpen()
          ? kv.watch(range, options)
          : Stream.fromEffect(Effect.andThen(refused.open, overloaded))
    }
    const waiter = yield* Effect.forkChild(LockQueue.acquire(refusing, "job", second, undefined))
    yield* refused.await
    yield* etcd.call("Unlock", { key: held.key })
    assert.strictEqual((yield* Fiber.join(waiter)).own.key, lockKeyOf("job", second))
  })
)

it.live("a waiter that gives up leaves no key, although its first deletion is refused in a load spike", () =>
  Effect.gen(function* () {
    const { etcd, first, kv, second, untilKeys } = yield* setUp
    yield* etcd.call("Lock", { name, lease: first })
    let attempts = 0
    const refusing: typeof kv = {
      ...kv,
      delete: (key, options) =>
        Effect.suspend(() => (++attempts === 1 ? overloaded : kv.delete(key, options)))
    }
    yield* Effect.raceFirst(LockQueue.acquire(refusing, "job", second, undefined), untilKeys(2))
    assert.strictEqual(attempts, 2)
    yield* untilKeys(1)
  })
)

it.live("a retry that gets the lock keeps it when the first call gives up late", () =>
  Effect.gen(function* () {
    const { etcd, first, kv, second, untilKeys } = yield* setUp
    const held = yield* etcd.call("Lock", { name, lease: first })
    // The node of the first call hears of no changes.
    const cutOff: typeof kv = { ...kv, watch: () => Stream.never }
    const firstCall = yield* Effect.forkChild(LockQueue.acquire(cutOff, "job", second, undefined))
    yield* untilKeys(2)
    yield* etcd.call("Unlock", { key: held.key })
    yield* etcd.call("Lock", { name, lease: second })
    yield* Fiber.interrupt(firstCall)
    assert.strictEqual((yield* kv.range({ prefix: "job/" })).count, 1)
  })
)

it.live("an observer sees each leader and what it proclaims, and a previous leader cannot proclaim", () =>
  Effect.gen(function* () {
    const { etcd, first, second, untilKeys } = yield* setUp
    assert.strictEqual((yield* Effect.flip(etcd.call("Leader", { name }))).message, "election: no leader")
    const observed = yield* Stream.toQueue(etcd.stream("Observe", Stream.succeed({ name })), { capacity: 8 })
    const next = Effect.map(Queue.take(observed), ({ kv }) => text(kv?.value))

    const { leader } = yield* etcd.call("Campaign", { name, lease: first, value: bytes("ann") })
    assert.strictEqual(yield* next, "ann")
    yield* Effect.forkChild(etcd.call("Campaign", { name, lease: second, value: bytes("bob") }))
    yield* untilKeys(2)
    yield* etcd.call("Proclaim", { leader, value: bytes("ann again") })
    assert.strictEqual(yield* next, "ann again")
    yield* etcd.call("Resign", { leader })
    assert.strictEqual(yield* next, "bob")
    assert.strictEqual(
      (yield* Effect.flip(etcd.call("Proclaim", { leader }))).message,
      "election: not leader"
    )
  })
)
