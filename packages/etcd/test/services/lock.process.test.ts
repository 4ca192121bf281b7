/**
 * etcd's locks and elections, on a real node.
 *
 * A lock is a queue of keys. Each caller brings a lease, and writes the key `NAME/LEASE`. The oldest key
 * holds the lock, and the other callers are _waiters_. An election works the same way, and its keys have
 * values.
 */
import { lockKeyOf } from "@effect-raft/kv/unstable"
import { assert, describe, it } from "@effect/vitest"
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

/** The name of the lock or the election in all tests. */
const name = bytes("job")

/** Does what the method `Lock` does, but through the given store, into which a test has put a fault. */
const lockThrough = (kv: Kv["Service"], lease: bigint) => {
  const electionValue = undefined
  return LockQueue.acquire(kv, "job", lease, electionValue)
}

/** Starts a node, and grants a lease for each of two callers. */
const setUp = Effect.gen(function* () {
  const { etcd, kv } = yield* Nodes.startOne()
  const [firstLease, secondLease] = yield* Effect.all([
    kv.leases.grant("1 minute"),
    kv.leases.grant("1 minute")
  ])
  /** Waits until the queue has this many keys, including that of the holder. */
  const untilQueueLength = (count: number) =>
    Effect.repeat(kv.range({ prefix: "job/" }), {
      until: (found) => found.count === count,
      schedule: Schedule.spaced("5 millis")
    })
  return { etcd, kv, firstLease, secondLease, untilQueueLength }
})

describe("a lock", () => {
  it.live(
    "a held lock excludes both the store's own `Lock` and another etcd client, until it is released",
    () =>
      Effect.gen(function* () {
        const { etcd, firstLease, kv, secondLease, untilQueueLength } = yield* setUp
        const held = yield* etcd.call("Lock", { name, lease: firstLease })

        // The store's own API uses the same keys, so it finds the lock busy.
        const tryLock = Lock.withLock("job", { wait: 0 })(() => Effect.void)
        const busy = yield* Effect.flip(Effect.provideService(tryLock, Kv, kv))
        assert.strictEqual(busy.reason._tag, "LockBusy")

        // Another etcd client waits, and gets the lock no earlier than the revision of its release.
        const waiter = yield* Effect.forkChild(etcd.call("Lock", { name, lease: secondLease }))
        yield* untilQueueLength(2)
        const released = yield* etcd.call("Unlock", { key: held.key })
        const acquired = yield* Fiber.join(waiter)
        assert.strictEqual(text(acquired.key), lockKeyOf("job", secondLease))
        assert.isAtLeast(acquired.header!.revision, released.header!.revision)
      })
  )

  it.live("a waiter leaves the queue when it gives up, and fails when its lease ends", () =>
    Effect.gen(function* () {
      const { etcd, firstLease, kv, secondLease, untilQueueLength } = yield* setUp
      yield* etcd.call("Lock", { name, lease: firstLease })

      // The race cancels the call as soon as its key is in the queue.
      yield* Effect.raceFirst(etcd.call("Lock", { name, lease: secondLease }), untilQueueLength(2))
      yield* untilQueueLength(1)

      // It waits again, and this time its lease is revoked.
      const waiter = yield* Effect.forkChild(Effect.flip(etcd.call("Lock", { name, lease: secondLease })))
      yield* untilQueueLength(2)
      yield* kv.leases.revoke(secondLease)
      assert.strictEqual((yield* Fiber.join(waiter)).message, "mutex: session is expired")
    })
  )
})

describe("a lock whose store is slow, overloaded or cut off", () => {
  /** The error with which an overloaded node refuses a request. */
  const overloaded = new KvError({
    reason: new Overloaded({ bound: "queryWaitMillis", limit: 1 })
  })

  it.live("a caller that gives up while its key is being written leaves no key", () =>
    Effect.gen(function* () {
      const { firstLease, kv } = yield* setUp
      // This store writes the key, but delays its reply. The race interrupts the caller during that delay.
      const written = yield* Latch.make(false)
      const slowKv: typeof kv = {
        ...kv,
        txn: (txn, options) =>
          Effect.tap(kv.txn(txn, options), () => Effect.andThen(written.open, Effect.sleep("20 millis")))
      }
      yield* Effect.raceFirst(lockThrough(slowKv, firstLease), written.await)
      assert.strictEqual((yield* kv.range({ prefix: "job/" })).count, 0)
    })
  )

  it.live(
    "a waiter whose watch is refused because of overload keeps its place in the queue, and gets the lock",
    () =>
      Effect.gen(function* () {
        const { etcd, firstLease, kv, secondLease } = yield* setUp
        const held = yield* etcd.call("Lock", { name, lease: firstLease })
        // This store refuses the first watch, with which the waiter waits for the key before its own.
        const refused = yield* Latch.make(false)
        const refusingKv: typeof kv = {
          ...kv,
          watch: (range, options) =>
            refused.isOpen()
              ? kv.watch(range, options)
              : Stream.fromEffect(Effect.andThen(refused.open, overloaded))
        }
        const waiter = yield* Effect.forkChild(lockThrough(refusingKv, secondLease))
        yield* refused.await
        const waiterKey = lockKeyOf("job", secondLease)
        const { entries } = yield* kv.range({ prefix: waiterKey })

        yield* etcd.call("Unlock", { key: held.key })
        const { own } = yield* Fiber.join(waiter)
        assert.strictEqual(own.key, waiterKey)
        // A place in the queue is the create revision of a key, so a waiter that had joined again would have
        // another.
        assert.strictEqual(own.createRevision, entries[0]?.createRevision)
      })
  )

  it.live(
    "a waiter that gives up leaves no key, even if its first deletion is refused because of overload",
    () =>
      Effect.gen(function* () {
        const { etcd, firstLease, kv, secondLease, untilQueueLength } = yield* setUp
        yield* etcd.call("Lock", { name, lease: firstLease })
        let deletions = 0
        const refusingKv: typeof kv = {
          ...kv,
          delete: (key, options) =>
            Effect.suspend(() => {
              deletions += 1
              return deletions === 1 ? overloaded : kv.delete(key, options)
            })
        }
        // The race interrupts the waiter as soon as its key is in the queue.
        yield* Effect.raceFirst(lockThrough(refusingKv, secondLease), untilQueueLength(2))
        assert.strictEqual(deletions, 2)
        yield* untilQueueLength(1)
      })
  )

  it.live(
    "if a client's retry has got the lock, its first call does not release that lock by giving up",
    () =>
      Effect.gen(function* () {
        const { etcd, firstLease, kv, secondLease, untilQueueLength } = yield* setUp
        const held = yield* etcd.call("Lock", { name, lease: firstLease })

        // The client's first call waits at a node that is cut off, and never learns that the lock is free.
        const cutOffKv: typeof kv = { ...kv, watch: () => Stream.never }
        const firstCall = yield* Effect.forkChild(lockThrough(cutOffKv, secondLease))
        yield* untilQueueLength(2)
        yield* etcd.call("Unlock", { key: held.key })

        // Its retry has the same lease, and so the same key. It gets the lock.
        yield* etcd.call("Lock", { name, lease: secondLease })

        // A call that gives up normally deletes its key. Here that key must stay.
        yield* Fiber.interrupt(firstCall)
        assert.strictEqual((yield* kv.range({ prefix: "job/" })).count, 1)
      })
  )
})

describe("an election", () => {
  it.live(
    "an observer of an election sees each leader's values, and a leader that has resigned cannot publish one",
    () =>
      Effect.gen(function* () {
        const { etcd, firstLease, secondLease, untilQueueLength } = yield* setUp
        assert.strictEqual((yield* Effect.flip(etcd.call("Leader", { name }))).message, "election: no leader")
        const observed = yield* Stream.toQueue(etcd.stream("Observe", Stream.succeed({ name })), {
          capacity: 8
        })
        const nextValue = Effect.map(Queue.take(observed), ({ kv }) => text(kv?.value))

        // Ann becomes the leader, and Bob waits.
        const { leader } = yield* etcd.call("Campaign", { name, lease: firstLease, value: bytes("ann") })
        assert.strictEqual(yield* nextValue, "ann")
        yield* Effect.forkChild(etcd.call("Campaign", { name, lease: secondLease, value: bytes("bob") }))
        yield* untilQueueLength(2)

        // `Proclaim` replaces the value of the leader.
        yield* etcd.call("Proclaim", { leader, value: bytes("ann again") })
        assert.strictEqual(yield* nextValue, "ann again")

        // Ann resigns, and Bob takes over.
        yield* etcd.call("Resign", { leader })
        assert.strictEqual(yield* nextValue, "bob")
        assert.strictEqual(
          (yield* Effect.flip(etcd.call("Proclaim", { leader }))).message,
          "election: not leader"
        )
      })
  )
})
