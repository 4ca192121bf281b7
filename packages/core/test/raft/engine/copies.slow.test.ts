/**
 * Tests the _copies_ of the data in a user's storage engine under `OnDiskRaft`. One engine _exports_ a copy,
 * and another _installs_ it. A copy brings a follower up to date, serves as a backup, or _seeds_ a new
 * cluster. A node's own snapshots are only _marks_, which hold no data, and record how far the engine has
 * flushed. The last group of tests is about the engine's speed and size, which decide the size of a batch and
 * how much log the node retains.
 *
 * The nodes are real, and run on virtual time, with their network and disks in memory (see
 * `EngineCluster.ts`). n1 leads at first. The nodes compact their logs every ten entries, and time passes
 * only in `advance`, `drive`, `write` and `read`.
 *
 * Each node's engine is a fake that appends the text of each command to a list, and replies with the list's
 * new length. `write(node, count)` proposes the texts "0", "1" and so on. A test delays or fails the calls of
 * an engine by setting its hook `during`. The call "chunk" is the transfer of one text of a copy.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { type ListEngine, toBytes, toText } from "../../../../../tests/support/fixtures/ListEngine.ts"
import * as OnDiskRaft from "../../../src/OnDiskRaft.ts"
import * as EngineCluster from "../../support/EngineCluster.ts"

const { advance, drive } = EngineCluster

/** How many texts the leader of `withFollowerBehind` has. n3 has at most the first. */
const writtenTexts = 31

/** A cluster in which n3 is down, and the others have compacted the entries that it needs. */
const withFollowerBehind = Effect.gen(function* () {
  const cluster = yield* EngineCluster.make()
  yield* cluster.startAll
  yield* cluster.write("n1", 1)
  yield* cluster.kill("n3")
  yield* cluster.write("n1", writtenTexts - 1)
  yield* advance("1 second")
  return cluster
})

/** A running cluster of three nodes that has committed the texts "0" to "4". */
const withFiveTexts = Effect.gen(function* () {
  const cluster = yield* EngineCluster.make()
  yield* cluster.startAll
  yield* cluster.write("n1", 5)
  return cluster
})

/** A cluster of only n1, which has not been started. */
const singleNode = EngineCluster.make(1)

/** A hook for `during` that runs `effect` at the start of one kind of call, and leaves the others alone. */
const inCall =
  (chosenCall: string, effect: Effect.Effect<unknown, unknown>): ListEngine["during"] =>
  (call) =>
    call === chosenCall ? effect : Effect.void

/** A hook for `during` with which an export or an install takes 100 ms for each text. */
const slowChunks = inCall("chunk", Effect.sleep(100))

/** After a failed export, the leader waits for 10 seconds before it tries again. */
const advancePastRetry = advance("11 seconds")

describe("a follower that is far behind", () => {
  it.effect(
    "catches up with one copy while commands go on, and neither node keeps that copy on its disk",
    () =>
      Effect.gen(function* () {
        const cluster = yield* withFollowerBehind
        cluster.engine("n1").during = slowChunks
        yield* cluster.start("n3")
        yield* advance(500)
        yield* cluster.write("n1", 40)
        yield* advance("5 seconds")
        assert.deepStrictEqual(yield* cluster.read("n3"), yield* cluster.read("n1"))
        assert.strictEqual(cluster.engine("n1").count("export"), 1)
        assert.strictEqual(cluster.engine("n3").count("install"), 1)
        for (const nodeId of ["n1", "n3"]) {
          const { snapshot } = yield* cluster.disk.durable(cluster.ownerOf(nodeId))
          // Only a mark has this field.
          assert.isDefined(snapshot?.ownFileBytes)
        }
      })
  )

  it.effect.each([
    { slowNode: "n1", slowCall: "chunk" },
    { slowNode: "n3", slowCall: "install" }
  ])(
    "gets a second copy, with a warning, if the leader cannot retain all that is written during a slow $slowCall on $slowNode",
    ({ slowCall, slowNode }) =>
      Effect.gen(function* () {
        const cluster = yield* withFollowerBehind
        cluster.engine(slowNode).during = inCall(slowCall, Effect.sleep("20 seconds"))
        yield* cluster.start("n3")
        yield* advance(500)

        // While the first copy is held up, write far more than the 16 MiB of compacted entries that the
        // leader retains for its peers, and see that it has compacted most of them.
        const largeCommands = 121
        const proposeMebibyte = Effect.suspend(() => cluster.raft("n1").propose(new Uint8Array(2 ** 20)))
        yield* drive(Effect.replicateEffect(proposeMebibyte, largeCommands))
        cluster.engine(slowNode).during = () => Effect.void
        yield* advance("2 seconds")
        assert.isAbove((yield* cluster.disk.durable(cluster.ownerOf("n1"))).base.index, 80)

        // The entries after the first copy are gone by the time that n3 has installed it.
        yield* advance("30 seconds")
        assert.match(cluster.logs.join(), /n3 is not catching up: it needs another snapshot/)
        assert.lengthOf(yield* cluster.read("n3"), writtenTexts + largeCommands)
        assert.strictEqual(cluster.engine("n3").count("install"), 2)
      })
  )

  it.effect(
    "gets no copy from an export that is not bytes, but gets one from the next, although its finalizer dies",
    () =>
      Effect.gen(function* () {
        const cluster = yield* withFollowerBehind
        const { machine } = cluster.engine("n1")
        const exportWithDyingFinalizer = Effect.tap(machine.export, () =>
          Effect.addFinalizer(() => Effect.die("not closed"))
        )

        // The first export yields a string.
        Object.assign(machine, { export: Effect.succeed(Stream.make("text")) })
        yield* cluster.start("n3")
        yield* advance("1 second")

        // The second yields the right bytes. Neither fault costs the leader its office, so the term stays 1.
        Object.assign(machine, { export: exportWithDyingFinalizer })
        yield* advancePastRetry
        assert.match(cluster.logs.join(), /but got a string.*could not be closed: not closed/s)
        assert.lengthOf(yield* cluster.read("n3"), writtenTexts)
        assert.strictEqual((yield* cluster.raft("n1").status).term, 1)
      })
  )

  it.effect(
    "refuses reads of a half-installed copy, also after a crash, and then installs the same copy again",
    () =>
      Effect.gen(function* () {
        const cluster = yield* withFollowerBehind
        const engine = cluster.engine("n3")
        engine.during = slowChunks
        const expectReadRefused = Effect.gen(function* () {
          const error = yield* Effect.flip(
            cluster.raft("n3").read(cluster.textsOf("n3"), { consistency: "stale" })
          )
          assert.include(error.message, "installing a copy")
        })

        // n3 crashes in the middle of the install, which takes about three seconds.
        yield* cluster.start("n3")
        yield* advance(1500)
        yield* expectReadRefused
        yield* cluster.kill("n3")
        assert.isAbove(engine.current.texts.length, 1)
        assert.isBelow(engine.current.texts.length, writtenTexts)

        // It still has the copy on its disk, so it needs no second export.
        yield* cluster.start("n3")
        yield* expectReadRefused
        yield* advance("5 seconds")
        assert.deepStrictEqual(yield* cluster.read("n3"), yield* cluster.read("n1"))
        assert.strictEqual(cluster.engine("n1").count("export"), 1)
        assert.strictEqual(engine.count("install"), 2)
      })
  )

  it.effect("installs its copy only when the running reads have ended", () =>
    Effect.gen(function* () {
      const cluster = yield* withFollowerBehind
      yield* cluster.start("n3")
      // The copy arrives during the two seconds of this query, which must still see the old state.
      const slowQuery = Effect.delay(cluster.textsOf("n3"), "2 seconds")
      const seen = yield* drive(cluster.raft("n3").read(slowQuery, { consistency: "stale" }))
      assert.isAtMost(seen.length, 1)
      assert.lengthOf(yield* cluster.read("n3"), writtenTexts)
    })
  )

  it.effect.each(["export", "chunk"])(
    "gets its copy later if the leader's engine fails in the call %s, and the leader stays in office",
    (failing) =>
      Effect.gen(function* () {
        const cluster = yield* withFollowerBehind
        cluster.engine("n1").during = inCall(failing, Effect.fail("no space"))
        yield* cluster.start("n3")
        yield* advance("1 second")
        yield* cluster.write("n1", 1)
        assert.match(cluster.logs.join(), /No copy of the state was sent.*export failed.*no space/)

        // The engine recovers.
        cluster.engine("n1").during = () => Effect.void
        yield* advancePastRetry
        assert.lengthOf(yield* cluster.read("n3"), writtenTexts + 1)
        assert.strictEqual((yield* cluster.raft("n1").status).term, 1)
      })
  )

  it.effect("stops if its install fails, with an error that says how to get another copy", () =>
    Effect.gen(function* () {
      const cluster = yield* withFollowerBehind
      cluster.engine("n3").during = inCall("install", Effect.fail("cut off"))
      yield* cluster.start("n3")
      const { message } = yield* drive(Effect.flip(cluster.raft("n3").failure))
      assert.match(
        message,
        /install failed: cut off.*same copy.*Only if the other nodes have a leader.*move both/
      )
      assert.notInclude(message, "every node stops")
    })
  )

  it.effect("causes a warning when it has waited 10 seconds for a stuck read of its own", () =>
    Effect.gen(function* () {
      const warning = /to install a copy of the state, because a read/
      const cluster = yield* withFollowerBehind
      yield* cluster.start("n3")
      const endlessRead = cluster.raft("n3").read(Effect.never, { consistency: "stale" })
      yield* Effect.forkChild(endlessRead, { startImmediately: true })
      yield* advance("9 seconds")
      assert.notMatch(cluster.logs.join(), warning)
      yield* advance("3 seconds")
      assert.match(cluster.logs.join(), warning)
    })
  )

  it.effect.each(["export", "chunk"])(
    "causes a warning when it has waited 10 seconds for the leader's engine, which is stuck in the call %s",
    (stuck) =>
      Effect.gen(function* () {
        const warning = /export of the state machine has produced no bytes/
        const cluster = yield* withFollowerBehind
        cluster.engine("n1").during = inCall(stuck, Effect.never)
        yield* cluster.start("n3")
        yield* advance("9 seconds")
        assert.notMatch(cluster.logs.join(), warning)
        yield* advance("3 seconds")
        assert.match(cluster.logs.join(), warning)
      })
  )

  it.effect(
    "does not keep a leader whose export hangs from stepping down and following the next leader",
    () =>
      Effect.gen(function* () {
        const cluster = yield* withFollowerBehind
        cluster.engine("n1").during = inCall("export", Effect.uninterruptible(Effect.sleep("20 seconds")))
        yield* cluster.start("n3")
        yield* advance(500)

        // The engine of n1 cannot apply this command during the export, so n1 gives up its leadership. It
        // must not wait for the export to end before it follows n2.
        yield* drive(Effect.flip(cluster.propose("n2", "stuck")))
        yield* advance("2 seconds")
        assert.strictEqual((yield* cluster.raft("n1").status).leader, "n2")

        // Once the export has ended, n1 and n3 have the same state.
        yield* advance("20 seconds")
        assert.deepStrictEqual(yield* cluster.read("n1"), yield* cluster.read("n3"))
      })
  )
})

describe("an export", () => {
  it.effect(
    "has exactly what was committed before it began, and can seed a new cluster through one member",
    () =>
      Effect.gen(function* () {
        // Five more texts are written while the export is running.
        const old = yield* withFiveTexts
        old.engine("n2").during = slowChunks
        const exporting = yield* Effect.forkChild(Stream.runCollect(old.raft("n2").export))
        yield* advance(200)
        yield* old.write("n1", 5)
        const copy = yield* drive(Fiber.join(exporting))
        assert.strictEqual(copy.map(toText).join(""), "0\n1\n2\n3\n4\n")

        // Seed n1 of a new cluster.
        const cluster = yield* EngineCluster.make()
        yield* Effect.provideContext(
          OnDiskRaft.seed({ nodeId: "n1", members: cluster.members }, Stream.fromIterable(copy)),
          cluster.ports
        )

        // n2 and n3 get the copy from n1, and can go on without it. The reply "6" is the length of the list.
        yield* cluster.startAll
        yield* advance("3 seconds")
        yield* cluster.kill("n1")
        const proposeAfterElection = Effect.delay(cluster.propose("n2", "new"), "2 seconds")
        assert.strictEqual(yield* drive(proposeAfterElection), "6")
        yield* cluster.start("n1")
        assert.deepStrictEqual(yield* cluster.read("n1"), ["0", "1", "2", "3", "4", "new"])
      })
  )

  it.effect("fails if its node stops before the end", () =>
    Effect.gen(function* () {
      const cluster = yield* withFiveTexts
      const readSlowly = Stream.runForEach(cluster.raft("n2").export, () => Effect.sleep(100))
      const exporting = yield* Effect.forkChild(Effect.flip(readSlowly))
      yield* advance(250)
      yield* cluster.kill("n2")
      assert.strictEqual((yield* drive(Fiber.join(exporting)))._tag, "StorageError")
    })
  )
})

describe("seeding a node", () => {
  /** A copy with the single text "a". */
  const copy = Stream.make(toBytes("a\n"))

  /** A cluster of one node that has not been started, and a function that seeds this node. */
  const unstarted = Effect.map(singleNode, (cluster) => ({
    cluster,
    seed: <E>(bytes: Stream.Stream<Uint8Array, E>) =>
      Effect.provideContext(OnDiskRaft.seed({ nodeId: "n1", members: cluster.members }, bytes), cluster.ports)
  }))

  it.effect("must be repeated before the node can start, if it was interrupted", () =>
    Effect.gen(function* () {
      const { cluster, seed } = yield* unstarted
      const interruptedCopy = Stream.concat(copy, Stream.fail("cut off"))
      assert.strictEqual(yield* Effect.flip(seed(interruptedCopy)), "cut off")
      assert.include((yield* Effect.flip(cluster.start("n1"))).message, "Seed it again")

      yield* seed(copy)
      yield* cluster.start("n1")
      assert.deepStrictEqual(yield* cluster.read("n1"), ["a"])
    })
  )

  it.effect("succeeds for only one of three members, so that they form one cluster", () =>
    Effect.gen(function* () {
      const cluster = yield* EngineCluster.make()
      // The order of the list must not matter, because each node may have it in a different order.
      const members = Object.fromEntries(Object.entries(cluster.members).toReversed())
      const seed = (nodeId: string) =>
        Effect.provideContext(OnDiskRaft.seed({ nodeId, members }, copy), cluster.ports)
      yield* seed("n1")
      for (const nodeId of ["n2", "n3"])
        assert.include(
          (yield* Effect.flip(seed(nodeId))).message,
          `Seed n1, and start ${nodeId} with an empty`
        )

      yield* cluster.startAll
      yield* advance("3 seconds")
      yield* drive(cluster.propose("n3", "b"))
      for (const nodeId of ["n1", "n2", "n3"]) assert.deepStrictEqual(yield* cluster.read(nodeId), ["a", "b"])
    })
  )

  it.effect("never replaces a database that the node finds at its first start", () =>
    Effect.gen(function* () {
      const old = yield* withFiveTexts
      const original = old.engine("n1").current
      const { cluster, seed } = yield* unstarted
      const engine = cluster.engine("n1")
      const empty = engine.current
      yield* seed(copy)

      // A supervisor restarts a node that has failed, so the second start must be refused too.
      engine.current = original
      for (const _ of [1, 2])
        assert.include((yield* Effect.flip(cluster.start("n1"))).message, "a new, empty database")
      assert.strictEqual(engine.count("install"), 0)

      engine.current = empty
      yield* cluster.start("n1")
      assert.deepStrictEqual(yield* cluster.read("n1"), ["a"])
    })
  )

  it.effect("is refused if the node has already run in that directory", () =>
    Effect.gen(function* () {
      const { cluster, seed } = yield* unstarted
      yield* seed(copy)
      yield* cluster.start("n1")
      yield* cluster.read("n1")
      yield* cluster.kill("n1")
      const { message } = yield* Effect.flip(seed(copy))
      assert.include(message, "it already contains a node's data; nothing was changed")
    })
  )
})

describe("what a node measures of its engine", () => {
  it.effect("an engine that takes 300 ms for a batch of any size gets large batches", () =>
    Effect.gen(function* () {
      const cluster = yield* singleNode
      yield* cluster.startAll
      const engine = cluster.engine("n1")
      engine.during = inCall("apply", Effect.sleep(300))
      // Ten commands, one at a time, could make the leader believe that each command costs 300 ms.
      const singleCommands = 10
      yield* cluster.write("n1", singleCommands)

      // Then 100 callers propose four commands each. Those 400 commands must need fewer than 25 more calls.
      const caller = Effect.replicateEffect(cluster.propose("n1", "x"), 4)
      const callers = Array.from({ length: 100 }, () => caller)
      yield* drive(Effect.all(callers, { concurrency: "unbounded" }))
      assert.isBelow(engine.count("apply"), singleCommands + 25)
    })
  )

  it.effect.each([
    { fault: "fails", sizeBytes: Effect.fail("no size") },
    { fault: "is NaN", sizeBytes: Effect.succeed(Number.NaN) }
  ])("a node keeps compacting its log, and warns once, if its engine's sizeBytes $fault", ({ sizeBytes }) =>
    Effect.gen(function* () {
      const cluster = yield* singleNode
      Object.assign(cluster.engine("n1").machine, { sizeBytes })
      yield* cluster.startAll
      yield* cluster.write("n1", 50)
      yield* advance("2 seconds")
      const warnings = cluster.logs.filter((line) =>
        /sizeBytes failed: (no size|expected a number)/.test(line)
      )
      assert.lengthOf(warnings, 1)
      assert.isAbove((yield* cluster.disk.durable(cluster.ownerOf("n1"))).base.index, 30)
    })
  )
})
