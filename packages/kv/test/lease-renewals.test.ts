/**
 * Tests what leases cost the log and the disk: the renewal of many leases with one command, and the timer
 * that expires them. Each test has a cluster of three nodes in virtual time.
 */
import * as Caller from "@effect-raft/core/Caller"
import { specificOf } from "@effect-raft/core/RaftError"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as LeaseRenewals from "../src/internal/LeaseRenewals.ts"
import * as KeyRange from "../src/internal/store/KeyRange.ts"
import * as VirtualNodes from "./support/VirtualNodes.ts"
import * as Fixture from "../../../tests/support/fixtures/KvFixture.ts"

const value = new Uint8Array(1)

/** Starts a cluster with the leases 1, 2 and 3, whose TTLs are 10, 20 and 30 seconds. */
const start = Effect.fnUntraced(function* (maxMachineVersion: number = 1) {
  const cluster = yield* VirtualNodes.make("renewals", undefined, { maxMachineVersion })
  const leader = yield* cluster.awaitLeader()
  const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
  for (const id of [1n, 2n, 3n])
    yield* cluster.propose({ _tag: "LeaseGrant", id, ttlMillis: Number(id) * 10_000 })
  // This is halfway between two runs of the timer that expires leases.
  yield* cluster.advance("2500 millis")
  const renewAll = yield* Effect.provide(LeaseRenewals.make, Fixture.layerOn(cluster, follower))

  /** Renews leases at a follower. `results` has the TTL of each, or the tag of its error. */
  const renew = Effect.fnUntraced(function* (leases: ReadonlyArray<bigint>) {
    const indexBefore = cluster.state(leader).commitIndex
    const results = yield* cluster.drive(renewAll(leases))
    return {
      results: results.map(Result.getOrElse(({ reason }) => specificOf(reason)._tag)),
      entries: cluster.state(leader).commitIndex - indexBefore
    }
  })
  /** The leases that were renewed after their grant. */
  const renewed = cluster.read(({ store }) =>
    [1n, 2n, 3n].filter((id) => store.leases.get(id)!.renewedMillis > 2000)
  )
  return { ...cluster, follower, leader, renew, renewed }
})

describe("renewing several leases", () => {
  it.effect.each([
    { version: 0, entries: 4 },
    { version: 1, entries: 1 }
  ])(
    "in version $version, adds $entries to the log, and gives a missing lease the TTL 0",
    ({ entries, version }) =>
      Effect.gen(function* () {
        const { renew, renewed } = yield* start(version)
        assert.deepStrictEqual(yield* renew([3n, 9n, 1n, 3n]), {
          results: [30_000, 0, 10_000, 30_000],
          entries
        })
        assert.deepStrictEqual(yield* renewed, [1n, 3n])
      })
  )

  it.effect("treats an invalid id as a missing lease", () =>
    Effect.gen(function* () {
      const { renew } = yield* start()
      assert.deepStrictEqual((yield* renew([1n, 0n, 2n])).results, [10_000, 0, 20_000])
    })
  )

  it.effect("refuses only the lease whose keys the caller may not write", () =>
    Effect.gen(function* () {
      const { propose, renew, renewed } = yield* start()
      yield* propose({ _tag: "Put", key: "ann/1", value, lease: 1n })
      yield* propose({ _tag: "Put", key: "bob/1", value, lease: 2n })
      const permission = { range: KeyRange.from({ prefix: "ann/" }), access: "write" } as const
      for (const change of [
        { _tag: "AddUser", user: "root", password: null },
        { _tag: "GrantRole", user: "root", role: "root" },
        { _tag: "AddUser", user: "ann", password: null },
        { _tag: "AddRole", role: "ann" },
        { _tag: "GrantPermission", role: "ann", permission },
        { _tag: "GrantRole", user: "ann", role: "ann" },
        { _tag: "Enable", secret: new Uint8Array(32) }
      ] as const)
        yield* propose({ _tag: "AuthChange", change })
      const asAnn = Effect.provideService(Caller.Current, { kind: "client", id: "ann" })

      assert.deepStrictEqual((yield* asAnn(renew([1n, 2n, 3n]))).results, [10_000, "AccessDenied", 30_000])
      assert.deepStrictEqual(yield* renewed, [1n, 3n])
      assert.deepStrictEqual(yield* asAnn(renew([1n, 3n])), { results: [10_000, 30_000], entries: 1 })
    })
  )
})

describe("an idle cluster with leases", () => {
  it.effect("writes once a second on each node", () =>
    Effect.gen(function* () {
      const { advance, disk, nodeIds, ownerOf } = yield* start()
      const countWrites = Effect.forEach(nodeIds, (nodeId) => disk.acknowledgedWrites(ownerOf(nodeId)))
      const before = yield* countWrites
      yield* advance("5 seconds")
      assert.deepStrictEqual(
        yield* countWrites,
        before.map((writes) => writes + 5)
      )
    })
  )

  /** Cuts the power of all nodes, starts the follower alone, and returns its state. */
  const restartAlone = Effect.fnUntraced(function* (cluster: Effect.Success<ReturnType<typeof start>>) {
    for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
    yield* cluster.start(cluster.follower)
    return cluster.stateOf(cluster.follower)
  })

  it.effect("still stores within two heartbeats that a put is committed", () =>
    Effect.gen(function* () {
      const cluster = yield* start()
      yield* cluster.propose({ _tag: "Put", key: "a", value })
      yield* cluster.advance(2 * cluster.state(cluster.leader).config.heartbeatIntervalMillis)
      assert.isDefined((yield* restartAlone(cluster)).get("a"))
    })
  )

  it.effect("stores within two seconds that the last expiry is committed", () =>
    Effect.gen(function* () {
      const cluster = yield* start()
      // The last lease ends 27.5 seconds from now, and no entry follows.
      yield* cluster.advance("29500 millis")
      assert.strictEqual((yield* restartAlone(cluster)).store.leases.size, 0)
    })
  )
})
