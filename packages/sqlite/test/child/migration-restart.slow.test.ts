/**
 * Tests nodes that restart while a migration runs.
 *
 * A starting node must pass its _start check_ (docs/decisions/start-check.md). First, its replay of the log
 * must reach the _digests_ (hashes of the state) that it recorded in its last run. Then it asks for a `Check`
 * entry, at which all nodes compare their digests. During a migration, that entry comes after the migration,
 * which may take hours. So the node may become ready while it is still _unchecked_. It must then do nothing
 * that would spread a wrong state, and must stop if the comparison fails later.
 *
 * The cluster runs on virtual time and on simulated disks, and a latch decides how long the migration takes.
 * The SQL machine is the `Club`. Its query `Look` returns a book: `oldBook` before the migration `dropPages`,
 * and `newBook` after it. `cluster.drive` runs an effect, and advances the time until it ends.
 */
import { StateMachine } from "@effect-raft/core"
import { NodeId } from "@effect-raft/core/Identity"
import { DatabaseFiles } from "@effect-raft/core/internal/machines/database/DatabaseFiles"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { dropPages, makeClub, newBook, oldBook } from "../support/Club.ts"
import { specificOf } from "@effect-raft/core/RaftError"
import { isServing, PeerMessage } from "@effect-raft/core/unstable"

/** An in-memory state machine. With a different `step`, the same log produces a different state. */
const makeCounter = (step: number) =>
  StateMachine.Service<"Counter">()("test/Counter", {
    state: Schema.Int,
    initial: 0,
    commands: { Add: { apply: (state) => ({ state: state + step }) } }
  })

const Club = makeClub()
const Counter = makeCounter(1)

/** The state machines in each release of the application that a node can run. */
const releases = {
  old: [Club, Counter],
  /** Adds the migration. */
  migrating: [makeClub(dropPages), Counter],
  /** Has an edited handler, which the start check must reject. */
  edited: [Club, makeCounter(2)]
}

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")
const n4 = NodeId.make("n4")
const voters = [n1, n2, n3]

/**
 * Keeps each node that has run the scripts of `dropPages` in that migration until the latch `finished` opens.
 * `countNodes` tells how many nodes are waiting there.
 */
const controlMigration = Effect.gen(function* () {
  const finished = yield* Latch.make()
  let migratingNodes = 0
  // oxlint-disable-next-line typescript/unbound-method -- it is called with its `this`
  const { prepareMigration } = DatabaseFiles.prototype
  const spy = vi.spyOn(DatabaseFiles.prototype, "prepareMigration").mockImplementation(function (
    this: DatabaseFiles,
    plan
  ) {
    const stayInMigration = Effect.acquireUseRelease(
      Effect.sync(() => migratingNodes++),
      () => finished.await,
      () => Effect.sync(() => migratingNodes--)
    )
    return Effect.andThen(
      prepareMigration.call(this, plan),
      plan.scripts.includes(dropPages) ? stayInMigration : Effect.void
    )
  })
  onTestFinished(() => spy.mockRestore())
  return { finished, countNodes: () => migratingNodes }
})

/** Starts three voters with the old release, and puts one command of the counter into their log. */
const setUp = Effect.fnUntraced(function* (options: Partial<TestCluster.Options> = {}) {
  const migration = yield* controlMigration
  const deployed = new Map<NodeId, keyof typeof releases>()
  const cluster = yield* TestCluster.make(
    [Club, Counter],
    {
      size: 3,
      seed: "restart",
      states: new DatabaseDisk({
        seed: "1",
        flakiness: 0,
        onEvent: () => {},
        onMisuse: (what) => expect.fail(what)
      }),
      // A node with the edited release differs from the others on purpose.
      isDeterministic: false,
      ...options,
      // No periodic comparison of digests happens during a test.
      config: { consistencyCheckIntervalMillis: 600_000, ...options.config }
    },
    (nodeId) => releases[deployed.get(nodeId) ?? "old"]
  )
  yield* cluster.client.Look()
  yield* cluster.of(Counter).client.Add()
  yield* cluster.advance("1 second")

  const start = (nodeId: NodeId, release: keyof typeof releases = "old") =>
    Effect.suspend(() => {
      deployed.set(nodeId, release)
      return cluster.drive(cluster.start(nodeId))
    })
  const restart = (nodeId: NodeId, release?: keyof typeof releases) =>
    Effect.andThen(cluster.stop(nodeId), start(nodeId, release))
  const healthOf = (nodeId: NodeId) => cluster.local(nodeId).running.health.current().state
  const isReady = (nodeId: NodeId) => isServing(cluster.local(nodeId).running.health.current())
  return {
    cluster,
    start,
    restart,
    healthOf,
    isReady,
    /**
     * Deploys the migrating release on n1, and waits until all running voters are in its migration, which
     * lasts until `finishMigration`.
     */
    beginMigration: Effect.gen(function* () {
      yield* restart(n1, "migrating")
      yield* cluster.until(
        "all run the migration",
        () => migration.countNodes() === voters.filter(cluster.isUp).length
      )
    }),
    finishMigration: migration.finished.open,
    /** Undoes `finishMigration` for the nodes that begin the migration from now on. */
    holdMigration: migration.finished.close,
    /**
     * Expects that the nodes are ready within a second, which is long before a request timeout, and that each
     * answers a query and a live query from the state before the migration.
     */
    expectServing: Effect.fnUntraced(function* (...nodeIds: ReadonlyArray<NodeId>) {
      yield* cluster.awaitLeader()
      yield* cluster.until("they are ready", () => nodeIds.every(isReady), { within: "1 second" })
      for (const nodeId of nodeIds) {
        const { Look } = cluster.methods(nodeId)
        const reads = [Look(), Stream.mkString(Stream.take(Look.changes(), 1))]
        yield* cluster.drive(cluster.raftNode(nodeId).ready)
        expect(yield* cluster.drive(Effect.all(reads))).toEqual([oldBook, oldBook])
      }
    })
  }
})

type Cluster = Effect.Success<ReturnType<typeof setUp>>["cluster"]

/** Makes the next node that starts lose every digest that its peers send it. */
const dropDigestsAtNextStart = (transport: Cluster["network"]["transport"]) => {
  const { open } = transport
  vi.spyOn(transport, "open").mockImplementationOnce(({ handler, ...options }) =>
    open({
      ...options,
      handler: {
        ...handler,
        onMessage: (from, message) => {
          const isDigest =
            message._tag === "ApplicationMessage" &&
            PeerMessage.decode(message.payload)?._tag === "StateDigest"
          // Returning `true` accepts the message, which then goes nowhere.
          if (isDigest) return true
          return handler.onMessage(from, message)
        }
      }
    })
  )
}

/**
 * Delays each message by 150 ms. After the migration, that leaves time for a premature snapshot or promotion
 * before the digests arrive and stop the node.
 */
const slowLinks = { requestDelayMillis: [150, 150], replyDelayMillis: [150, 150] } as const

describe("nodes that can serve the old state", () => {
  it.effect(
    "nodes that restart with the old release during a migration are ready and answer reads throughout it",
    () =>
      Effect.gen(function* () {
        const { beginMigration, cluster, expectServing, finishMigration, isReady, restart } = yield* setUp()
        yield* beginMigration

        // A rolling restart brings the old release back, which is the default of `start` and `restart`.
        for (const nodeId of voters) {
          yield* restart(nodeId)
          yield* expectServing(...voters)
        }
        expect(cluster.local(n1).running.health.current()).toMatchObject({
          state: "Migrating",
          isUnchecked: true
        })

        // The nodes stay ready while the migration takes 30 more seconds.
        const liveAnswers = yield* Effect.forkChild(
          Stream.runCollect(Stream.take(cluster.methods(n1).Look.changes(), 2))
        )
        for (let millis = 0; millis < 30_000; millis += 250) {
          yield* cluster.advance(250)
          expect(voters.filter(isReady)).toEqual(voters)
        }

        // Afterwards, the live query follows the migration, and the cluster takes commands again.
        yield* finishMigration
        expect(yield* cluster.drive(Fiber.join(liveAnswers))).toEqual([oldBook, newBook])
        yield* cluster.until("all are ready", () => voters.every(isReady), { within: "1 second" })
        yield* cluster.client.Buy({ count: 1 })
      })
  )

  it.effect(
    "when all nodes lose power during a migration, the new leader and its followers become ready",
    () =>
      Effect.gen(function* () {
        const { beginMigration, cluster, expectServing, start } = yield* setUp()
        yield* beginMigration
        for (const nodeId of voters) yield* cluster.kill(nodeId)
        for (const nodeId of voters) yield* start(nodeId)
        yield* expectServing(...voters)
      })
  )

  it.effect(
    "leaders and followers stop without delay during a migration, even if they are still unchecked",
    () =>
      Effect.gen(function* () {
        const { beginMigration, cluster, expectServing, start } = yield* setUp()
        yield* beginMigration
        const expectQuickStopAndRestart = Effect.fnUntraced(function* (nodeId: NodeId) {
          const beganMillis = cluster.local(nodeId).running.nowMillis()
          yield* cluster.stop(nodeId)
          expect(cluster.local(nodeId).running.nowMillis() - beganMillis).toBeLessThan(100)
          yield* start(nodeId)
          yield* expectServing(nodeId)
        })

        for (const nodeId of voters) yield* expectQuickStopAndRestart(nodeId)

        // Now each node has started during the migration, and so is unchecked.
        for (const nodeId of voters) {
          expect(cluster.local(nodeId).running.health.current().isUnchecked).toBe(true)
          yield* expectQuickStopAndRestart(nodeId)
        }
      })
  )
})

describe("nodes that must wait", () => {
  it.effect(
    "a restarted node whose own release needs the migration is not ready until the migration ends",
    () =>
      Effect.gen(function* () {
        const { beginMigration, cluster, finishMigration, healthOf, isReady, restart } = yield* setUp()
        yield* beginMigration
        yield* restart(n2, "migrating")
        yield* cluster.advance("10 seconds")
        expect(healthOf(n2)).toBe("MigrationPending")
        const { reason } = yield* cluster.drive(Effect.flip(cluster.raftNode(n2).ready))
        expect(specificOf(reason)._tag).toBe("MigrationPending")
        yield* finishMigration
        yield* cluster.until("it is ready", () => isReady(n2))
      })
  )

  it.effect("a node that catches up on a migration is not ready if commands have followed it", () =>
    Effect.gen(function* () {
      const { beginMigration, cluster, finishMigration, healthOf, holdMigration, isReady, start } =
        yield* setUp()

      // n2 misses the migration, and a command after it.
      yield* cluster.stop(n2)
      yield* beginMigration
      yield* finishMigration
      yield* cluster.client.Revoke()

      // While n2 runs the migration alone, its state lacks that command, so it must not serve.
      yield* holdMigration
      yield* start(n2)
      for (let millis = 0; millis < 5000; millis += 50) {
        yield* cluster.advance(50)
        expect(isReady(n2)).toBe(false)
      }
      expect(healthOf(n2)).toBe("Lagging")

      yield* finishMigration
      yield* cluster.until("it is ready", () => isReady(n2))
    })
  )

  it.effect(
    "a node that awaits its peers' digests is ready only while a migration holds up its Check entry",
    () =>
      Effect.gen(function* () {
        const { beginMigration, cluster, finishMigration, healthOf, isReady, restart } = yield* setUp()

        // n2 restarts, and loses all digests that its peers send it, so it can never pass its start check.
        dropDigestsAtNextStart(cluster.network.transport)
        yield* restart(n2)
        yield* cluster.advance("100 millis")
        expect(healthOf(n2)).toBe("Checking")

        // Its first `Check` entry came before the migration. Only the next one, for which it asks when it
        // gets no digests, is held up.
        yield* beginMigration
        expect(healthOf(n2)).toBe("Checking")
        yield* cluster.until("its next entry is held up", () => isReady(n2))

        // After the migration, nothing holds up its entries, and it is no longer ready.
        yield* finishMigration
        for (let millis = 0; millis < 5000; millis += 250) {
          yield* cluster.advance(250)
          expect(healthOf(n2)).toBe("Checking")
        }
      })
  )
})

describe("nodes with an edited handler", () => {
  it.effect(
    "a node whose replay differs from its own recorded digests does not start, even during a migration",
    () =>
      Effect.gen(function* () {
        const { beginMigration, restart } = yield* setUp()
        yield* beginMigration
        // `others` is empty, because the node has noticed the difference without its peers.
        expect(yield* Effect.flip(restart(n2, "edited"))).toMatchObject({
          _tag: "HistoryChanged",
          others: []
        })
      })
  )

  it.effect(
    "an unchecked node with a wrong state serves during a migration, then stops without having taken a snapshot",
    () =>
      Effect.gen(function* () {
        /** The extra configuration of the nodes that start from now on. */
        let config = {}
        const { beginMigration, cluster, expectServing, finishMigration, start } = yield* setUp({
          configOf: () => config
        })
        yield* cluster.expectFailure("HistoryChanged", n2)

        // A clean stop would record digests that cover the counter's command, and n2 would notice the edit by
        // itself. After a power failure, only its peers can.
        yield* cluster.kill(n2)
        yield* beginMigration
        config = { snapshotEveryEntries: 2 }
        yield* start(n2, "edited")
        yield* expectServing(n2)

        // After the migration, a snapshot would be due, but the comparison with its peers stops n2.
        cluster.network.configure(slowLinks)
        yield* finishMigration
        const { reason } = yield* cluster.drive(Effect.flip(cluster.raftNode(n2).failure))
        expect(cluster.state(n2).snapshot).toBeUndefined()
        expect(reason.cause).toMatchObject({ _tag: "HistoryChanged", isOutvoted: true })
      })
  )

  it.effect(
    "a new learner with a wrong state answers reads during a migration, then stops without being promoted",
    () =>
      Effect.gen(function* () {
        const { beginMigration, cluster, finishMigration, healthOf, restart } = yield* setUp({ spares: 1 })
        yield* cluster.expectFailure("HistoryChanged", n4)
        yield* beginMigration

        // n4 joins with the edited release. As a new node, it has no recorded digests that could reveal the
        // edit.
        yield* restart(n4, "edited")
        const leader = yield* cluster.awaitLeader()
        const change = { _tag: "AddLearner", nodeId: n4, address: "memory:n4", autoPromote: true } as const
        yield* Effect.forkChild(cluster.raftNode(leader).changeMembership(change))
        yield* cluster.advance("5 seconds")
        expect(yield* cluster.drive(cluster.methods(n4).Look())).toBe(oldBook)
        expect(healthOf(n4)).toBe("Joining")

        // After the migration, n4 has caught up, but the comparison with its peers stops it.
        cluster.network.configure(slowLinks)
        yield* finishMigration
        const { reason } = yield* cluster.drive(Effect.flip(cluster.raftNode(n4).failure))
        yield* cluster.advance("1 second")
        expect(cluster.state(leader).membership.voters.map(({ id }) => id)).toEqual(voters)
        expect(specificOf(reason)._tag).toBe("HistoryChanged")
      })
  )
})
