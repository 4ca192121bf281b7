/**
 * What operators and callers are told while a migration runs. The files are simulated, and the test decides
 * when it ends.
 */
import { RaftClientTransport, RaftError } from "@effect-raft/core"
import { DatabaseFiles } from "@effect-raft/core/internal/machines/database/DatabaseFiles"
import * as Session from "@effect-raft/core/internal/machines/sessions/Session"
import * as RemoteChannel from "@effect-raft/core/internal/service/client/RemoteChannel"
import * as MemoryClientTransport from "@effect-raft/core/internal/service/ports/MemoryClientTransport"
import * as ClusterControl from "@effect-raft/testing/internal/cluster/ClusterControl"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as Scope from "effect/Scope"
import { First, Indexed, Unique } from "../support/Notes.ts"
import { withLog } from "../support/Scripts.ts"
import { specificOf } from "@effect-raft/core/RaftError"
import { describeHealth, isServing, migrationOf } from "@effect-raft/core/unstable"

const ids = ["n1", "n2", "n3"]
const running = { machine: "test/Notes", name: "migration 2 (by_text)", position: 2 }
const within = { within: "1 minute" } as const

/** n1 leads. n3 has brought a migration, and was rolled back while all nodes were running it. */
const rollBack = Effect.fnUntraced(function* (release: TestCluster.Version = Indexed) {
  const deployed = new Map<string, TestCluster.Version>()
  const states = new DatabaseDisk({
    seed: "1",
    flakiness: 0,
    onEvent: () => {},
    onMisuse: (what) => expect.fail(what)
  })
  const cluster = yield* TestCluster.make(
    First,
    { size: 3, seed: "1", states },
    (id) => deployed.get(id) ?? First
  )
  yield* cluster.client.Add()
  const leader = yield* cluster.awaitLeader()
  if (leader !== "n1") yield* cluster.drive(cluster.raftNode(leader).transferLeadership({ to: "n1" }))
  yield* cluster.advance("1 second")

  const { listen, transport } = yield* MemoryClientTransport.make
  yield* listen("n1:7201", cluster.local("n1").clientService)
  const channel = yield* RemoteChannel.make(First.key, { endpoints: ["n1:7201"], clusterName: "test" }).pipe(
    Effect.provideService(RaftClientTransport.RaftClientTransport, transport)
  )
  // Closing a session takes time, which passes only in `drive`.
  const scope = yield* Effect.acquireRelease(Scope.make(), (opened) =>
    Effect.orDie(cluster.drive(Scope.close(opened, Exit.void)))
  )
  const remote = First.internals.makeMethods(
    yield* Scope.provide(Session.make(channel, { timeoutMillis: 10_000 }), scope)
  )
  yield* cluster.drive(remote.Add())

  const mayFinish = new Map(ids.map((id) => [id, Latch.makeUnsafe()]))
  // oxlint-disable-next-line typescript/unbound-method -- it is called with its `this`
  const { prepareMigration } = DatabaseFiles.prototype
  const spy = vi.spyOn(DatabaseFiles.prototype, "prepareMigration").mockImplementation(function (
    this: DatabaseFiles,
    plan
  ) {
    return Effect.flatMap(Metric.CurrentMetricAttributes, ({ node }) =>
      mayFinish.get(node!)!.whenOpen(prepareMigration.call(this, plan))
    )
  })
  onTestFinished(() => spy.mockRestore())

  const healthOf = (id: string) => cluster.local(id).running.health.current()
  const deploy = Effect.fnUntraced(function* (version: TestCluster.Version) {
    deployed.set("n3", version)
    yield* cluster.restart("n3")
    yield* cluster.until("all run it", () => ids.every((id) => healthOf(id).migration !== undefined))
  })
  yield* deploy(release)
  const atNewRelease = yield* Effect.flip(cluster.at("n3").Add())
  yield* deploy(First)
  const finish = (...nodes: ReadonlyArray<string>) =>
    Effect.andThen(
      Effect.forEach(nodes, (id) => mayFinish.get(id)!.open),
      cluster.advance("2 seconds")
    )
  return { atNewRelease, cluster, finish, healthOf, remote }
})

const readGauges = (node: string) =>
  Effect.map(Metric.snapshot, (all) =>
    all
      .filter(({ attributes, id }) => id.includes("migration") && attributes?.node === node)
      .map(({ state }) => state)
  )

const expectCause = (error: Error, outcome: RaftError.Outcome) => {
  expect(error).toMatchObject({ outcome })
  expect(error instanceof RaftError.RaftError && migrationOf(specificOf(error.reason))).toMatchObject(running)
  expect(error.message).toMatch(
    /Writes wait for migration 2 \(by_text\) of test\/Notes, which has been running for \d/
  )
  expect(error.message).not.toMatch(/no effect|Overloaded|is unknown.*is unknown|Writes wait.*Writes wait/)
}

it.effect(
  "after a rollback, each node names the migration in its health, metrics and log until it has finished",
  () =>
    withLog((lines) =>
      Effect.gen(function* () {
        const { cluster, finish, healthOf } = yield* rollBack()
        const count = (pattern: RegExp) => lines.filter((line) => pattern.test(line)).length
        expect(count(/^test\/Notes: running migration 2 \(by_text\)/)).toBe(4)
        expect(count(/is stopping after .* of migration 2 .*will run it again/)).toBe(1)
        yield* cluster.advance("12 seconds")
        expect(
          count(/migration 2 .* has been running for 10\.\d s on this node.*restart runs it again/)
        ).toBe(3)
        expect(count(/for 10\.\d s on this node\. Writes wait until it has finished/)).toBe(1)
        expect(count(/for 10\.\d s on this node\. Writes wait only while the leader runs it too/)).toBe(2)

        for (const id of ids) expect(healthOf(id).migration).toMatchObject(running)
        const health = healthOf("n2")
        expect([health.state, isServing(health)]).toEqual(["Migrating", true])
        expect(describeHealth(health)).toMatch(
          /^it has been running migration 2 .* of test\/Notes for 1\d\.\d s$/
        )
        expect(describeHealth(healthOf("n3"))).toMatch(
          /running migration 2 .* 12\.\d s, and it has not yet compared its state/
        )
        expect(yield* readGauges("n2")).toEqual([
          { value: 2 },
          { value: health.migration!.runningMillis / 1000 }
        ])

        yield* finish(...ids)
        for (const id of ids) expect(describeHealth(healthOf(id))).toBe("it is up to date")
        expect(yield* readGauges("n2")).toEqual([{ value: 0 }, { value: 0 }])
        expect(count(/^test\/Notes: finished migration 2 \(by_text\) after 1\d\.\d s$/)).toBe(3)
      })
    )
)

it.effect("each node logs that a migration has failed, although no node has its release any more", () =>
  withLog((lines) =>
    Effect.gen(function* () {
      yield* (yield* rollBack(Unique)).finish(...ids)
      const ends = lines.filter((line) => /finished migration|failed after/.test(line))
      expect(ends).toEqual(
        ids.map(() => expect.stringMatching(/migration 2 \(by_text\) failed.*UNIQUE/) as unknown)
      )
    })
  )
)

it.effect("a write names the migration at each node, also at a follower that has finished it", () =>
  withLog(() =>
    Effect.gen(function* () {
      const { atNewRelease, cluster, finish, healthOf } = yield* rollBack()
      expectCause(atNewRelease, "none")
      yield* finish("n2")
      expect(healthOf("n2").state).toBe("Healthy")
      // Without a delay, the leader's answer would arrive in the instant in which the follower gives up.
      yield* ClusterControl.make(cluster).setLinks({ requestDelay: [20, 20], replyDelay: [20, 20] })
      for (const id of ids) expectCause(yield* Effect.flip(cluster.at(id).Add()), "none")
      yield* finish(...ids)
      expect(yield* cluster.client.Count()).toBe(2)
    })
  )
)

it.effect("a session names the migration when it gives up, in a node and in a remote client", () =>
  withLog(() =>
    Effect.gen(function* () {
      const { cluster, finish, remote } = yield* rollBack()
      expectCause(yield* Effect.flip(cluster.client.Add()), "none")
      // The client's last attempt ends at its deadline, without an answer.
      expectCause(yield* cluster.drive(Effect.flip(remote.Add()), within), "unknown")
      yield* finish(...ids)
    })
  )
)
