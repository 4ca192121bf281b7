/**
 * Tests what the test kit offers to services that keep their own data: the simulated key-value `Disk` of each
 * node, clusters of `RaftTest.makeOnDisk`, and `holdClock`, which stops virtual time during real I/O.
 *
 * An _engine_ is a user's implementation of `OnDiskStateMachine`. These tests use `TextEngine`, whose
 * commands append to the text of a key and return the new text. A `Volume` holds the contents of one `Disk`.
 * The nodes are real, their network and disks are simulated, and time is virtual.
 */
import { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import { assert, describe, it } from "@effect/vitest"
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

/** Stands for real I/O: it waits for this many ticks of the event loop, whatever the virtual clock does. */
const waitTicks = (ticks: number) =>
  Effect.promise(async () => {
    for (let tick = 0; tick < ticks; tick++) await new Promise((resolve) => setImmediate(resolve))
  })

/**
 * `TextEngine` on storage that behaves like a real database: each operation waits for a promise, and the
 * files are locked while they are open. `nextTicks` says for each wait how many ticks of the event loop it
 * takes.
 */
const realEngine = (nextTicks: () => number) => {
  const volumes = new Map<string, Volume>()
  const locks = new Set<string>()
  const wait = Effect.suspend(() => waitTicks(nextTicks()))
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

/** A `nextTicks` for waits of irregular lengths: multiples of 37 modulo 101 jump around between 0 and 100. */
const makeIrregularTicks = () => {
  let waitCount = 0
  return () => {
    const ticks = (waitCount * 37) % 101
    waitCount += 1
    return ticks
  }
}

/** The log is compacted every four entries, so a node that falls behind needs a copy of the state. */
const compactingOften = { snapshotEveryEntries: 4, snapshotTrailingEntries: 0 }

/**
 * `TextEngine` with delays in virtual time: 10 ms to open or close, and 5 ms for each batch of commands. A
 * batch never ends if `isHung` returns true for the name of the node's disk.
 */
const sleepingEngine = (isHung: (diskName: string) => boolean) => {
  const withDelays = Layer.effect(
    OnDiskStateMachine,
    Effect.gen(function* () {
      const engine = yield* OnDiskStateMachine
      const { name } = yield* RaftTest.Disk
      yield* Effect.acquireRelease(Effect.sleep(10), () => Effect.sleep(10))
      const wait = Effect.suspend(() => (isHung(name) ? Effect.never : Effect.sleep(5)))
      return { ...engine, apply: (...batch) => Effect.andThen(wait, engine.apply(...batch)) }
    })
  )
  return Layer.provide(withDelays, TextEngine.layer())
}

describe("the simulated Disk", () => {
  it.effect(
    "a Disk keeps all writes in a crash, only the flushed ones in a power failure, and none after `wipe`",
    () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.makeService(Layer.empty)
        /** The `Disk` that n1 has got at its latest start. */
        const disk = () => Context.get(cluster.app("n1"), RaftTest.Disk)
        const firstDisk = disk()
        yield* firstDisk.write([["flushed", bytes("1")]])
        yield* firstDisk.flush
        yield* firstDisk.write([["written", bytes("2")]])

        // With "Kept", only the process dies. Its writes survive, but it can make no further ones.
        yield* cluster.kill("n1", "Kept")
        yield* cluster.start("n1")
        assert.match(
          (yield* Effect.flip(firstDisk.write([["late", bytes("3")]]))).message,
          /the process was killed/
        )
        assert.deepEqual(yield* keysOf(disk()), ["flushed", "written"])

        // By default, `kill` is a power failure.
        yield* cluster.kill("n1")
        yield* cluster.start("n1")
        assert.deepEqual([yield* keysOf(disk()), disk().name], [["flushed"], "default-n1-disk1"])

        // `wipe` gives the node an empty disk with a new name.
        yield* cluster.wipe("n1")
        yield* cluster.start("n1")
        assert.deepEqual([yield* keysOf(disk()), disk().name], [[], "default-n1-disk2"])
      })
  )

  it.effect(
    "a scan returns its range in the order of the keys, and a snapshot's scan ignores later writes",
    () =>
      Effect.gen(function* () {
        const noDelay = () => Effect.void
        const { disk } = new Volume("disk").open(noDelay)
        // The keys are k10 to k39. All have two digits, so they are sorted as strings too.
        const keys = Array.from({ length: 30 }, (_, index) => `k${index + 10}`)
        yield* disk.write(keys.toReversed().map((key) => [key, bytes(key)]))
        const pinned = yield* disk.snapshot
        // Writing `undefined` deletes a key.
        yield* disk.write([["k12", undefined]])
        assert.deepEqual(yield* keysOf(pinned), keys)
        assert.deepEqual(yield* keysOf(disk, { gte: "k11", lt: "k14" }), ["k11", "k13"])
      })
  )
})

describe("a cluster of `makeOnDisk`", () => {
  it.effect(
    "an engine with real I/O gives the same trace however slow it is, across a kill, a wipe and an export",
    () =>
      Effect.gen(function* () {
        const traceOfRun = (nextTicks: () => number) =>
          Effect.gen(function* () {
            const cluster = yield* RaftTest.makeOnDisk(realEngine(nextTicks), TextEngine.service, {
              config: compactingOften
            })
            const store = (nodeId: string) => cluster.client("ann").connect(TextEngine.Store, nodeId)
            const append = (value: string) => store("n1").handle({ op: "append", key: "k", value })

            // Each letter is one command. The engine of n2 must have released its lock before it opens again.
            yield* cluster.drive(Effect.forEach("abc", append))
            yield* cluster.kill("n2")
            yield* cluster.start("n2")

            // n3 loses its data and misses five commands, so it must install a copy of the state.
            yield* cluster.wipe("n3")
            yield* cluster.drive(Effect.forEach("defgh", append))
            yield* cluster.start("n3")
            yield* cluster.advance("1 second")
            assert.strictEqual(yield* cluster.drive(store("n3").handle({ op: "get", key: "k" })), "abcdefgh")

            const copy = yield* cluster.drive(Stream.runCollect(cluster.node("n2").export))
            assert.deepEqual(copy.map(text), ["data/k=abcdefgh\n"])
            return cluster.trace()
          }).pipe(Effect.scoped, Effect.provide(RaftTest.layerClock))

        const fastTrace = yield* traceOfRun(() => 0)
        assert.match(fastTrace.join("\n"), /InstallSnapshot/)

        assert.deepEqual(yield* traceOfRun(makeIrregularTicks()), fastTrace)
      })
  )

  it.effect("virtual time passes while an engine sleeps", () =>
    Effect.gen(function* () {
      const engine = sleepingEngine(() => false)
      yield* RaftTest.makeOnDisk(engine, Layer.empty)
      // The three nodes have opened their engines one after another, in 10 ms each.
      assert.strictEqual(yield* Clock.currentTimeMillis, 3 * 10)
    })
  )

  it.effect("a leader whose engine hangs is replaced", () =>
    Effect.gen(function* () {
      let hungNodeId = "nobody"
      const engine = sleepingEngine((diskName) => diskName.includes(hungNodeId))
      const cluster = yield* RaftTest.makeOnDisk(engine, Layer.empty)
      const leader = yield* cluster.awaitLeader()

      // The command commits, but the leader never finishes applying it.
      hungNodeId = leader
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
      // `outcomeOf` runs a test inside this one, and returns the text with which it fails.
      const outcome = yield* outcomeOf(
        Effect.gen(function* () {
          const cluster = yield* RaftTest.makeOnDisk(TextEngine.layer(), Layer.empty)
          // Change the data of n2 behind its engine's back, so that its result is "xa" instead of "a".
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

  it.effect("`makeOnDisk` fails with the error of the engine's layer", () =>
    Effect.map(
      Effect.flip(
        RaftTest.makeOnDisk(Layer.effect(OnDiskStateMachine, Effect.fail("no space")), Layer.empty)
      ),
      (error) => assert.strictEqual(error, "no space")
    )
  )
})

describe("`holdClock`", () => {
  it.effect.each(["the cluster", "the test"] as const)(
    "a sleep takes virtual time but a promise takes none, when $0 moves the clock",
    (mover) =>
      Effect.gen(function* () {
        const durations: Array<number> = []
        const onCommand = Effect.fnUntraced(function* () {
          const beganMillis = yield* Clock.currentTimeMillis
          // If the clock moved during the promise, the timeout of 1 ms would fire.
          yield* RaftTest.holdClock(Effect.andThen(Effect.sleep(7), Effect.timeout(waitTicks(200), 1)))
          durations.push(Math.round((yield* Clock.currentTimeMillis) - beganMillis))
        })
        const cluster = yield* RaftTest.makeService(Notebook.layer({ onCommand }))
        yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).start(bytes("a")))
        yield* mover === "the test" ? TestClock.adjust("1 second") : cluster.advance("1 second")
        // On each of the three nodes, the command has taken only the 7 ms of its sleep.
        assert.deepEqual(durations, [7, 7, 7])
      }).pipe(Effect.scoped, Effect.provide(RaftTest.layerClock))
  )
})

it.effect(
  "each node of a cluster asks its engine for its size, and the clock stands still until the answer",
  () =>
    Effect.gen(function* () {
      /** The virtual time that the latest `sizeBytes` has taken, by the name of the node's disk. */
      const elapsedMillis = new Map<string, number>()
      const withSize = Layer.effect(
        OnDiskStateMachine,
        Effect.gen(function* () {
          const engine = yield* OnDiskStateMachine
          const { name } = yield* RaftTest.Disk
          const sizeBytes = Effect.gen(function* () {
            const startMillis = yield* Clock.currentTimeMillis
            yield* waitTicks(100)
            elapsedMillis.set(name, (yield* Clock.currentTimeMillis) - startMillis)
            return 1000
          })
          return { ...engine, sizeBytes }
        })
      )
      const engine = Layer.provide(withSize, TextEngine.layer())
      const cluster = yield* RaftTest.makeOnDisk(engine, Layer.empty, { config: compactingOften })

      // A node asks for the size when it compacts its log.
      for (let count = 0; count < compactingOften.snapshotEveryEntries; count++)
        yield* cluster.drive(cluster.node("n1").propose(TextEngine.append("key", "x")))
      yield* cluster.advance("1 second")
      assert.deepEqual(Array.from(elapsedMillis.values()), [0, 0, 0])
    })
)
