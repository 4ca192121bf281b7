/**
 * Tests `Lock.withLock` and `Election` on a cluster of three nodes in virtual time. Fibers play the competing
 * processes, and record what happens to them in `events`.
 *
 * Each process that wants the lock `deploy` writes the key `deploy/ID`, which is attached to its lease with
 * the id `ID`. These keys, in the order of their creation, are the lock's _queue_, and the first one holds
 * the lock. An election works in the same way, and its leader is the holder. That leader has nothing to do
 * with Raft's.
 */
import { Overloaded } from "@effect-raft/core/RaftError"
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import { assert, describe, it } from "@effect/vitest"
import * as Array from "effect/Array"
import * as Clock from "effect/Clock"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Election from "../src/Election.ts"
import { Kv } from "../src/Kv.ts"
import * as Lock from "../src/Lock.ts"
import { heldBy } from "../src/internal/LockQueue.ts"
import * as Txn from "../src/Txn.ts"
import * as KvNodes from "./support/KvNodes.ts"
import { because } from "../src/internal/Errors.ts"
import { includesSlow, scaled } from "../../../tools/vitest/Scale.ts"

/**
 * Starts a cluster. Its `kv(nodeId)` is the service on a node, by default the first, and its `drive` runs an
 * effect and advances the time until it ends.
 */
const start = Effect.gen(function* () {
  const cluster = yield* KvNodes.make("lock")
  /** What has happened so far, in order. */
  const events: Array<string> = []
  /** The fencing token with which each task has last begun, by the task's name. */
  const tokens = new Map<string, number>()
  /** Returns the events so far, and removes them from `events`. */
  const takeEvents = () => events.splice(0)
  const note = (event: string) =>
    Effect.sync(() => {
      events.push(event)
    })
  /** Starts a process in the background, with the `Kv` of the node `at`. */
  const spawn = <A, E>(effect: Effect.Effect<A, E, Kv>, at?: NodeId) =>
    Effect.forkChild(Effect.provideService(effect, Kv, cluster.kv(at)), { startImmediately: true })
  /** Work to do under a lock. It takes `duration`, and notes when it begins, ends or is interrupted. */
  const task =
    (name: string, duration: Duration.Input) =>
    ({ fencingToken }: Lock.Held) =>
      Effect.gen(function* () {
        tokens.set(name, fencingToken)
        yield* note(`${name} begins`)
        yield* Effect.sleep(duration)
        yield* note(`${name} ends`)
      }).pipe(Effect.onInterrupt(() => note(`${name} is interrupted`)))
  /** Reads the queue of a lock or an election. Its first entry is the holder's. */
  const readQueue = (name: string) =>
    Effect.map(cluster.drive(Stream.runCollect(cluster.kv().entries({ prefix: `${name}/` }))), (entries) =>
      entries.toSorted((one, other) => one.createRevision - other.createRevision)
    )
  return { ...cluster, events, takeEvents, tokens, note, spawn, task, readQueue }
})

/** A clock that follows the test's virtual time exactly, until it is paused. */
const makePausableClock = Effect.gen(function* () {
  const driftPerMille = 0
  return new NodeClock(yield* Clock.Clock, driftPerMille)
})

describe("a lock that processes wait for", () => {
  it.effect.each([
    ["silently", {}],
    ["with a limit", { wait: "1 hour" }]
  ] as const)("sends each process that waits %s only a few entries of the queue", ([, options]) =>
    Effect.gen(function* () {
      const { drive, kv } = yield* start
      const waiters = 10
      let entriesRead = 0
      const range: Kv["Service"]["range"] = (...args) =>
        Effect.tap(kv().range(...args), ({ entries }) =>
          Effect.sync(() => {
            entriesRead += entries.length
          })
        )
      yield* Lock.withLock(
        "deploy",
        options
      )(Effect.sleep("10 millis")).pipe(
        Effect.replicateEffect(waiters, { concurrency: "unbounded" }),
        Effect.provideService(Kv, { ...kv(), range }),
        drive
      )
      // A waiter reads its own key and its predecessor, perhaps the holder, and at its turn its own key
      // again.
      assert.isAtMost(entriesRead, 4 * waiters)
      assert.isAtLeast(entriesRead, waiters)
    })
  )

  // The store refuses to sort more than 20,000 keys.
  it.effect.each(includesSlow ? [3, 20_001] : [3])(
    "finds its holder among %i other keys with the same prefix",
    (otherKeys) =>
      Effect.gen(function* () {
        const { advance, drive, events, kv, note, spawn, task } = yield* start
        // One key is older than the holder's, and the others lie between the holder's and the waiter's.
        yield* drive(kv().put("deploy/notes", new Uint8Array()))
        yield* spawn(Lock.withLock("deploy", { value: "first" })(task("first", "5 seconds")))
        yield* advance("100 millis")
        const puts = Array.makeBy(otherKeys - 1, (at) => Txn.put(`deploy/notes/${at}`, new Uint8Array()))
        yield* drive(Effect.forEach(Array.chunksOf(puts, 125), (then) => kv().txn({ then })))

        const onWait = (holder: string) => note(`waits for ${holder}`)
        yield* spawn(Lock.withLock("deploy", { onWait })(task("second", "1 second")))
        yield* advance("7 seconds")
        assert.deepStrictEqual(events, [
          "first begins",
          "waits for first",
          "first ends",
          "second begins",
          "second ends"
        ])
      })
  )

  if (includesSlow)
    it.effect("fails a waiter with LockBusy when its `wait` is over, and passes to the next one", () =>
      Effect.gen(function* () {
        const { advance, events, note, spawn, task } = yield* start
        // "first" holds the lock until second 10.
        yield* spawn(Lock.withLock("deploy", { value: "first" })(task("first", "10 seconds")))
        yield* advance("1 second")

        // "hasty" waits from second 1 to 6, and "patient" from second 2 to 11 at most.
        const onWait = (holder: string) => note(`waits for ${holder}`)
        const hasty = yield* spawn(
          Effect.flip(Lock.withLock("deploy", { wait: "5 seconds", onWait })(task("hasty", "1 second")))
        )
        yield* advance("1 second")
        yield* spawn(Lock.withLock("deploy", { wait: "9 seconds" })(task("patient", "60 seconds")))
        yield* advance("3 seconds")
        // At second 5, "hasty" is still waiting.
        assert.isUndefined(hasty.pollUnsafe())

        yield* advance("70 seconds")
        assert.deepInclude((yield* Fiber.join(hasty)).reason, { _tag: "LockBusy", holder: "first" })
        assert.deepStrictEqual(events, [
          "first begins",
          "waits for first",
          "first ends",
          "patient begins",
          "patient ends"
        ])
      })
    )

  it.effect("is held by one process at a time, in the order in which they asked for it", () =>
    Effect.gen(function* () {
      const { advance, events, kv, nodeIds, spawn, takeEvents, task, tokens } = yield* start
      const taskSeconds = scaled(60)

      // A process on each node asks for the lock, one after the other.
      for (const nodeId of nodeIds) {
        yield* spawn(Lock.withLock("deploy")(task(nodeId, `${taskSeconds} seconds`)), nodeId)
        yield* advance("100 millis")
      }

      // "deploy/eu" is a different lock, although its keys also begin with "deploy/". So it is free.
      yield* spawn(Lock.withLock("deploy/eu")(task("eu", "1 second")))
      yield* advance("500 millis")
      assert.deepStrictEqual(takeEvents(), ["n1 begins", "eu begins"])

      // The three take turns, and their fencing tokens rise.
      yield* advance(`${4 * taskSeconds} seconds`)
      assert.deepStrictEqual(events, ["eu ends", "n1 ends", "n2 begins", "n2 ends", "n3 begins", "n3 ends"])
      assert.isBelow(tokens.get("n1")!, tokens.get("n2")!)
      assert.isBelow(tokens.get("n2")!, tokens.get("n3")!)

      // No key is left behind.
      const remainingKeys = yield* Effect.forkChild(Stream.runCollect(kv().entries({ prefix: "" })))
      yield* advance("1 second")
      assert.deepStrictEqual(yield* Fiber.join(remainingKeys), [])
    })
  )

  if (includesSlow)
    it.effect("is taken and passed on by clients that cannot open more streams", () =>
      Effect.gen(function* () {
        const { advance, events, kv, task } = yield* start
        // Every stream is refused, as it is for a client that has reached its limit.
        const refused = Stream.fail(because(new Overloaded({ bound: "maxStreams", limit: 1024 })))
        const withoutStreams = {
          ...kv(),
          entries: () => refused,
          follow: () => refused,
          watch: () => refused
        }
        for (const name of ["one", "two"]) {
          const locked = Effect.provideService(
            Lock.withLock("deploy")(task(name, "5 seconds")),
            Kv,
            withoutStreams
          )
          yield* Effect.forkChild(locked, { startImmediately: true })
          yield* advance("100 millis")
        }
        yield* advance("20 seconds")
        assert.deepStrictEqual(events, ["one begins", "one ends", "two begins", "two ends"])
      })
    )

  it.effect("waits for a holder that uses etcd's client, even after that holder has rewritten its key", () =>
    Effect.gen(function* () {
      const { advance, drive, events, kv, spawn, task } = yield* start

      // Take the lock as etcd's client does. It writes the lease's id in hexadecimal, without leading zeros.
      const key = "deploy/94d7a1b2c3d4e0f"
      const lease = yield* drive(kv().leases.grant("1 hour", { id: 0x094d_7a1b_2c3d_4e0fn }))
      yield* drive(kv().put(key, new Uint8Array(), { lease }))
      yield* spawn(Lock.withLock("deploy")(task("a", "1 second")))
      yield* advance("1 second")

      // etcd's `Proclaim` rewrites the key to publish a new value. The key keeps its place in the queue.
      yield* drive(kv().put(key, Uint8Array.of(1), { lease }))
      yield* advance("5 seconds")
      assert.deepStrictEqual(events, [])

      // The condition for the rewritten key holds, so that holder can use it to release the lock.
      const { condition } = heldBy(Option.getOrThrow(yield* drive(kv().get(key))))
      assert.isTrue((yield* drive(kv().txn({ if: [condition], then: [Txn.delete(key)] }))).succeeded)
      yield* advance("2 seconds")
      assert.deepStrictEqual(events, ["a begins", "a ends"])
    })
  )

  it.effect("is not given to a process whose key was overwritten while it waited", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      const { advance, events, kv, spawn, task } = cluster
      yield* spawn(Lock.withLock("deploy")(task("a", "10 seconds")))
      yield* advance("1 second")
      const waiting = yield* spawn(Effect.flip(Lock.withLock("deploy")(task("b", "1 second"))))
      yield* advance("1 second")

      // Overwrite the key of "b", the second in the queue, and leave it attached to its lease.
      const [, waiterEntry] = yield* cluster.readQueue("deploy")
      const { key, lease } = waiterEntry!
      yield* cluster.drive(kv().put(key, new Uint8Array(), { lease: lease! }))
      yield* advance("10 seconds")
      assert.deepStrictEqual(events, ["a begins", "a ends"])
      assert.match((yield* Fiber.join(waiting)).message, /was deleted or overwritten by another process/)
    })
  )

  it.effect("skips a process that was interrupted while it waited", () =>
    Effect.gen(function* () {
      const { advance, events, spawn, task } = yield* start
      yield* spawn(Lock.withLock("deploy")(task("a", "10 seconds")))
      yield* advance("1 second")
      const interrupted = yield* spawn(Lock.withLock("deploy")(task("b", "10 seconds")))
      yield* advance("1 second")
      yield* spawn(Lock.withLock("deploy")(task("c", "10 seconds")))
      yield* advance("1 second")

      // "a" ends at second 10. At second 11, the lease of "b", with its TTL of 10 seconds, could not have
      // expired yet.
      yield* Fiber.interrupt(interrupted)
      yield* advance("8 seconds")
      assert.deepStrictEqual(events, ["a begins", "a ends", "c begins"])
      // Let "c" finish and release the lock.
      yield* advance("10 seconds")
    })
  )
})

describe("a lock that its holder loses", () => {
  if (includesSlow)
    it.effect("interrupts a holder that is cut off, and only then passes to the waiter", () =>
      Effect.gen(function* () {
        const cluster = yield* start
        const { advance, events, network, nodeIds, spawn, task } = cluster
        const leader = yield* cluster.awaitLeader()
        const [holderNode, waiterNode] = nodeIds.filter((nodeId) => nodeId !== leader) as [NodeId, NodeId]
        yield* spawn(Effect.exit(Lock.withLock("deploy")(task("holder", "10 minutes"))), holderNode)
        yield* advance("1 second")
        yield* spawn(Lock.withLock("deploy")(task("waiter", "1 second")), waiterNode)
        yield* advance("1 minute")

        network.partition([[holderNode], [leader, waiterNode]])
        yield* advance("1 minute")
        assert.deepStrictEqual(events, [
          "holder begins",
          "holder is interrupted",
          "waiter begins",
          "waiter ends"
        ])
      })
    )

  if (includesSlow)
    it.effect("has a condition that refuses the write of a holder that was suspended and has lost it", () =>
      Effect.gen(function* () {
        const { advance, kv, spawn } = yield* start
        // The clock of the old holder. Pausing it stops that process's timers, and so the renewals of its
        // lease.
        const clock = yield* makePausableClock
        /** Who has tried to write, and whether the write succeeded. */
        const writes: Array<{ readonly name: string; readonly succeeded: boolean }> = []
        /**
         * Writes after a second, if the lock is still held. The loss of the lock cannot interrupt this task,
         * just as it cannot call back a request that was already sent.
         */
        const write = (name: string) => (held: Lock.Held) =>
          kv()
            .txn({ if: [held.condition], then: [Txn.put("version", new TextEncoder().encode(name))] })
            .pipe(
              Effect.tap(({ succeeded }) =>
                Effect.sync(() => {
                  writes.push({ name, succeeded })
                })
              ),
              Effect.delay("1 second"),
              Effect.uninterruptible
            )

        // "old" gets the lock, and is suspended before it writes.
        const suspended = Lock.withLock("deploy")(write("old")).pipe(
          Effect.provideService(Clock.Clock, clock)
        )
        yield* spawn(Effect.exit(suspended))
        yield* advance("100 millis")
        clock.pause()

        // Its lease expires, so "new" gets the lock and writes.
        yield* spawn(Lock.withLock("deploy")(write("new")))
        yield* advance("1 minute")
        assert.deepStrictEqual(writes, [{ name: "new", succeeded: true }])

        // "old" continues with its write.
        clock.resume()
        yield* advance("2 seconds")
        assert.deepStrictEqual(writes, [
          { name: "new", succeeded: true },
          { name: "old", succeeded: false }
        ])
      })
    )

  it.effect.each(["deleted", "overwritten"])(
    "interrupts its holder and passes to the waiter when the holder's key is %s",
    (change) =>
      Effect.gen(function* () {
        const cluster = yield* start
        const { advance, events, kv, spawn, task } = cluster
        const holder = yield* spawn(Effect.flip(Lock.withLock("deploy")(task("a", "10 minutes"))))
        yield* advance("1 second")
        yield* spawn(Lock.withLock("deploy")(task("b", "1 second")))
        yield* advance("1 second")

        const [holderEntry] = yield* cluster.readQueue("deploy")
        const { key } = holderEntry!
        if (change === "deleted") yield* cluster.drive(kv().delete(key))
        else yield* cluster.drive(kv().put(key, new Uint8Array()))
        yield* advance("3 seconds")

        assert.strictEqual(events[1], "a is interrupted")
        assert.deepStrictEqual(events.toSorted(), ["a begins", "a is interrupted", "b begins", "b ends"])
        assert.match(
          (yield* Fiber.join(holder)).message,
          // The message names the lease by its 16 hexadecimal digits, and the key that ends with the same id.
          /^Lease (\w{16}) was lost: deploy\/\1 was deleted or overwritten/
        )
      })
  )
})

if (includesSlow)
  describe("an election", () => {
    it.effect("passes on when the leader's lease is revoked, and the old leader is elected again later", () =>
      Effect.gen(function* () {
        const cluster = yield* start
        const { advance, events, kv, note, spawn, takeEvents, task } = cluster
        const noteLeaders = Election.observe("cron").pipe(
          Stream.runForEach((leader) =>
            note(Option.match(leader, { onNone: () => "no leader", onSome: ({ value }) => `${value} leads` }))
          )
        )
        const observer = yield* spawn(noteLeaders)
        yield* advance("1 second")

        // Two candidates each want to lead for 30 seconds. "a" is the first.
        const candidates = []
        for (const name of ["a", "b"]) {
          candidates.push(
            yield* spawn(Election.runWhileLeader("cron", { value: name })(task(name, "30 seconds")))
          )
          yield* advance("1 second")
        }

        // Revoke the lease of "a", whose key sorts first. "b" takes over.
        const revokeFirstLease = kv()
          .entries({ prefix: "cron/" })
          .pipe(
            Stream.runHead,
            Effect.flatMap((first) => kv().leases.revoke(Option.getOrThrow(first).lease!))
          )
        yield* cluster.drive(revokeFirstLease)
        yield* advance("20 seconds")
        assert.deepStrictEqual(takeEvents(), [
          "no leader",
          "a leads",
          "a begins",
          "b leads",
          "a is interrupted",
          "b begins"
        ])

        // "a" has joined the queue again, so it starts over when "b" is done.
        yield* advance("1 minute")
        assert.deepStrictEqual(events, ["b ends", "a leads", "a begins", "a ends", "no leader"])
        yield* Fiber.awaitAll(candidates)
        yield* Fiber.interrupt(observer)
      })
    )
  })
