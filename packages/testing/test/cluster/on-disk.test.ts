/** The `Disk` of a service, `makeOnDisk`, and real I/O under the `TestClock`. */
import { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Volume } from "../../src/internal/disk/ServiceDisk.ts"
import * as RaftTest from "../../src/RaftTest.ts"
import * as Notebook from "../support/Notebook.ts"
import { bytes, outcomeOf, text } from "../support/Notebook.ts"
import * as TextEngine from "../support/TextEngine.ts"

const keysOf = (reader: RaftTest.DiskReader, range?: { gte: string; lt: string }) =>
  Stream.runCollect(Stream.map(reader.scan(range), ([key]) => key))

/** A real wait of so many ticks of the event loop. */
const waitTicks = (ticks: number) =>
  Effect.promise(async () => {
    for (let tick = 0; tick < ticks; tick++) await new Promise((resolve) => setImmediate(resolve))
  })

it.effect(
  "a disk survives a crash, loses what was not flushed in a power failure, and is wiped with the log",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.makeService(Layer.empty)
      const disk = () => Context.get(cluster.app("n1"), RaftTest.Disk)
      const killed = disk()
      yield* killed.write([["flushed", bytes("1")]])
      yield* killed.flush
      yield* killed.write([["written", bytes("2")]])

      yield* Effect.andThen(cluster.kill("n1", "Kept"), cluster.start("n1"))
      assert.match(
        (yield* Effect.flip(killed.write([["late", bytes("3")]]))).message,
        /the process was killed/
      )
      assert.deepEqual(yield* keysOf(disk()), ["flushed", "written"])
      yield* Effect.andThen(cluster.kill("n1"), cluster.start("n1"))
      assert.deepEqual([yield* keysOf(disk()), disk().name], [["flushed"], "default-n1-disk1"])
      yield* Effect.andThen(cluster.wipe("n1"), cluster.start("n1"))
      assert.deepEqual([yield* keysOf(disk()), disk().name], [[], "default-n1-disk2"])
    })
)

it.effect("a scan returns its range in order, and that of a snapshot ignores later writes", () =>
  Effect.gen(function* () {
    const { disk } = new Volume("disk").open(() => Effect.void)
    const keys = Array.from({ length: 30 }, (_, at) => `k${at + 10}`)
    yield* disk.write(keys.toReversed().map((key) => [key, bytes(key)]))
    const pinned = yield* disk.snapshot
    yield* disk.write([["k12", undefined]])
    assert.deepEqual(yield* keysOf(pinned), keys)
    assert.deepEqual(yield* keysOf(disk, { gte: "k11", lt: "k14" }), ["k11", "k13"])
  })
)

/**
 * The engine on storage with promises and a lock, like a real database. `ticks` is how long each of its waits
 * takes.
 */
const realEngine = (ticks: () => number) => {
  const volumes = new Map<string, Volume>()
  const locks = new Set<string>()
  const wait = Effect.suspend(() => waitTicks(ticks()))
  const open = Effect.gen(function* () {
    const { name } = yield* RaftTest.Disk
    assert.isFalse(locks.has(name), `${name} is still locked`)
    yield* Effect.acquireRelease(
      Effect.map(wait, () => locks.add(name)),
      () => Effect.map(wait, () => locks.delete(name))
    )
    if (!volumes.has(name)) volumes.set(name, new Volume(name))
    return volumes.get(name)!.open(() => wait).disk
  })
  return Layer.provide(TextEngine.layer(), Layer.effect(RaftTest.Disk, open))
}

const config = { snapshotEveryEntries: 4, snapshotTrailingEntries: 0 }

it.effect(
  "a real engine gives the same run however slow it is, with a kill, a wipe and a copy of the state",
  () =>
    Effect.gen(function* () {
      const run = (ticks: () => number) =>
        Effect.gen(function* () {
          const cluster = yield* RaftTest.makeOnDisk(realEngine(ticks), TextEngine.service, { config })
          const store = (nodeId: string) => cluster.client("ann").connect(TextEngine.Store, nodeId)
          const append = (value: string) => store("n1").handle({ op: "append", key: "k", value })
          yield* cluster.drive(Effect.forEach("abc", append))
          yield* Effect.andThen(cluster.kill("n2"), cluster.start("n2"))
          yield* cluster.wipe("n3")
          yield* cluster.drive(Effect.forEach("defgh", append))
          yield* cluster.start("n3")
          yield* cluster.advance("1 second")
          assert.strictEqual(yield* cluster.drive(store("n3").handle({ op: "get", key: "k" })), "abcdefgh")
          const copy = yield* cluster.drive(Stream.runCollect(cluster.node("n2").export))
          assert.deepEqual(copy.map(text), ["data/k=abcdefgh\n"])
          return cluster.trace()
        }).pipe(Effect.scoped, Effect.provide(RaftTest.layerClock))
      let count = 0
      const fast = yield* run(() => 0)
      assert.match(fast.join("\n"), /InstallSnapshot/)
      assert.deepEqual(yield* run(() => (count++ * 37) % 101), fast)
    })
)

it.effect("an engine that sleeps lets the time pass, and a leader whose engine hangs is replaced", () =>
  Effect.gen(function* () {
    let hung = "nobody"
    const slow = Layer.effect(
      OnDiskStateMachine,
      Effect.gen(function* () {
        const [machine, { name }] = [yield* OnDiskStateMachine, yield* RaftTest.Disk]
        yield* Effect.acquireRelease(Effect.sleep(10), () => Effect.sleep(10))
        const wait = Effect.suspend(() => (name.includes(hung) ? Effect.never : Effect.sleep(5)))
        return { ...machine, apply: (...batch) => Effect.andThen(wait, machine.apply(...batch)) }
      })
    )
    const cluster = yield* RaftTest.makeOnDisk(Layer.provide(slow, TextEngine.layer()), Layer.empty)
    assert.strictEqual(yield* Clock.currentTimeMillis, 30)
    const leader = yield* cluster.awaitLeader()
    hung = leader
    yield* Effect.forkChild(Effect.ignore(cluster.node(leader).propose(TextEngine.append("k", "a"))))
    const among = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
    const next = yield* cluster.awaitLeader({ among, within: "30 seconds" })
    assert.strictEqual(
      text(yield* cluster.drive(cluster.node(next).propose(TextEngine.append("k", "b")))),
      "ab"
    )
  })
)

it.effect("nodes whose engines return different results fail the test", () =>
  Effect.gen(function* () {
    const outcome = yield* outcomeOf(
      Effect.gen(function* () {
        const cluster = yield* RaftTest.makeOnDisk(TextEngine.layer(), Layer.empty)
        yield* Context.get(cluster.app("n2"), RaftTest.Disk).write([["data/k", bytes("x")]])
        yield* cluster.drive(cluster.node("n1").propose(TextEngine.append("k", "a")))
        yield* cluster.advance("1 second")
      })
    )
    assert.match(
      outcome,
      /Divergence is violated at n\d: its result for the command k=a at index \d is "x?a"/
    )
  })
)

it.effect("the error of a state machine layer fails the start", () =>
  Effect.map(
    Effect.flip(RaftTest.makeOnDisk(Layer.effect(OnDiskStateMachine, Effect.fail("no space")), Layer.empty)),
    (error) => assert.strictEqual(error, "no space")
  )
)

it.effect.each(["the cluster", "the test"] as const)(
  "holdClock keeps the time from passing in a promise, also under a timeout, when $0 moves the clock",
  (mover) =>
    Effect.gen(function* () {
      const durations: Array<number> = []
      const onCommand = Effect.fnUntraced(function* () {
        const beganMillis = yield* Clock.currentTimeMillis
        yield* RaftTest.holdClock(Effect.andThen(Effect.sleep(7), Effect.timeout(waitTicks(200), 1)))
        durations.push(Math.round((yield* Clock.currentTimeMillis) - beganMillis))
      })
      const cluster = yield* RaftTest.makeService(Notebook.layer({ onCommand }))
      yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).start(bytes("a")))
      yield* mover === "the test" ? TestClock.adjust("1 second") : cluster.advance("1 second")
      assert.deepEqual(durations, [7, 7, 7])
    }).pipe(Effect.scoped, Effect.provide(RaftTest.layerClock))
)
