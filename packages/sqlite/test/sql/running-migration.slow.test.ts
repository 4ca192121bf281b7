/**
 * What operators and callers are told while a long migration runs, during which all writes must wait.
 *
 * Three real nodes run in virtual time, with simulated database files. Each node's migration is held until
 * the test lets it finish. The releases come from `support/Notes.ts`: `FirstRelease` has one migration, and
 * `Indexed` adds a second one, "by_text". `Unique` has a version of that which fails if there are two notes.
 *
 * `withLog` runs a test with its log captured, and passes it the growing list of lines.
 */
import { RaftClientTransport, RaftError } from "@effect-raft/core"
import { DatabaseFiles } from "@effect-raft/core/internal/machines/database/DatabaseFiles"
import * as Session from "@effect-raft/core/internal/machines/sessions/Session"
import * as RemoteChannel from "@effect-raft/core/internal/service/client/RemoteChannel"
import * as MemoryClientTransport from "@effect-raft/core/internal/service/ports/MemoryClientTransport"
import { specificOf } from "@effect-raft/core/RaftError"
import { describeHealth, isServing, migrationOf } from "@effect-raft/core/unstable"
import * as ClusterControl from "@effect-raft/testing/internal/cluster/ClusterControl"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as Scope from "effect/Scope"
import { FirstRelease, Indexed, Unique } from "../support/Notes.ts"
import { withLog } from "../support/Scripts.ts"

const nodeIds = ["n1", "n2", "n3"]
/** How the health of a node, or an error, describes the migration. */
const runningMigration = { machine: "test/Notes", name: "migration 2 (by_text)", position: 2 }

/** Holds each node's migration until the test opens that node's latch. Returns the latches by node id. */
const holdMigrations = () => {
  const mayFinish = new Map(nodeIds.map((id) => [id, Latch.makeUnsafe()]))
  // oxlint-disable-next-line typescript/unbound-method -- it is called with its `this`
  const { prepareMigration } = DatabaseFiles.prototype
  const spy = vi.spyOn(DatabaseFiles.prototype, "prepareMigration").mockImplementation(function (
    this: DatabaseFiles,
    plan
  ) {
    // The attributes of a fiber's metrics tell us its node.
    return Effect.flatMap(Metric.CurrentMetricAttributes, ({ node }) =>
      mayFinish.get(node!)!.whenOpen(prepareMigration.call(this, plan))
    )
  })
  onTestFinished(() => spy.mockRestore())
  return mayFinish
}

/**
 * Sets up a cluster with two notes, in which n1 leads and all three nodes are running migration 2. n3 has
 * started that migration by deploying `release`, and has then been rolled back to `FirstRelease`. So the
 * migration continues although no node's release lists it.
 */
const startMigrationAndRollBack = Effect.fnUntraced(function* (release: TestCluster.Version = Indexed) {
  const deployed = new Map<string, TestCluster.Version>()
  const states = new DatabaseDisk({
    seed: "1",
    flakiness: 0,
    onEvent: () => {},
    onMisuse: (what) => expect.fail(what)
  })
  const cluster = yield* TestCluster.make(
    FirstRelease,
    { size: 3, seed: "1", states },
    (id) => deployed.get(id) ?? FirstRelease
  )
  yield* cluster.client.Add()
  const leader = yield* cluster.awaitLeader()
  if (leader !== "n1") yield* cluster.drive(cluster.raftNode(leader).transferLeadership({ to: "n1" }))
  yield* cluster.advance("1 second")

  // Connect a remote client with a session, while writes are still possible.
  const { listen, transport } = yield* MemoryClientTransport.make
  yield* listen("n1:7201", cluster.local("n1").clientService)
  const channel = yield* RemoteChannel.make(FirstRelease.key, {
    endpoints: ["n1:7201"],
    clusterName: "test"
  }).pipe(Effect.provideService(RaftClientTransport.RaftClientTransport, transport))
  // Closing a session takes time, which passes only in `drive`.
  const scope = yield* Effect.acquireRelease(Scope.make(), (opened) =>
    Effect.orDie(cluster.drive(Scope.close(opened, Exit.void)))
  )
  const remoteClient = FirstRelease.internals.makeMethods(
    yield* Scope.provide(Session.make(channel, { timeoutMillis: 10_000 }), scope)
  )
  yield* cluster.drive(remoteClient.Add())

  const mayFinish = holdMigrations()
  const healthOf = (id: string) => cluster.local(id).running.health.current()
  const deployOnN3 = Effect.fnUntraced(function* (version: TestCluster.Version) {
    deployed.set("n3", version)
    yield* cluster.restart("n3")
    yield* cluster.until("all nodes run the migration", () =>
      nodeIds.every((id) => healthOf(id).migration !== undefined)
    )
  })
  yield* deployOnN3(release)
  const errorAtNewRelease = yield* Effect.flip(cluster.at("n3").Add())
  yield* deployOnN3(FirstRelease)

  /** Lets these nodes finish the migration, and gives them time for it. */
  const finish = (...nodes: ReadonlyArray<string>) =>
    Effect.andThen(
      Effect.forEach(nodes, (id) => mayFinish.get(id)!.open),
      cluster.advance("2 seconds")
    )
  return { errorAtNewRelease, cluster, finish, healthOf, remoteClient }
})

/**
 * Reads a node's two gauges: the position of its running migration, and then the seconds for which that has
 * run.
 */
const readGauges = (node: string) =>
  Effect.map(Metric.snapshot, (all) =>
    all
      .filter(({ attributes, id }) => id.includes("migration") && attributes?.node === node)
      .map(({ state }) => state)
  )

/**
 * Checks that the error of a write has this outcome, and names the migration in its reason and its message.
 */
const expectNamesMigration = (error: Error, { outcome }: { outcome: RaftError.Outcome }) => {
  expect(error).toMatchObject({ outcome })
  if (!(error instanceof RaftError.RaftError)) expect.fail(`not a RaftError: ${error.message}`)
  expect(migrationOf(specificOf(error.reason))).toMatchObject(runningMigration)
  expect(error.message).toMatch(
    /Writes wait for migration 2 \(by_text\) of test\/Notes, which has been running for \d/
  )
  // The message must not say that the write had no effect, mention overload, or repeat itself.
  expect(error.message).not.toMatch(/no effect|Overloaded|is unknown.*is unknown|Writes wait.*Writes wait/)
}

it.effect(
  "after a rollback, each node names the migration in its health, metrics and log until it has finished",
  () =>
    withLog((lines) =>
      Effect.gen(function* () {
        const { cluster, finish, healthOf } = yield* startMigrationAndRollBack()
        const countLines = (pattern: RegExp) => lines.filter((line) => pattern.test(line)).length

        // Each node has logged the start. n3 has logged it twice, and warned when it stopped for the
        // rollback.
        expect(countLines(/^test\/Notes: running migration 2 \(by_text\)/)).toBe(nodeIds.length + 1)
        expect(countLines(/is stopping after .* of migration 2 .*will run it again/)).toBe(1)

        // After 10 seconds each node warns. The leader and the two followers describe the wait differently.
        yield* cluster.advance("12 seconds")
        expect(
          countLines(/migration 2 .* has been running for 10\.\d s on this node.*restart runs it again/)
        ).toBe(nodeIds.length)
        expect(countLines(/for 10\.\d s on this node\. Writes wait until it has finished/)).toBe(1)
        expect(countLines(/for 10\.\d s on this node\. Writes wait only while the leader runs it too/)).toBe(
          2
        )

        // The health names the migration. n2 still serves, whereas the restarted n3 has not finished its
        // start.
        for (const id of nodeIds) expect(healthOf(id).migration).toMatchObject(runningMigration)
        const healthOfN2 = healthOf("n2")
        expect(healthOfN2.state).toBe("Migrating")
        expect(isServing(healthOfN2)).toBe(true)
        expect(describeHealth(healthOfN2)).toMatch(
          /^it has been running migration 2 .* of test\/Notes for 1\d\.\d s$/
        )
        expect(describeHealth(healthOf("n3"))).toMatch(
          /running migration 2 .* 12\.\d s, and it has not yet compared its state/
        )

        // The gauges agree with the health.
        for (const id of nodeIds) {
          const seconds = healthOf(id).migration!.runningMillis / 1000
          expect(yield* readGauges(id)).toEqual([{ value: runningMigration.position }, { value: seconds }])
        }

        // When the migration has finished, each node says so, and resets its health and gauges.
        yield* finish(...nodeIds)
        for (const id of nodeIds) expect(describeHealth(healthOf(id))).toBe("it is up to date")
        for (const id of nodeIds) expect(yield* readGauges(id)).toEqual([{ value: 0 }, { value: 0 }])
        expect(countLines(/^test\/Notes: finished migration 2 \(by_text\) after 1\d\.\d s$/)).toBe(
          nodeIds.length
        )
      })
    )
)

it.effect("each node logs that a migration has failed, although no node has its release any more", () =>
  withLog((lines) =>
    Effect.gen(function* () {
      const { finish } = yield* startMigrationAndRollBack(Unique)
      yield* finish(...nodeIds)
      const linesAboutEnd = lines.filter((line) => /finished migration|failed after/.test(line))
      expect(linesAboutEnd).toEqual(
        nodeIds.map(() => expect.stringMatching(/migration 2 \(by_text\) failed.*UNIQUE/) as unknown)
      )
    })
  )
)

it.effect(
  "the error of a write names the migration at every node, even at a follower that has already finished it",
  () =>
    withLog(() =>
      Effect.gen(function* () {
        const { errorAtNewRelease, cluster, finish, healthOf } = yield* startMigrationAndRollBack()
        expectNamesMigration(errorAtNewRelease, { outcome: "none" })

        // The leader is still running the migration, so writes at n2 must wait too.
        yield* finish("n2")
        expect(healthOf("n2").state).toBe("Healthy")
        // Without a delay, the leader's answer would arrive in the instant in which the follower gives up.
        yield* ClusterControl.make(cluster).setLinks({ requestDelay: [20, 20], replyDelay: [20, 20] })
        for (const id of nodeIds)
          expectNamesMigration(yield* Effect.flip(cluster.at(id).Add()), { outcome: "none" })

        // None of the refused writes has added to the two notes of the set-up.
        yield* finish(...nodeIds)
        expect(yield* cluster.client.Count()).toBe(2)
      })
    )
)

it.effect(
  "when a session gives up retrying a write, its error names the migration, both in a node and in a remote client",
  () =>
    withLog(() =>
      Effect.gen(function* () {
        const { cluster, finish, remoteClient } = yield* startMigrationAndRollBack()
        // `cluster.client` uses a session inside a node.
        expectNamesMigration(yield* Effect.flip(cluster.client.Add()), { outcome: "none" })
        // The remote client's last attempt ends at its deadline without an answer, so its outcome is unknown.
        expectNamesMigration(yield* cluster.drive(Effect.flip(remoteClient.Add()), { within: "1 minute" }), {
          outcome: "unknown"
        })
        yield* finish(...nodeIds)
      })
    )
)
