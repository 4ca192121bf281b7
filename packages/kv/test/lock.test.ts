/** Locks and elections in a cluster in virtual time. */
import { Overloaded } from "@effect-raft/core/RaftError"
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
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

/** A cluster, and what happened to the holders of its locks. */
const start = Effect.gen(function* () {
  const cluster = yield* KvNodes.make("lock")
  const events: Array<string> = []
  const tokens: Array<number> = []
  const note = (event: string) => Effect.sync(() => void events.push(event))
  /** Begins to run a process at a node. */
  const run = <A, E>(effect: Effect.Effect<A, E, Kv>, at?: NodeId) =>
    Effect.forkChild(Effect.provideService(effect, Kv, cluster.kv(at)), { startImmediately: true })
  /** A task that notes when it begins and ends. */
  const task =
    (name: string, seconds: number) =>
    ({ fencingToken }: Lock.Held) =>
      Effect.gen(function* () {
        tokens.push(fencingToken)
        yield* note(`${name} begins`)
        yield* Effect.sleep(seconds * 1000)
        yield* note(`${name} ends`)
      }).pipe(Effect.onInterrupt(() => note(`${name} is interrupted`)))
  return { ...cluster, events, tokens, note, run, task }
})

describe("a lock", () => {
  if (includesSlow)
    it.effect("is waited for as long as `wait` says, and a waiter that gives up leaves the queue", () =>
      Effect.gen(function* () {
        const { advance, events, note, run, task } = yield* start
        yield* run(Lock.withLock("deploy", { value: "first" })(task("first", 10)))
        yield* advance("1 second")
        const onWait = (holder: string) => note(`waits for ${holder}`)
        const hasty = yield* run(
          Effect.flip(Lock.withLock("deploy", { wait: "5 seconds", onWait })(task("hasty", 1)))
        )
        yield* advance("1 second")
        yield* run(Lock.withLock("deploy", { wait: "9 seconds" })(task("patient", 60)))
        yield* advance("3 seconds")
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
      const { advance, events, kv, nodeIds, run, task, tokens } = yield* start
      for (const nodeId of nodeIds) {
        yield* run(Lock.withLock("deploy")(task(nodeId, scaled(60))), nodeId)
        yield* advance("100 millis")
      }
      // It has another name.
      yield* run(Lock.withLock("deploy/eu")(task("eu", 1)))
      yield* advance("500 millis")
      assert.deepStrictEqual(events.splice(0), ["n1 begins", "eu begins"])
      tokens.splice(1)
      yield* advance(`${4 * scaled(60)} seconds`)
      assert.deepStrictEqual(events, ["eu ends", "n1 ends", "n2 begins", "n2 ends", "n3 begins", "n3 ends"])
      assert.deepStrictEqual(
        tokens,
        tokens.toSorted((one, other) => one - other)
      )
      const left = yield* Effect.forkChild(Stream.runCollect(kv().entries({ prefix: "" })))
      yield* advance("1 second")
      assert.deepStrictEqual(yield* Fiber.join(left), [])
    })
  )

  if (includesSlow)
    it.effect("is taken and passed on by clients that cannot open more streams", () =>
      Effect.gen(function* () {
        const { advance, events, kv, task } = yield* start
        const refused = Stream.fail(because(new Overloaded({ bound: "maxStreams", limit: 1024 })))
        const full = { ...kv(), entries: () => refused, follow: () => refused, watch: () => refused }
        for (const name of ["one", "two"]) {
          const locked = Effect.provideService(Lock.withLock("deploy")(task(name, 5)), Kv, full)
          yield* Effect.forkChild(locked, { startImmediately: true })
          yield* advance("100 millis")
        }
        yield* advance("20 seconds")
        assert.deepStrictEqual(events, ["one begins", "one ends", "two begins", "two ends"])
      })
    )

  if (includesSlow)
    it.effect("passes on when its holder is cut off, after the holder was interrupted", () =>
      Effect.gen(function* () {
        const cluster = yield* start
        const { advance, events, network, nodeIds, run, task } = cluster
        const leader = yield* cluster.awaitLeader()
        const [holder, waiter] = nodeIds.filter((nodeId) => nodeId !== leader) as [NodeId, NodeId]
        yield* run(Effect.exit(Lock.withLock("deploy")(task("holder", 600))), holder)
        yield* advance("1 second")
        yield* run(Lock.withLock("deploy")(task("waiter", 1)), waiter)
        yield* advance("1 minute")
        network.partition([[holder], [leader, waiter]])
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
    it.effect("protects its data from a holder that was suspended and continues too late", () =>
      Effect.gen(function* () {
        const { advance, kv, run } = yield* start
        const clock = new NodeClock(yield* Clock.Clock, 0)
        const writes: Array<readonly [string, boolean]> = []
        /** Nothing interrupts this task, like a request that was already sent. */
        const write = (name: string) => (held: Lock.Held) =>
          kv()
            .txn({ if: [held.condition], then: [Txn.put("version", new TextEncoder().encode(name))] })
            .pipe(
              Effect.tap(({ succeeded }) => Effect.sync(() => void writes.push([name, succeeded]))),
              Effect.delay("1 second"),
              Effect.uninterruptible
            )
        const suspended = Lock.withLock("deploy")(write("old")).pipe(
          Effect.provideService(Clock.Clock, clock)
        )
        yield* run(Effect.exit(suspended))
        yield* advance("100 millis")
        clock.pause()
        yield* run(Lock.withLock("deploy")(write("new")))
        yield* advance("1 minute")
        assert.deepStrictEqual(writes, [["new", true]])
        clock.resume()
        yield* advance("2 seconds")
        assert.deepStrictEqual(writes, [
          ["new", true],
          ["old", false]
        ])
      })
    )

  it.effect.each(["deleted", "written"])(
    "passes on when its key is %s, and interrupts its holder",
    (change) =>
      Effect.gen(function* () {
        const cluster = yield* start
        const { advance, events, kv, run, task } = cluster
        const holder = yield* run(Effect.flip(Lock.withLock("deploy")(task("a", 600))))
        yield* advance("1 second")
        yield* run(Lock.withLock("deploy")(task("b", 1)))
        yield* advance("1 second")
        const first = Effect.map(Stream.runHead(kv().entries({ prefix: "deploy/" })), Option.getOrThrow)
        const { key } = yield* cluster.drive(first)
        if (change === "deleted") yield* cluster.drive(kv().delete(key))
        else yield* cluster.drive(kv().put(key, new Uint8Array()))
        yield* advance("3 seconds")
        assert.strictEqual(events[1], "a is interrupted")
        assert.deepStrictEqual(events.toSorted(), ["a begins", "a is interrupted", "b begins", "b ends"])
        assert.match(
          (yield* Fiber.join(holder)).message,
          /^Lease (\w{16}) was lost: deploy\/\1 was deleted or overwritten/
        )
      })
  )

  it.effect("waits for a holder of etcd's client, also after that has proclaimed a new value", () =>
    Effect.gen(function* () {
      const { advance, drive, events, kv, run, task } = yield* start
      const key = "deploy/94d7a1b2c3d4e0f"
      const lease = yield* drive(kv().leases.grant("1 hour", { id: 0x094d_7a1b_2c3d_4e0fn }))
      yield* drive(kv().put(key, new Uint8Array(), { lease }))
      yield* run(Lock.withLock("deploy")(task("a", 1)))
      yield* advance("1 second")
      yield* drive(kv().put(key, Uint8Array.of(1), { lease }))
      yield* advance("5 seconds")
      assert.deepStrictEqual(events, [])
      const { condition } = heldBy(Option.getOrThrow(yield* drive(kv().get(key))))
      assert.isTrue((yield* drive(kv().txn({ if: [condition], then: [Txn.delete(key)] }))).succeeded)
      yield* advance("2 seconds")
      assert.deepStrictEqual(events, ["a begins", "a ends"])
    })
  )

  it.effect("is not given to a process whose key was written while it waited", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      const { advance, events, kv, run, task } = cluster
      yield* run(Lock.withLock("deploy")(task("a", 10)))
      yield* advance("1 second")
      const waiting = yield* run(Effect.flip(Lock.withLock("deploy")(task("b", 1))))
      yield* advance("1 second")
      const keys = yield* cluster.drive(Stream.runCollect(kv().entries({ prefix: "deploy/" })))
      const { key, lease } = keys.toSorted((one, other) => one.createRevision - other.createRevision)[1]!
      yield* cluster.drive(kv().put(key, new Uint8Array(), { lease: lease! }))
      yield* advance("10 seconds")
      assert.deepStrictEqual(events, ["a begins", "a ends"])
      assert.match((yield* Fiber.join(waiting)).message, /was deleted or overwritten by another process/)
    })
  )

  it.effect("does not wait for a process that was interrupted while it waited", () =>
    Effect.gen(function* () {
      const { advance, events, run, task } = yield* start
      yield* run(Lock.withLock("deploy")(task("a", 10)))
      yield* advance("1 second")
      const interrupted = yield* run(Lock.withLock("deploy")(task("b", 10)))
      yield* advance("1 second")
      yield* run(Lock.withLock("deploy")(task("c", 10)))
      yield* advance("1 second")
      yield* Fiber.interrupt(interrupted)
      yield* advance("8 seconds")
      assert.deepStrictEqual(events, ["a begins", "a ends", "c begins"])
      yield* advance("10 seconds")
    })
  )
})

if (includesSlow)
  describe("an election", () => {
    it.effect("has another leader when the first one is lost, and the first one tries again", () =>
      Effect.gen(function* () {
        const cluster = yield* start
        const { advance, events, kv, note, run, task } = cluster
        const leaders = Election.observe("cron").pipe(
          Stream.runForEach((leader) =>
            note(Option.match(leader, { onNone: () => "no leader", onSome: ({ value }) => `${value} leads` }))
          )
        )
        const observer = yield* run(leaders)
        yield* advance("1 second")
        const programs = []
        for (const name of ["a", "b"]) {
          programs.push(yield* run(Election.runWhileLeader("cron", { value: name })(task(name, 30))))
          yield* advance("1 second")
        }
        const revoke = kv()
          .entries({ prefix: "cron/" })
          .pipe(
            Stream.runHead,
            Effect.flatMap((first) => kv().leases.revoke(Option.getOrThrow(first).lease!))
          )
        yield* cluster.drive(revoke)
        yield* advance("20 seconds")
        assert.deepStrictEqual(events.splice(0), [
          "no leader",
          "a leads",
          "a begins",
          "b leads",
          "a is interrupted",
          "b begins"
        ])
        yield* advance("1 minute")
        assert.deepStrictEqual(events, ["b ends", "a leads", "a begins", "a ends", "no leader"])
        yield* Fiber.awaitAll(programs)
        yield* Fiber.interrupt(observer)
      })
    )
  })
