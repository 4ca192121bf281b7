/**
 * A node that was away replays entries that all others have compacted, unless it might be unable to apply
 * them.
 */
import { Kind } from "@effect-raft/core/internal/machines/model/EntryKinds"
import type { MembershipChange } from "@effect-raft/core/internal/raft/model/Membership"
import * as LogEntry from "@effect-raft/core/internal/raft/model/LogEntry"
import * as LogIndex from "@effect-raft/core/internal/raft/model/LogIndex"
import type { StoredEntries } from "@effect-raft/core/RaftStorage"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Seats, SeatsV0 } from "../../../../../tests/support/fixtures/SeatVersions.ts"
import { define, withLog } from "../../support/Scripts.ts"

const schema = "CREATE TABLE t (a)"
const First = define(schema)
const Second = define(schema, "ALTER TABLE t RENAME a TO b; UPDATE t SET b = -b")

const { machine } = First.internals
const engine = () => ({ name: "another SQLite", runtime: "another Node.js" })
const OnAnotherSqlite = {
  internals: { ...First.internals, machine: { ...machine, evaluation: { ...machine.evaluation!, engine } } }
}

/** Starts three nodes and a spare, and stops n3. */
const start = Effect.gen(function* () {
  let release: ReadonlyArray<TestCluster.Version> = [First, SeatsV0]
  const disk = MemoryDisk.make()
  const stores = new Map<string, StoredEntries>()
  /** The bytes for which each node has asked its store to free up space. */
  const requested = new Map<string, number>()
  const open: typeof disk.storage.open = (owner) =>
    Effect.map(disk.storage.open(owner), (store) => {
      stores.set(owner.nodeId, store.entries)
      const makeRoom = (bytes: number) => Effect.sync(() => void requested.set(owner.nodeId, bytes))
      return { ...store, entries: { ...store.entries, makeRoom } }
    })
  const received = { snapshots: 0, kindsInPages: new Set<LogEntry.EntryKind>() }
  const cluster = yield* TestCluster.make(
    [First, Seats],
    {
      size: 3,
      spares: 1,
      seed: "retained",
      disk: { ...disk, storage: { open } },
      states: new DatabaseDisk({
        seed: "retained",
        flakiness: 0,
        onEvent: () => {},
        onMisuse: (what) => expect.fail(what)
      }),
      config: { snapshotEveryEntries: 5, snapshotTrailingBytes: 0, consistencyCheckIntervalMillis: 500 },
      observe: (nodeId) => ({
        onTurn: ({ events }) => {
          for (const event of events) {
            if (event._tag === "SnapshotReceived" && nodeId === "n3") received.snapshots++
            if (event._tag !== "PageRead" || event.peer !== "n3") continue
            for (const { kind } of event.page.blocks.flatMap(LogEntry.entries))
              received.kindsInPages.add(kind)
          }
        }
      })
    },
    () => release
  )
  const write = Effect.gen(function* () {
    for (let value = 1; value <= 10; value++) {
      yield* cluster.at("n1").Run({ text: `INSERT INTO t VALUES (${value})` })
      yield* cluster.advance("200 millis")
    }
  })
  yield* write
  const firstMissed = LogIndex.plus(cluster.state("n3").log.lastIndex, 1)
  yield* cluster.stop("n3")
  yield* write

  return {
    cluster,
    received,
    requested,
    /** n3 gets the release when it returns. */
    deploy: Effect.fnUntraced(function* (...machines: ReadonlyArray<TestCluster.Version>) {
      release = machines
      for (const id of ["n4", "n2", "n1"])
        yield* Effect.andThen(cluster.restart(id), cluster.advance("2 seconds"))
      yield* write
    }),
    change: Effect.fnUntraced(function* (change: MembershipChange) {
      yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).changeMembership(change))
      yield* write
    }),
    /**
     * Starts n3, whose missing entries are compacted but retained, and expects it to end up like the leader.
     */
    bringBack: Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      expect(cluster.state(leader).log.base.index).toBeGreaterThan(firstMissed)
      expect(stores.get(leader)!.bytesFrom(LogIndex.plus(firstMissed, -1))).toBeDefined()
      yield* cluster.start("n3")
      // These writes cause more consistency checks, which now include n3.
      yield* write
      const { health, membership } = yield* cluster.raftNode("n3").status
      expect([health.state, membership]).toEqual(["Healthy", cluster.state(leader).membership])
      const rows = { text: "SELECT * FROM t" }
      expect(yield* cluster.at("n3").Ask(rows)).toBe(yield* cluster.at(leader).Ask(rows))
    })
  }
})

const scenario = (
  title: string,
  test: (started: Effect.Success<typeof start>) => Effect.fn.Return<void, Error>
) => it.effect(title, () => withLog(() => Effect.flatMap(start, Effect.fnUntraced(test))))

scenario(
  "a node replays a migration, consistency checks, and a member's addition and removal",
  function* ({ bringBack, change, cluster, deploy, received }) {
    yield* change({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" })
    yield* change({ _tag: "Promote", nodeId: "n4" })
    yield* deploy(Second, SeatsV0)
    yield* change({ _tag: "Remove", nodeId: "n4" })
    yield* bringBack
    expect(received.snapshots).toBe(0)
    expect([...received.kindsInPages]).toEqual(
      expect.arrayContaining([Kind.Check, Kind.Migration, "Configuration"])
    )
    expect(yield* cluster.at("n3").Ask({ text: "SELECT count(*) FROM t WHERE b < 0" })).toBe("40")
  }
)

scenario(
  "a node replays the replacement of a member that it knew",
  function* ({ bringBack, change, cluster, received }) {
    yield* change({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" })
    yield* change({ _tag: "Promote", nodeId: "n4" })
    yield* change({ _tag: "Remove", nodeId: "n2" })
    yield* cluster.drive(cluster.raftNode(yield* cluster.awaitLeader()).transferLeadership({ to: "n1" }))
    yield* bringBack
    expect(received.snapshots).toBe(0)
    expect(received.kindsInPages).toContain("Configuration")
  }
)

scenario(
  "a node that has missed a version switch gets a snapshot",
  function* ({ bringBack, cluster, deploy, received }) {
    yield* deploy(First, Seats)
    // The switch waits until every member has connected with the new version, so n3 does that, but stores
    // nothing.
    yield* cluster.start("n3")
    yield* cluster.disk.hang(cluster.ownerOf("n3"))
    yield* cluster.advance("2 seconds")
    yield* cluster.of(Seats).at("n1").Refund({ seat: 1 })
    yield* cluster.kill("n3", "Lost")
    yield* cluster.disk.repair(cluster.ownerOf("n3"))
    yield* bringBack
    expect(received.snapshots).toBe(1)
  }
)

scenario(
  "a node that has missed a change of SQLite gets a snapshot",
  function* ({ bringBack, deploy, received }) {
    yield* deploy(OnAnotherSqlite, SeatsV0)
    yield* bringBack
    expect(received.snapshots).toBe(1)
  }
)

scenario(
  "retained entries give way to the leader's copy, and to its install",
  function* ({ bringBack, cluster, deploy, requested }) {
    yield* deploy(OnAnotherSqlite, SeatsV0)
    yield* bringBack
    for (const id of [yield* cluster.awaitLeader(), "n3"]) expect(requested.get(id)).toBeGreaterThan(0)
  }
)
