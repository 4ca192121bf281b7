/** Copies of a storage engine's data: for a follower, for a user, and as the beginning of a new cluster. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { toBytes, toText } from "../../../../../tests/support/fixtures/ListEngine.ts"
import * as OnDiskRaft from "../../../src/OnDiskRaft.ts"
import * as EngineCluster from "../../support/EngineCluster.ts"

const { advance, drive } = EngineCluster

/** n3 is down, and the others have compacted the entries that it needs. */
const withFollowerBehind = Effect.tap(EngineCluster.make(), ({ kill, startAll, write }) =>
  Effect.all([startAll, write("n1", 1), kill("n3"), write("n1", 30), advance("1 second")])
)
const slowChunks = (call: string) => (call === "chunk" ? Effect.sleep(100) : Effect.void)

describe("a follower that is far behind", () => {
  it.effect("gets one copy while commands go on, and no copy stays in a store", () =>
    Effect.gen(function* () {
      const cluster = yield* withFollowerBehind
      cluster.engine("n1").during = slowChunks
      yield* Effect.all([cluster.start("n3"), advance(500), cluster.write("n1", 40), advance("5 seconds")])
      assert.deepStrictEqual(yield* cluster.read("n3"), yield* cluster.read("n1"))
      assert.deepStrictEqual(
        [cluster.engine("n1").count("export"), cluster.engine("n3").count("install")],
        [1, 1]
      )
      for (const nodeId of ["n1", "n3"])
        assert.isDefined((yield* cluster.disk.durable(cluster.ownerOf(nodeId))).snapshot?.ownFileBytes)
    })
  )

  it.effect.each([
    ["n1", "chunk"],
    ["n3", "install"]
  ] as const)(
    "gets a second copy, with a warning, if more than the cap is written during the first (%#)",
    ([at, slow]) =>
      Effect.gen(function* () {
        const cluster = yield* withFollowerBehind
        cluster.engine(at).during = (call) => (call === slow ? Effect.sleep("20 seconds") : Effect.void)
        const large = Effect.suspend(() => cluster.raft("n1").propose(new Uint8Array(2 ** 20)))
        yield* Effect.all([cluster.start("n3"), advance(500), drive(Effect.repeat(large, { times: 120 }))])
        cluster.engine(at).during = () => Effect.void
        yield* advance("2 seconds")
        assert.isAbove((yield* cluster.disk.durable(cluster.ownerOf("n1"))).base.index, 80)
        yield* advance("30 seconds")
        assert.match(cluster.logs.join(), /n3 is not catching up: it needs another snapshot/)
        assert.lengthOf(yield* cluster.read("n3"), 152)
      })
  )

  it.effect("gets its copy although the export's finalizer dies, and none that is not bytes", () =>
    Effect.gen(function* () {
      const cluster = yield* withFollowerBehind
      const { machine } = cluster.engine("n1")
      const dying = Effect.tap(machine.export, () => Effect.addFinalizer(() => Effect.die("not closed")))
      Object.assign(machine, { export: Effect.succeed(Stream.make("text")) })
      yield* Effect.andThen(cluster.start("n3"), advance("1 second"))
      Object.assign(machine, { export: dying })
      yield* advance("11 seconds")
      assert.match(cluster.logs.join(), /but got a string.*could not be closed: not closed/s)
      assert.lengthOf(yield* cluster.read("n3"), 31)
      assert.strictEqual((yield* cluster.raft("n1").status).term, 1)
    })
  )

  it.effect("lets no read see a half-replaced state, also after a crash, and repeats the install", () =>
    Effect.gen(function* () {
      const cluster = yield* withFollowerBehind
      const engine = cluster.engine("n3")
      engine.during = slowChunks
      const expectRefused = Effect.gen(function* () {
        const error = yield* Effect.flip(
          cluster.raft("n3").read(cluster.textsOf("n3"), { consistency: "stale" })
        )
        assert.include(error.message, "installing a copy")
      })
      yield* Effect.all([cluster.start("n3"), advance(1500), expectRefused, cluster.kill("n3")])
      assert.isTrue(engine.current.texts.length > 1 && engine.current.texts.length < 31)
      yield* Effect.all([cluster.start("n3"), expectRefused, advance("5 seconds")])
      assert.deepStrictEqual(yield* cluster.read("n3"), yield* cluster.read("n1"))
      assert.deepStrictEqual([cluster.engine("n1").count("export"), engine.count("install")], [1, 2])
    })
  )

  it.effect("installs only when the reads that are running have ended", () =>
    Effect.gen(function* () {
      const cluster = yield* withFollowerBehind
      yield* cluster.start("n3")
      const slowly = Effect.delay(cluster.textsOf("n3"), "2 seconds")
      assert.isAtMost((yield* drive(cluster.raft("n3").read(slowly, { consistency: "stale" }))).length, 1)
      assert.lengthOf(yield* cluster.read("n3"), 31)
    })
  )

  it.effect.each(["export", "chunk"])(
    "costs the leader nothing but that transfer if its %s fails",
    (failing) =>
      Effect.gen(function* () {
        const cluster = yield* withFollowerBehind
        cluster.engine("n1").during = (call) => (call === failing ? Effect.fail("no space") : Effect.void)
        yield* Effect.all([cluster.start("n3"), advance("1 second"), cluster.write("n1", 1)])
        assert.match(cluster.logs.join(), /No copy of the state was sent.*export failed.*no space/)
        cluster.engine("n1").during = () => Effect.void
        yield* advance("11 seconds")
        assert.lengthOf(yield* cluster.read("n3"), 32)
        assert.strictEqual((yield* cluster.raft("n1").status).term, 1)
      })
  )

  it.effect("is told how to get another copy if its install fails", () =>
    Effect.gen(function* () {
      const cluster = yield* withFollowerBehind
      cluster.engine("n3").during = (call) => (call === "install" ? Effect.fail("cut off") : Effect.void)
      yield* cluster.start("n3")
      const { message } = yield* drive(Effect.flip(cluster.raft("n3").failure))
      assert.match(
        message,
        /install failed: cut off.*same copy.*Only if the other nodes have a leader.*empty both/
      )
      assert.notInclude(message, "every node stops")
    })
  )

  it.effect.each([
    ["read", /to install a copy of the state, because a read/],
    ["export", /export of the state machine has produced no bytes/],
    ["chunk", /export of the state machine has produced no bytes/]
  ] as const)("is not left waiting for a stuck $0 without a warning", ([stuck, warning]) =>
    Effect.gen(function* () {
      const cluster = yield* withFollowerBehind
      cluster.engine("n1").during = (call) => (call === stuck ? Effect.never : Effect.void)
      yield* cluster.start("n3")
      if (stuck === "read")
        yield* Effect.forkChild(cluster.raft("n3").read(Effect.never, { consistency: "stale" }), {
          startImmediately: true
        })
      yield* advance("9 seconds")
      assert.notMatch(cluster.logs.join(), warning)
      yield* advance("3 seconds")
      assert.match(cluster.logs.join(), warning)
    })
  )

  it.effect("does not block the actor of a leader whose export hangs", () =>
    Effect.gen(function* () {
      const cluster = yield* withFollowerBehind
      cluster.engine("n1").during = (call) =>
        call === "export" ? Effect.uninterruptible(Effect.sleep("20 seconds")) : Effect.void
      yield* Effect.all([
        cluster.start("n3"),
        advance(500),
        drive(Effect.flip(cluster.propose("n2", "stuck")))
      ])
      yield* advance("2 seconds")
      assert.strictEqual((yield* cluster.raft("n1").status).leader, "n2")
      yield* advance("20 seconds")
      assert.deepStrictEqual(yield* cluster.read("n1"), yield* cluster.read("n3"))
    })
  )
})

it.effect("an engine whose calls take long, however many commands they have, gets large batches", () =>
  Effect.gen(function* () {
    const cluster = yield* Effect.tap(EngineCluster.make(1), ({ startAll }) => startAll)
    const engine = cluster.engine("n1")
    engine.during = (call) => (call === "apply" ? Effect.sleep(300) : Effect.void)
    yield* cluster.write("n1", 10)
    const caller = Effect.repeat(cluster.propose("n1", "x"), { times: 3 })
    yield* drive(
      Effect.all(
        Array.from({ length: 100 }, () => caller),
        { concurrency: "unbounded" }
      )
    )
    assert.isBelow(engine.count("apply"), 35)
  })
)

it.effect.each([Effect.fail("no size"), Effect.succeed(Number.NaN)])(
  "an engine whose sizeBytes is faulty keeps running, with one warning (%#)",
  (sizeBytes) =>
    Effect.gen(function* () {
      const cluster = yield* EngineCluster.make(1)
      Object.assign(cluster.engine("n1").machine, { sizeBytes })
      yield* Effect.all([cluster.startAll, cluster.write("n1", 50), advance("2 seconds")])
      assert.lengthOf(
        cluster.logs.filter((line) => /sizeBytes failed: (no size|expected a number)/.test(line)),
        1
      )
      assert.isAbove((yield* cluster.disk.durable(cluster.ownerOf("n1"))).base.index, 30)
    })
)

describe("an export", () => {
  it.effect("has what was committed before it, and begins a new cluster that the other members join", () =>
    Effect.gen(function* () {
      const old = yield* Effect.tap(EngineCluster.make(), ({ startAll, write }) =>
        Effect.all([startAll, write("n1", 5)])
      )
      old.engine("n2").during = slowChunks
      const exporting = yield* Effect.forkChild(Stream.runCollect(old.raft("n2").export))
      yield* Effect.andThen(advance(200), old.write("n1", 5))
      const copy = yield* drive(Fiber.join(exporting))
      assert.strictEqual(copy.map(toText).join(""), "0\n1\n2\n3\n4\n")

      const { engine, members, ports, ...cluster } = yield* EngineCluster.make()
      engine("n1").current = old.engine("n1").current
      yield* Effect.provideContext(
        OnDiskRaft.seed({ nodeId: "n1", members }, Stream.fromIterable(copy)),
        ports
      )
      yield* Effect.all([cluster.startAll, advance("3 seconds"), cluster.kill("n1")])
      assert.strictEqual(yield* drive(Effect.delay(cluster.propose("n2", "new"), "2 seconds")), "6")
      yield* cluster.start("n1")
      assert.deepStrictEqual(yield* cluster.read("n1"), ["0", "1", "2", "3", "4", "new"])
    })
  )

  it.effect("fails if its node stops before the end", () =>
    Effect.gen(function* () {
      const cluster = yield* Effect.tap(EngineCluster.make(), ({ startAll, write }) =>
        Effect.all([startAll, write("n1", 5)])
      )
      const slowly = Stream.runForEach(cluster.raft("n2").export, () => Effect.sleep(100))
      const exporting = yield* Effect.forkChild(Effect.flip(slowly))
      yield* Effect.andThen(advance(250), cluster.kill("n2"))
      assert.strictEqual((yield* drive(Fiber.join(exporting)))._tag, "StorageError")
    })
  )
})

it.effect(
  "no node starts on an interrupted seed until it is repeated, and a directory with data is not seeded",
  () =>
    Effect.gen(function* () {
      const { kill, members, ports, read, start } = yield* EngineCluster.make(1)
      const seed = <E>(bytes: Stream.Stream<Uint8Array, E>) =>
        Effect.provideContext(OnDiskRaft.seed({ nodeId: "n1", members }, bytes), ports)
      const copy = Stream.make(toBytes("a\n"))
      assert.strictEqual(yield* Effect.flip(seed(Stream.concat(copy, Stream.fail("cut off")))), "cut off")
      assert.include((yield* Effect.flip(start("n1"))).message, "Seed it again")
      yield* Effect.andThen(seed(copy), start("n1"))
      assert.deepStrictEqual(yield* read("n1"), ["a"])
      yield* kill("n1")
      assert.include(
        (yield* Effect.flip(seed(copy))).message,
        "it already contains a node's data; nothing was changed"
      )
    })
)
