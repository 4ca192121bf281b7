/** Commands, reads and restarts of nodes whose state is in a storage engine. */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Queue from "effect/Queue"
import { empty, toBytes } from "../../../../../tests/support/fixtures/ListEngine.ts"
import * as RaftMetrics from "../../../src/internal/raft/trace/RaftMetrics.ts"
import * as OnDiskRaft from "../../../src/OnDiskRaft.ts"
import * as Raft from "../../../src/Raft.ts"
import { specificOf } from "../../../src/RaftError.ts"
import * as EngineCluster from "../../support/EngineCluster.ts"

const { advance, drive } = EngineCluster
const started = (size?: number) => Effect.tap(EngineCluster.make(size), (cluster) => cluster.startAll)

describe("propose", () => {
  it.effect(
    "returns each command's own result on any node, and the engines get the commands in batches",
    () =>
      Effect.gen(function* () {
        const cluster = yield* started()
        const texts = Array.from({ length: 1500 }, (_, at) => `text ${at}`)
        const proposals = texts.map((text, at) => cluster.propose(`n${(at % 3) + 1}`, text))
        const results = yield* drive(Effect.all(proposals, { concurrency: "unbounded" }))
        const stored = yield* cluster.read("n3")
        assert.deepStrictEqual(
          results.map((length) => stored[Number(length) - 1]),
          texts
        )
        assert.lengthOf(stored, texts.length)
        assert.isBelow(cluster.engine("n3").count("apply"), 150)
      })
  )

  it.effect("answers, as a read does, only when the engine has written", () =>
    Effect.gen(function* () {
      const cluster = yield* started()
      yield* cluster.write("n1", 1)
      for (const nodeId of ["n1", "n2"])
        cluster.engine(nodeId).during = () => Effect.sleep(nodeId === "n1" ? 300 : 900)
      yield* drive(cluster.propose("n1", "slow"))
      assert.include(yield* cluster.textsOf("n1"), "slow")
      assert.notInclude(
        yield* cluster.raft("n2").read(cluster.textsOf("n2"), { consistency: "stale" }),
        "slow"
      )
      assert.include(yield* cluster.read("n2"), "slow")
    })
  )

  it.effect("says that the outcome is unknown if the leader dies, and does not send the command again", () =>
    Effect.gen(function* () {
      const cluster = yield* started()
      yield* cluster.write("n1", 1)
      cluster.engine("n1").during = () => Effect.never
      const proposing = yield* Effect.forkChild(Effect.flip(cluster.propose("n2", "once")))
      yield* Effect.andThen(advance(100), cluster.kill("n1"))
      assert.strictEqual((yield* drive(Fiber.join(proposing))).outcome, "unknown")
      assert.deepStrictEqual(yield* cluster.read("n2"), ["0", "once"])
    })
  )

  it.effect.each(["n1", "n2"])("on %s does not read the caller's buffer after the call has ended", (nodeId) =>
    Effect.gen(function* () {
      const cluster = yield* started()
      yield* cluster.write(nodeId, 1)
      const buffer = Buffer.from("pay A")
      const { propose } = cluster.raft(nodeId)
      yield* Fiber.interrupt(yield* Effect.forkChild(propose(buffer), { startImmediately: true }))
      buffer.write("pay B")
      yield* drive(propose(buffer))
      assert.lengthOf(
        (yield* cluster.read("n3")).filter((text) => text === "pay B"),
        1
      )
    })
  )

  it.effect("refuses what is too large or not bytes, and fails without a leader, with no effect", () =>
    Effect.gen(function* () {
      const cluster = yield* started()
      yield* cluster.write("n1", 1)
      const failureOf = (command: unknown) =>
        Effect.map(
          drive(Effect.flip(cluster.raft("n3").propose(command as Uint8Array))),
          ({ outcome, reason }) => `${specificOf(reason)._tag} ${outcome}`
        )
      assert.strictEqual(yield* failureOf(new Uint8Array(2 ** 20 + 1)), "CommandTooLarge none")
      assert.strictEqual(yield* failureOf("text"), "InvalidArgument none")
      yield* Effect.all([cluster.kill("n1"), cluster.kill("n2"), advance("2 seconds")])
      assert.strictEqual(yield* failureOf(toBytes("late")), "NoLeader none")
    })
  )
})

it.effect(
  "every engine gets a command's index and the leader's time, also when it applies the command later",
  () =>
    Effect.gen(function* () {
      const cluster = yield* EngineCluster.make()
      const seen = ["n1", "n3"].map((nodeId) => {
        const { machine } = cluster.engine(nodeId)
        const { apply } = machine
        const all: Array<OnDiskRaft.CommandEntry> = []
        const record: typeof apply = (...batch) => (all.push(...batch[2]), apply(...batch))
        Object.assign(machine, { apply: record })
        return all
      })
      yield* Effect.all([cluster.startAll, cluster.read("n3"), cluster.kill("n3")])
      const expected = yield* Effect.replicateEffect(
        Effect.gen(function* () {
          const timestampMillis = yield* Effect.andThen(advance(1000), Clock.currentTimeMillis)
          yield* cluster.write("n1", 1)
          return {
            index: (yield* cluster.raft("n1").status).lastIndex,
            timestampMillis: Math.floor(timestampMillis)
          }
        }),
        2
      )
      yield* Effect.all([advance(1000), cluster.start("n3"), cluster.read("n3")])
      assert.deepStrictEqual(seen, [expected, expected])
    })
)

it.effect("an engine that changes its commands does not change the log", () =>
  Effect.gen(function* () {
    const cluster = yield* EngineCluster.make()
    const { machine } = cluster.engine("n1")
    const { apply } = machine
    const scribble: typeof apply = (commands, ...rest) =>
      Effect.tap(
        apply(commands, ...rest),
        Effect.sync(() => commands.forEach((command) => command.fill(0)))
      )
    Object.assign(machine, { apply: scribble })
    yield* Effect.all([
      cluster.startAll,
      cluster.write("n1", 1),
      cluster.kill("n3"),
      cluster.write("n1", 2),
      cluster.start("n3")
    ])
    assert.deepStrictEqual(yield* cluster.read("n3"), ["0", "0", "1"])
  })
)

it.effect(
  "a compaction only flushes, and a restart continues at the engine's position, also after a power cut",
  () =>
    Effect.gen(function* () {
      const cluster = yield* started(1)
      const engine = cluster.engine("n1")
      yield* Effect.andThen(cluster.write("n1", 25), advance(100))
      assert.isAbove((yield* cluster.disk.durable(cluster.ownerOf("n1"))).base.index, 10)
      const written = yield* cluster.read("n1")
      yield* Effect.andThen(cluster.kill("n1"), cluster.start("n1"))
      assert.deepStrictEqual(yield* cluster.read("n1"), written)
      yield* cluster.kill("n1")
      engine.cutPower()
      assert.isBelow(engine.current.texts.length, 25)
      yield* cluster.start("n1")
      assert.deepStrictEqual(yield* cluster.read("n1"), written)
      assert.deepStrictEqual([engine.count("export"), engine.count("install")], [0, 0])
    })
)

it.effect("the engine does not get an entry before this node's own log has it", () =>
  Effect.gen(function* () {
    const cluster = yield* started()
    yield* cluster.write("n1", 1)
    yield* cluster.disk.setWriteLatency(cluster.ownerOf("n1"), 300)
    yield* Effect.forkChild(cluster.propose("n1", "later"))
    yield* advance(200)
    assert.deepStrictEqual(
      [yield* cluster.textsOf("n1"), yield* cluster.textsOf("n2")],
      [["0"], ["0", "later"]]
    )
  })
)

it.effect("the metrics show the time in the engine's calls, also of one that is still running", () =>
  Effect.gen(function* () {
    const cluster = yield* Effect.tap(started(1), ({ write }) => write("n1", 1))
    const read = <State>(metric: Metric.Metric<number, State>, more = {}) =>
      Metric.value(Metric.withAttributes(metric, { node: "n1", group: "default", ...more }))
    const seconds = Effect.all([
      Effect.map(read(RaftMetrics.runningEngineCallSeconds), ({ value }) => value),
      ...["apply", "flush"].map((call) =>
        Effect.map(read(RaftMetrics.engineCallSeconds, { call }), ({ sum }) => sum)
      )
    ])
    cluster.engine("n1").during = () => Effect.sleep(750)
    yield* Effect.andThen(Effect.forkChild(cluster.propose("n1", "slow")), advance(500))
    assert.deepStrictEqual(yield* seconds, [0.5, 0, 0])
    assert.deepStrictEqual(yield* Effect.andThen(advance(500), seconds), [0, 0.75, 0])
  }).pipe(Effect.provideService(Metric.MetricRegistry, new Map()))
)

it.effect.each([0, 1])(
  "a node that closes ends its running reads first, also during a slow flush (%i)",
  (slowFlushes) =>
    Effect.gen(function* () {
      const cluster = yield* started(1)
      cluster.engine("n1").during = (call) =>
        call === "flush" ? Effect.uninterruptible(Effect.sleep(slowFlushes * 15_000)) : Effect.void
      yield* Effect.ignore(cluster.write("n1", 12))
      const events: Array<string> = []
      const query = Effect.onInterrupt(Effect.never, () =>
        Effect.delay(
          Effect.sync(() => events.push("query ended")),
          100
        )
      )
      const reading = yield* Effect.forkChild(
        Effect.flip(cluster.raft("n1").read(query, { consistency: "stale" }))
      )
      yield* advance(100)
      const closing = yield* Effect.forkChild(Effect.map(cluster.kill("n1"), () => events.push("closed")))
      yield* advance(200)
      assert.isDefined(reading.pollUnsafe())
      assert.strictEqual((yield* Fiber.join(reading)).reason._tag, "NodeStopped")
      yield* drive(Fiber.join(closing))
      assert.deepStrictEqual(events, ["query ended", "closed"])
      assert.lengthOf(
        cluster.logs.filter((line) => line.includes("still waiting for flush")),
        slowFlushes
      )
    })
)

describe("a node stops if its engine", () => {
  it.effect.each(["apply", "flush"] as const)("fails in %s", (failing) =>
    Effect.gen(function* () {
      const cluster = yield* started()
      cluster.engine("n2").during = (call) =>
        call === failing ? Effect.fail("the disk is full") : Effect.void
      yield* cluster.write("n1", 15)
      const { message } = yield* drive(Effect.flip(cluster.raft("n2").failure))
      assert.include(message, `${failing} failed: the disk is full`)
      assert.strictEqual(cluster.engine("n2").calls.at(-1), failing)
    })
  )

  it.effect("returns too few results", () =>
    Effect.gen(function* () {
      const cluster = yield* started(1)
      Object.assign(cluster.engine("n1").machine, { apply: () => Effect.succeed([]) })
      assert.strictEqual((yield* drive(Effect.flip(cluster.propose("n1", "a")))).outcome, "unknown")
      assert.include(
        (yield* Effect.flip(cluster.raft("n1").failure)).message,
        "one Uint8Array for each of the 1 commands"
      )
    })
  )
})

describe("a node does not start, and changes nothing, if its database", () => {
  const refusal = (
    change: (cluster: Effect.Success<ReturnType<typeof started>>) => Effect.Effect<unknown, unknown>,
    expected: RegExp
  ) =>
    Effect.gen(function* () {
      const cluster = yield* started()
      yield* Effect.all([cluster.write("n1", 25), advance(200), cluster.kill("n3"), change(cluster)])
      const look = Effect.map(cluster.disk.durable(cluster.ownerOf("n3")), (stored) => [
        stored,
        cluster.engine("n3").current
      ])
      const before = yield* look
      const error = yield* Effect.flip(cluster.start("n3"))
      assert.strictEqual(error._tag, "InvalidOptions")
      assert.match(error.message, expected)
      assert.match(
        error.message,
        /Only if the other nodes have a leader[^.]*empty both.*no leader, delete nothing/
      )
      assert.deepStrictEqual(yield* look, before)
    })
  const withPosition =
    (change: (position: string) => string | undefined) =>
    (cluster: Effect.Success<ReturnType<typeof started>>) =>
      Effect.sync(() => {
        const engine = cluster.engine("n3")
        engine.current = { ...engine.current, position: change(engine.current.position!) }
      })

  it.effect("is missing", () =>
    refusal(
      ({ engine }) => Effect.sync(() => (engine("n3").current = empty)),
      /is empty, but it had applied the log/
    )
  )
  it.effect("is too old", () =>
    refusal(
      withPosition((position) => position.replace(/:\d+/, ":3")),
      /too old: it is at index 3/
    )
  )
  it.effect("is ahead of its log", () =>
    refusal(
      withPosition((position) => `${position}0`),
      /ahead of its log/
    )
  )
  it.effect("is another node's", () =>
    refusal(
      ({ engine }) => Effect.sync(() => (engine("n3").current = engine("n2").current)),
      /belongs to a different log/
    )
  )
  it.effect("has outlived its directory", () =>
    refusal(({ disk, ownerOf }) => disk.wipe(ownerOf("n3")), /before its directory was emptied/)
  )
  it.effect("has data without a position", () =>
    refusal(
      withPosition(() => undefined),
      /OnDiskRaft.seed/
    )
  )
  it.effect("returns a position of its own", () =>
    refusal(
      withPosition(() => "26"),
      /position is 26/
    )
  )
})

it.effect("a second group is refused on an engine that is in use, and the first keeps running", () =>
  Effect.gen(function* () {
    const { engine, members, ports, read, write } = yield* started(1)
    const second = Layer.build(OnDiskRaft.layer({ nodeId: "n1", members, groupId: "second" })).pipe(
      Effect.provideService(OnDiskRaft.OnDiskStateMachine, engine("n1").machine),
      Effect.provideContext(ports),
      Effect.scoped
    )
    // A refusal must not release the engine.
    for (const { message } of yield* Effect.replicateEffect(Effect.flip(second), 2))
      assert.include(message, "Layer.fresh")
    assert.deepStrictEqual(yield* Effect.andThen(write("n1", 1), read("n1")), ["0"])
  })
)

it.effect("Raft.layer refuses the directory of an engine, of which it would deliver an empty state", () =>
  Effect.gen(function* () {
    const { kill, members, ports, write } = yield* started(1)
    yield* Effect.all([write("n1", 15), advance(100), kill("n1")])
    const error = yield* Effect.flip(
      Effect.provideContext(Layer.build(Raft.layer({ nodeId: "n1", members })), ports)
    )
    assert.include(error.message, "start OnDiskRaft.layer on it")
  })
)

it.effect("the snapshot of a service on Raft.layer is not installed", () =>
  Effect.gen(function* () {
    const { engine, members, ports, start } = yield* EngineCluster.make(1)
    yield* Raft.Raft.use(({ applyCh, snapshot }) =>
      Effect.flatMap(drive(Queue.take(applyCh)), ({ index }) => snapshot(index, toBytes("state")))
    ).pipe(
      Effect.andThen(advance(100)),
      Effect.provide(Raft.layer({ nodeId: "n1", members })),
      Effect.provideContext(ports)
    )
    assert.include((yield* Effect.flip(start("n1"))).message, "snapshot from a service on Raft.layer")
    assert.isEmpty(engine("n1").calls)
  })
)

describe("a leader", () => {
  it.effect("whose engine hangs transfers leadership, and the others answer", () =>
    Effect.gen(function* () {
      const cluster = yield* started()
      yield* cluster.write("n1", 1)
      cluster.engine("n1").during = () => Effect.never
      assert.strictEqual((yield* drive(Effect.flip(cluster.propose("n2", "stuck")))).outcome, "unknown")
      assert.strictEqual(yield* drive(cluster.propose("n1", "forwarded")), "3")
      yield* advance("5 seconds")
      const { health, role } = yield* cluster.raft("n1").status
      assert.deepStrictEqual([role, health.state], ["Follower", "Lagging"])
      assert.match(cluster.logs.join(), /transferring leadership to n\d, because its state machine lags/)
    })
  )

  it.effect("stays if a command is slow on every node", () =>
    Effect.gen(function* () {
      const cluster = yield* started()
      yield* cluster.write("n1", 1)
      for (const nodeId of ["n1", "n2", "n3"])
        cluster.engine(nodeId).during = () => Effect.sleep("10 seconds")
      yield* Effect.andThen(drive(Effect.flip(cluster.propose("n1", "slow"))), advance("10 seconds"))
      assert.strictEqual((yield* cluster.raft("n1").status).term, 1)
    })
  )
})
