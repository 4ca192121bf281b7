/**
 * A node that restarts while a migration runs cannot pass its start check, whose `Check` entry comes after
 * the migration.
 */
import { StateMachine } from "@effect-raft/core"
import { NodeId } from "@effect-raft/core/Identity"
import { DatabaseFiles } from "@effect-raft/core/internal/machines/database/DatabaseFiles"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { dropPages, makeClub, newBook, oldBook } from "../support/Club.ts"
import { specificOf } from "@effect-raft/core/RaftError"
import { isServing, PeerMessage } from "@effect-raft/core/unstable"

const makeCounter = (step: number) =>
  StateMachine.Service<"Counter">()("test/Counter", {
    state: Schema.Int,
    initial: 0,
    commands: { Add: { apply: (state) => ({ state: state + step }) } }
  })

const [Club, Counter] = [makeClub(), makeCounter(1)]
const releases = {
  old: [Club, Counter],
  migrating: [makeClub(dropPages), Counter],
  edited: [Club, makeCounter(2)]
}

const [n1, n2, n3, n4] = [1, 2, 3, 4].map((n) => NodeId.make(`n${n}`)) as [NodeId, NodeId, NodeId, NodeId]
const voters = [n1, n2, n3]

const setUp = Effect.fnUntraced(function* (options: Partial<TestCluster.Options> = {}) {
  const finished = yield* Latch.make()
  let migrating = 0
  // oxlint-disable-next-line typescript/unbound-method -- it is called with its `this`
  const { prepareMigration } = DatabaseFiles.prototype
  const spy = vi.spyOn(DatabaseFiles.prototype, "prepareMigration").mockImplementation(function (
    this: DatabaseFiles,
    plan
  ) {
    const run = Effect.acquireUseRelease(
      Effect.sync(() => migrating++),
      () => finished.await,
      () => Effect.sync(() => migrating--)
    )
    return Effect.andThen(
      prepareMigration.call(this, plan),
      plan.scripts.includes(dropPages) ? run : Effect.void
    )
  })
  onTestFinished(() => spy.mockRestore())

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
      isDeterministic: false,
      ...options,
      config: { consistencyCheckIntervalMillis: 600_000, ...options.config }
    },
    (nodeId) => releases[deployed.get(nodeId) ?? "old"]
  )
  yield* cluster.client.Look()
  yield* cluster.of(Counter).client.Add()
  yield* cluster.advance("1 second")

  const start = (nodeId: NodeId, release: keyof typeof releases = "old") =>
    Effect.suspend(() => (deployed.set(nodeId, release), cluster.drive(cluster.start(nodeId))))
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
    /** A release on n1 has all running voters begin a migration, which lasts until `finish`. */
    begin: Effect.gen(function* () {
      yield* restart(n1, "migrating")
      yield* cluster.until("all run the migration", () => migrating === voters.filter(cluster.isUp).length)
    }),
    finish: finished.open,
    /** Holds the nodes that begin the migration from now on. */
    hold: finished.close,
    /** The nodes are ready long before a request timeout, and each answers a query and a live query. */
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

it.effect("after a rollback, each restarted node is ready and answers reads until the migration ends", () =>
  Effect.gen(function* () {
    const { begin, cluster, expectServing, finish, isReady, restart } = yield* setUp()
    yield* begin
    for (const nodeId of voters) {
      yield* restart(nodeId)
      yield* expectServing(...voters)
    }
    expect(cluster.local(n1).running.health.current()).toMatchObject({
      state: "Migrating",
      isUnchecked: true
    })
    const answers = yield* Effect.forkChild(
      Stream.runCollect(Stream.take(cluster.methods(n1).Look.changes(), 2))
    )
    for (let steps = 0; steps < 120; steps++) {
      yield* cluster.advance("250 millis")
      expect(voters.filter(isReady)).toEqual(voters)
    }
    yield* finish
    expect(yield* cluster.drive(Fiber.join(answers))).toEqual([oldBook, newBook])
    yield* cluster.until("all are checked", () => voters.every(isReady), { within: "1 second" })
    yield* cluster.client.Buy({ count: 1 })
  })
)

it.effect("when all nodes lose power in a migration, the new leader and its followers are ready", () =>
  Effect.gen(function* () {
    const { begin, cluster, expectServing, start } = yield* setUp()
    yield* begin
    for (const nodeId of voters) yield* cluster.kill(nodeId)
    for (const nodeId of voters) yield* start(nodeId)
    yield* expectServing(...voters)
  })
)

it.effect("a leader and a follower stop at once in a migration, also if they are not checked yet", () =>
  Effect.gen(function* () {
    const { begin, cluster, expectServing, start } = yield* setUp()
    yield* begin
    for (const nodeId of [...voters, ...voters]) {
      const beganMillis = cluster.local(nodeId).running.nowMillis()
      yield* cluster.stop(nodeId)
      expect(cluster.local(nodeId).running.nowMillis() - beganMillis).toBeLessThan(100)
      yield* start(nodeId)
      yield* expectServing(nodeId)
    }
  })
)

it.effect("a restarted node whose own release needs the migration is not ready before its end", () =>
  Effect.gen(function* () {
    const { begin, cluster, finish, healthOf, isReady, restart } = yield* setUp()
    yield* begin
    yield* restart(n2, "migrating")
    yield* cluster.advance("10 seconds")
    expect(healthOf(n2)).toBe("MigrationPending")
    const { reason } = yield* cluster.drive(Effect.flip(cluster.raftNode(n2).ready))
    expect(specificOf(reason)._tag).toBe("MigrationPending")
    yield* finish
    yield* cluster.until("it is ready", () => isReady(n2))
  })
)

it.effect("a node that catches up on a migration is not ready if commands have followed it", () =>
  Effect.gen(function* () {
    const { begin, cluster, finish, healthOf, hold, isReady, start } = yield* setUp()
    yield* cluster.stop(n2)
    yield* begin
    yield* finish
    yield* cluster.client.Revoke()
    yield* hold
    yield* start(n2)
    for (let steps = 0; steps < 100; steps++) {
      yield* cluster.advance("50 millis")
      expect(isReady(n2)).toBe(false)
    }
    expect(healthOf(n2)).toBe("Lagging")
    yield* finish
    yield* cluster.until("it is ready", () => isReady(n2))
  })
)

it.effect("a node whose replay misses its recorded digests does not start, also in a migration", () =>
  Effect.gen(function* () {
    const { begin, restart } = yield* setUp()
    yield* begin
    expect(yield* Effect.flip(restart(n2, "edited"))).toMatchObject({ _tag: "HistoryChanged", others: [] })
  })
)

it.effect(
  "a node that awaits its peers' digests is ready only while a migration holds up its Check entry",
  () =>
    Effect.gen(function* () {
      const { begin, cluster, finish, healthOf, isReady, restart } = yield* setUp()
      const { transport } = cluster.network
      const { open } = transport
      vi.spyOn(transport, "open").mockImplementationOnce(({ handler, ...options }) =>
        open({
          ...options,
          handler: {
            ...handler,
            onMessage: (from, message) =>
              (message._tag === "ApplicationMessage" &&
                PeerMessage.decode(message.payload)?._tag === "StateDigest") ||
              handler.onMessage(from, message)
          }
        })
      )
      yield* restart(n2)
      yield* cluster.advance("100 millis")
      expect(healthOf(n2)).toBe("Checking")
      // Its first `Check` entry is before the migration, and the next one after it.
      yield* begin
      expect(healthOf(n2)).toBe("Checking")
      yield* cluster.until("its next entry is held up", () => isReady(n2))
      yield* finish
      for (let steps = 0; steps < 20; steps++) {
        yield* cluster.advance("250 millis")
        expect(healthOf(n2)).toBe("Checking")
      }
    })
)

/** So that a snapshot or a promotion has time before the digests arrive. */
const slowLinks = { requestDelayMillis: [150, 150], replyDelayMillis: [150, 150] } as const

it.effect(
  "a node that is ready in a migration takes no snapshot, and stops after it if its state differs",
  () =>
    Effect.gen(function* () {
      let config = {}
      const { begin, cluster, expectServing, finish, start } = yield* setUp({ configOf: () => config })
      yield* cluster.expectFailure("HistoryChanged", n2)
      // So no recorded digest covers the counter's command.
      yield* cluster.kill(n2)
      yield* begin
      config = { snapshotEveryEntries: 2 }
      yield* start(n2, "edited")
      yield* expectServing(n2)
      cluster.network.configure(slowLinks)
      yield* finish
      const { reason } = yield* cluster.drive(Effect.flip(cluster.raftNode(n2).failure))
      expect(cluster.state(n2).snapshot).toBeUndefined()
      expect(reason.cause).toMatchObject({ _tag: "HistoryChanged", isOutvoted: true })
    })
)

it.effect("a learner without recorded digests answers reads in a migration, but is not promoted", () =>
  Effect.gen(function* () {
    const { begin, cluster, finish, healthOf, restart } = yield* setUp({ spares: 1 })
    yield* cluster.expectFailure("HistoryChanged", n4)
    yield* begin
    yield* restart(n4, "edited")
    const leader = yield* cluster.awaitLeader()
    const change = { _tag: "AddLearner", nodeId: n4, address: "memory:n4", autoPromote: true } as const
    yield* Effect.forkChild(cluster.raftNode(leader).changeMembership(change))
    yield* cluster.advance("5 seconds")
    expect(yield* cluster.drive(cluster.methods(n4).Look())).toBe(oldBook)
    expect(healthOf(n4)).toBe("Joining")
    cluster.network.configure(slowLinks)
    yield* finish
    const { reason } = yield* cluster.drive(Effect.flip(cluster.raftNode(n4).failure))
    yield* cluster.advance("1 second")
    expect(cluster.state(leader).membership.voters.map(({ id }) => id)).toEqual(voters)
    expect(specificOf(reason)._tag).toBe("HistoryChanged")
  })
)
