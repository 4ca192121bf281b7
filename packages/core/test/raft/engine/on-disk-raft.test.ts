/**
 * Tests the commands, reads and restarts of `OnDiskRaft`, whose state is in the user's own storage _engine_.
 * With each batch of commands, the engine stores a _position_, the string "<id of the node's directory>:<log
 * index>", from which the node continues after a restart.
 *
 * The nodes are real, and run on virtual time, with their network and disks in memory (see
 * `EngineCluster.ts`). n1 leads at first. The nodes compact their logs every ten entries, and time passes
 * only in `advance`, `drive`, `write` and `read`.
 *
 * Each node's engine is a fake that appends the text of each command to a list, and replies with the list's
 * new length. `write(node, count)` proposes the texts "0", "1" and so on. A test delays or fails the calls of
 * an engine by setting its hook `during`.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import { type ListEngine, toBytes } from "../../../../../tests/support/fixtures/ListEngine.ts"
import * as RaftMetrics from "../../../src/internal/raft/trace/RaftMetrics.ts"
import type * as OnDiskRaft from "../../../src/OnDiskRaft.ts"
import { specificOf } from "../../../src/RaftError.ts"
import * as EngineCluster from "../../support/EngineCluster.ts"

const { advance, drive } = EngineCluster

/** A cluster whose nodes have been started. By default it has three. */
const started = ({ nodes = 3 } = {}) => Effect.tap(EngineCluster.make(nodes), (cluster) => cluster.startAll)

type Cluster = Effect.Success<ReturnType<typeof started>>

/** Returns an array that collects the index and the time of each command that the engine gets from now on. */
const recordEntries = ({ machine }: ListEngine): ReadonlyArray<OnDiskRaft.CommandEntry> => {
  const { apply } = machine
  const recorded: Array<OnDiskRaft.CommandEntry> = []
  const recordingApply: typeof apply = (commands, position, entries) => {
    recorded.push(...entries)
    return apply(commands, position, entries)
  }
  Object.assign(machine, { apply: recordingApply })
  return recorded
}

/** Makes the engine fill the bytes of each command with zeros once it has applied that command. */
const overwriteAppliedCommands = ({ machine }: ListEngine): void => {
  const { apply } = machine
  const applyAndOverwrite: typeof apply = (commands, ...rest) =>
    Effect.tap(
      apply(commands, ...rest),
      Effect.sync(() => commands.forEach((command) => command.fill(0)))
    )
  Object.assign(machine, { apply: applyAndOverwrite })
}

/** A query that ends only when it is interrupted. It then takes `cleanUpMillis`, and calls `onEnded`. */
const endlessQuery = (options: { readonly cleanUpMillis: number; readonly onEnded: () => void }) =>
  Effect.onInterrupt(Effect.never, () => Effect.delay(Effect.sync(options.onEnded), options.cleanUpMillis))

const metricOfN1 = <State>(metric: Metric.Metric<number, State>, moreAttributes = {}) =>
  Metric.value(Metric.withAttributes(metric, { node: "n1", group: "default", ...moreAttributes }))

/**
 * What the metrics of n1 say: how long its engine's current call has run, and its finished calls in total.
 */
const engineSecondsOfN1 = Effect.gen(function* () {
  const running = yield* metricOfN1(RaftMetrics.runningEngineCallSeconds)
  const apply = yield* metricOfN1(RaftMetrics.engineCallSeconds, { call: "apply" })
  const flush = yield* metricOfN1(RaftMetrics.engineCallSeconds, { call: "flush" })
  return { running: running.value, apply: apply.sum, flush: flush.sum }
})

describe("takeSnapshot", () => {
  it.effect("flushes a follower's engine, and returns the index up to which it is durable", () =>
    Effect.gen(function* () {
      const cluster = yield* started()
      // These are too few commands for a snapshot to be due.
      yield* cluster.write("n1", 3)
      yield* cluster.read("n2")
      const flushesBefore = cluster.engine("n2").count("flush")

      const index = yield* drive(cluster.raft("n2").takeSnapshot)
      assert.strictEqual(index, (yield* cluster.raft("n2").status).appliedIndex)
      assert.strictEqual(cluster.engine("n2").count("flush"), flushesBefore + 1)
      assert.strictEqual((yield* cluster.disk.durable(cluster.ownerOf("n2"))).snapshot?.lastIndex, index)
    })
  )
})

describe("propose", () => {
  it.effect(
    "returns each command's own result on any node, and the engines get the commands in batches",
    () =>
      Effect.gen(function* () {
        const cluster = yield* started()
        const texts = Array.from({ length: 1500 }, (_, i) => `text ${i}`)
        const proposals = texts.map((text, i) => cluster.propose(`n${(i % 3) + 1}`, text))
        const results = yield* drive(Effect.all(proposals, { concurrency: "unbounded" }))
        const stored = yield* cluster.read("n3")
        // A result is the length of the list just after its command, so it must point at that command's text.
        const textsAtResults = results.map((length) => stored[Number(length) - 1])
        assert.deepStrictEqual(textsAtResults, texts)
        assert.lengthOf(stored, texts.length)
        // On average, a batch has more than ten commands.
        assert.isBelow(cluster.engine("n3").count("apply"), texts.length / 10)
      })
  )

  it.effect(
    "returns only when the leader's engine has the command, and a linearizable read waits for its own node's engine",
    () =>
      Effect.gen(function* () {
        const cluster = yield* started()
        yield* cluster.write("n1", 1)
        cluster.engine("n1").during = () => Effect.sleep(300)
        cluster.engine("n2").during = () => Effect.sleep(900)
        yield* drive(cluster.propose("n1", "slow"))
        assert.include(yield* cluster.textsOf("n1"), "slow")

        // The slower engine of n2 is still writing.
        const staleTexts = yield* cluster.raft("n2").read(cluster.textsOf("n2"), { consistency: "stale" })
        assert.notInclude(staleTexts, "slow")
        assert.include(yield* cluster.read("n2"), "slow")
      })
  )

  it.effect("says that the outcome is unknown if the leader dies, and does not send the command again", () =>
    Effect.gen(function* () {
      const cluster = yield* started()
      yield* cluster.write("n1", 1)
      // The command is committed, but the leader never gets to answer it.
      cluster.engine("n1").during = () => Effect.never
      const proposing = yield* Effect.forkChild(Effect.flip(cluster.propose("n2", "once")))
      yield* advance(100)
      yield* cluster.kill("n1")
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

      // The caller gives up on its first command, which may still be committed, and reuses the buffer.
      yield* Fiber.interrupt(yield* Effect.forkChild(propose(buffer), { startImmediately: true }))
      buffer.write("pay B")
      yield* drive(propose(buffer))

      // If the first command had been read from the buffer late, there would be two of these.
      const paymentsToB = (yield* cluster.read("n3")).filter((text) => text === "pay B")
      assert.lengthOf(paymentsToB, 1)
    })
  )

  /** Proposes on n3, expects a failure, and returns its specific reason and its outcome. */
  const failureOf = (cluster: Cluster, command: unknown) =>
    Effect.map(
      drive(Effect.flip(cluster.raft("n3").propose(command as Uint8Array))),
      ({ outcome, reason }) => ({
        reason: specificOf(reason)._tag,
        outcome
      })
    )

  it.effect(
    "refuses a command of more than 1 MiB, or one that is not bytes, and says that it had no effect",
    () =>
      Effect.gen(function* () {
        const cluster = yield* started()
        yield* cluster.write("n1", 1)
        const tooLarge = new Uint8Array(2 ** 20 + 1)
        assert.deepStrictEqual(yield* failureOf(cluster, tooLarge), {
          reason: "CommandTooLarge",
          outcome: "none"
        })
        assert.deepStrictEqual(yield* failureOf(cluster, "text"), {
          reason: "InvalidArgument",
          outcome: "none"
        })
      })
  )

  it.effect("fails without a leader, and says that the command had no effect", () =>
    Effect.gen(function* () {
      const cluster = yield* started()
      yield* cluster.write("n1", 1)
      yield* cluster.kill("n1")
      yield* cluster.kill("n2")
      yield* advance("2 seconds")
      assert.deepStrictEqual(yield* failureOf(cluster, toBytes("late")), {
        reason: "NoLeader",
        outcome: "none"
      })
    })
  )
})

describe("applying commands", () => {
  it.effect(
    "every engine gets a command's index and the leader's time, also when it applies the command later",
    () =>
      Effect.gen(function* () {
        const cluster = yield* EngineCluster.make()
        const seenByLeader = recordEntries(cluster.engine("n1"))
        const seenByFollower = recordEntries(cluster.engine("n3"))
        yield* cluster.startAll
        yield* cluster.read("n3")
        yield* cluster.kill("n3")

        // While n3 is down, two commands are written a second apart.
        const writeAfterASecond = Effect.gen(function* () {
          yield* advance(1000)
          const timestampMillis = Math.floor(yield* Clock.currentTimeMillis)
          yield* cluster.write("n1", 1)
          const { lastIndex } = yield* cluster.raft("n1").status
          return { index: lastIndex, timestampMillis }
        })
        const expected = yield* Effect.replicateEffect(writeAfterASecond, 2)

        // n3 applies them another second later.
        yield* advance(1000)
        yield* cluster.start("n3")
        yield* cluster.read("n3")
        assert.deepStrictEqual(seenByLeader, expected)
        assert.deepStrictEqual(seenByFollower, expected)
      })
  )

  it.effect("an engine that overwrites the bytes of its commands does not corrupt the log", () =>
    Effect.gen(function* () {
      const cluster = yield* EngineCluster.make()
      overwriteAppliedCommands(cluster.engine("n1"))

      // n3 gets the last two commands from the log of n1, after the engine of n1 has overwritten them.
      yield* cluster.startAll
      yield* cluster.write("n1", 1)
      yield* cluster.kill("n3")
      yield* cluster.write("n1", 2)
      yield* cluster.start("n3")
      assert.deepStrictEqual(yield* cluster.read("n3"), ["0", "0", "1"])
    })
  )

  it.effect("an engine does not get a committed entry until it is durable in its own node's log", () =>
    Effect.gen(function* () {
      const cluster = yield* started()
      yield* cluster.write("n1", 1)
      const writeMillis = 300
      yield* cluster.disk.setWriteLatency(cluster.ownerOf("n1"), writeMillis)
      yield* Effect.forkChild(cluster.propose("n1", "later"))
      yield* advance(writeMillis - 100)
      // n2 and n3 have stored the entry, which commits it, but the write of n1 takes another 100 ms.
      assert.deepStrictEqual(yield* cluster.textsOf("n1"), ["0"])
      assert.deepStrictEqual(yield* cluster.textsOf("n2"), ["0", "later"])
    })
  )

  it.effect(
    "the metrics show the time spent in the engine's calls, including a call that is still running",
    () =>
      Effect.gen(function* () {
        const cluster = yield* started({ nodes: 1 })
        yield* cluster.write("n1", 1)

        cluster.engine("n1").during = () => Effect.sleep(750)
        yield* Effect.forkChild(cluster.propose("n1", "slow"))
        yield* advance(500)
        assert.deepStrictEqual(yield* engineSecondsOfN1, { running: 0.5, apply: 0, flush: 0 })
        yield* advance(500)
        assert.deepStrictEqual(yield* engineSecondsOfN1, { running: 0, apply: 0.75, flush: 0 })
      }).pipe(Effect.provideService(Metric.MetricRegistry, new Map()))
  )
})

describe("a stale read on a node that has come back alone after a power cut", () => {
  /**
   * Starts n2 alone. Its engine has lost the three commands of the cluster, and takes `applyMillis` for them.
   */
  const restartAlone = Effect.fnUntraced(function* (applyMillis: number) {
    const cluster = yield* started()
    yield* cluster.write("n1", 3)
    yield* advance("1 second")
    for (const nodeId of ["n1", "n2", "n3"]) yield* cluster.kill(nodeId)
    const engine = cluster.engine("n2")
    engine.cutPower()
    assert.isEmpty(engine.current.texts)
    const { apply } = engine.machine
    const slowApply: typeof apply = (...args) => Effect.delay(apply(...args), applyMillis)
    Object.assign(engine.machine, { apply: slowApply })
    yield* cluster.start("n2")
    return { readStale: cluster.raft("n2").read(cluster.textsOf("n2"), { consistency: "stale" }) }
  })

  it.effect("waits until the engine has the committed commands again", () =>
    Effect.gen(function* () {
      const { readStale } = yield* restartAlone(500)
      assert.deepStrictEqual(yield* drive(readStale), ["0", "1", "2"])
    })
  )

  it.effect("fails with Lagging if the replay takes longer than the request timeout", () =>
    Effect.gen(function* () {
      const { readStale } = yield* restartAlone(20_000)
      const error = yield* drive(Effect.flip(readStale))
      assert.strictEqual(specificOf(error.reason)._tag, "Lagging")
      yield* advance("20 seconds")
      assert.deepStrictEqual(yield* drive(readStale), ["0", "1", "2"])
    })
  )
})

describe("stopping and restarting", () => {
  it.effect(
    "after a compaction, a restart continues at the engine's position without any export or install, also after a power cut",
    () =>
      Effect.gen(function* () {
        const cluster = yield* started({ nodes: 1 })
        const engine = cluster.engine("n1")

        // Write enough for two compactions, and a few more commands that the engine does not flush.
        const commands = 25
        yield* cluster.write("n1", commands)
        yield* advance(100)
        assert.isAbove((yield* cluster.disk.durable(cluster.ownerOf("n1"))).base.index, 10)
        const written = yield* cluster.read("n1")

        // After a crash of the process, the engine has everything, and no command is applied twice.
        yield* cluster.kill("n1")
        yield* cluster.start("n1")
        assert.deepStrictEqual(yield* cluster.read("n1"), written)

        // After a power cut, the engine has lost what it had not flushed, and gets it again from the log.
        yield* cluster.kill("n1")
        engine.cutPower()
        assert.isBelow(engine.current.texts.length, commands)
        yield* cluster.start("n1")
        assert.deepStrictEqual(yield* cluster.read("n1"), written)
        assert.deepStrictEqual([engine.count("export"), engine.count("install")], [0, 0])
      })
  )

  // A node that has been closing for 10 seconds logs an error that says what it is waiting for.
  it.effect.each([
    { flushMillis: 0, loggedErrors: 0 },
    { flushMillis: 15_000, loggedErrors: 1 }
  ])(
    "a node that closes ends its running reads first, without waiting for a flush of $flushMillis ms",
    ({ flushMillis, loggedErrors }) =>
      Effect.gen(function* () {
        const cluster = yield* started({ nodes: 1 })
        cluster.engine("n1").during = (call) =>
          call === "flush" ? Effect.uninterruptible(Effect.sleep(flushMillis)) : Effect.void
        // These commands cause a compaction, and so a flush. Those that wait behind a slow flush may time
        // out.
        yield* Effect.ignore(cluster.write("n1", 12))

        // Begin a read that never ends by itself.
        const events: Array<string> = []
        const query = endlessQuery({ cleanUpMillis: 100, onEnded: () => events.push("query ended") })
        const reading = yield* Effect.forkChild(
          Effect.flip(cluster.raft("n1").read(query, { consistency: "stale" }))
        )
        yield* advance(100)

        // Close the node. The read fails within 200 ms, even if the flush is still running.
        const closing = yield* Effect.forkChild(Effect.map(cluster.kill("n1"), () => events.push("closed")))
        yield* advance(200)
        assert.isDefined(reading.pollUnsafe())
        assert.strictEqual((yield* Fiber.join(reading)).reason._tag, "NodeStopped")

        // The node finishes closing only after the query has ended.
        yield* drive(Fiber.join(closing))
        assert.deepStrictEqual(events, ["query ended", "closed"])
        const errors = cluster.logs.filter((line) => line.includes("still waiting for flush"))
        assert.lengthOf(errors, loggedErrors)
      })
  )
})

describe("a node stops if its engine", () => {
  it.effect.each(["apply", "flush"] as const)("fails in %s", (failing) =>
    Effect.gen(function* () {
      const cluster = yield* started()
      cluster.engine("n2").during = (call) =>
        call === failing ? Effect.fail("the disk is full") : Effect.void
      // These are enough commands for a compaction, which flushes the engine.
      yield* cluster.write("n1", 15)
      const { message } = yield* drive(Effect.flip(cluster.raft("n2").failure))
      assert.include(message, `${failing} failed: the disk is full`)
      // The engine gets no further call after its failure.
      assert.strictEqual(cluster.engine("n2").calls.at(-1), failing)
    })
  )

  it.effect("returns too few results", () =>
    Effect.gen(function* () {
      const cluster = yield* started({ nodes: 1 })
      Object.assign(cluster.engine("n1").machine, { apply: () => Effect.succeed([]) })
      assert.strictEqual((yield* drive(Effect.flip(cluster.propose("n1", "a")))).outcome, "unknown")
      assert.include(
        (yield* Effect.flip(cluster.raft("n1").failure)).message,
        "one Uint8Array for each of the 1 commands"
      )
    })
  )
})

describe("a leader", () => {
  it.effect("whose engine hangs transfers leadership, and then forwards commands to the new leader", () =>
    Effect.gen(function* () {
      const cluster = yield* started()
      yield* cluster.write("n1", 1)
      cluster.engine("n1").during = () => Effect.never
      assert.strictEqual((yield* drive(Effect.flip(cluster.propose("n2", "stuck")))).outcome, "unknown")
      // The reply is the length of the new leader's list, which has "0", "stuck" and "forwarded".
      assert.strictEqual(yield* drive(cluster.propose("n1", "forwarded")), "3")
      yield* advance("5 seconds")
      const { health, role } = yield* cluster.raft("n1").status
      assert.deepStrictEqual([role, health.state], ["Follower", "Lagging"])
      assert.match(cluster.logs.join(), /transferring leadership to n\d, because its state machine lags/)
    })
  )

  it.effect("stays in office if a command is slow on every node", () =>
    Effect.gen(function* () {
      const cluster = yield* started()
      yield* cluster.write("n1", 1)
      for (const nodeId of ["n1", "n2", "n3"])
        cluster.engine(nodeId).during = () => Effect.sleep("10 seconds")
      yield* drive(Effect.flip(cluster.propose("n1", "slow")))
      yield* advance("10 seconds")
      assert.strictEqual((yield* cluster.raft("n1").status).term, 1)
    })
  )
})
