/**
 * Tests how a node with a SQL machine catches up after the others have compacted the entries that it lacks.
 *
 * A node _retains_ compacted entries on disk, so that it can send them to such a peer instead of a whole
 * database. But the peer must get a snapshot if it might be unable to apply them: if, in between, a state
 * machine has switched to a new version, or the leader's version of SQLite has changed.
 *
 * The nodes run in virtual time, on simulated disks, and have two state machines. In the SQL machine, the
 * command `Run` and the query `Ask` execute the SQL in their payload. The in-memory machine `Seats` is there
 * for its two versions, the old `SeatsV0` and the new `Seats`. In each test n3 is down while the cluster
 * changes, and then returns.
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
/** Two releases of the SQL machine. The migration of the second negates the rows that exist when it runs. */
const First = define(schema)
const Second = define(schema, "ALTER TABLE t RENAME a TO b; UPDATE t SET b = -b")

const { machine } = First.internals
const engine = () => ({ name: "another SQLite", runtime: "another Node.js" })
/** The first release, on a runtime that reports a different version of SQLite. */
const OnAnotherSqlite = {
  internals: { ...First.internals, machine: { ...machine, evaluation: { ...machine.evaluation!, engine } } }
}

/** A simulated disk that lets a test look into the store of each node. Its maps are keyed by node id. */
const makeWatchedDisk = () => {
  const disk = MemoryDisk.make()
  /** The log entries in the store of each node, including the retained ones. */
  const storedEntries = new Map<string, StoredEntries>()
  /** For how many bytes each node has last asked its store to make room, by deleting retained entries. */
  const requestedRoom = new Map<string, number>()
  const open: typeof disk.storage.open = (owner) =>
    Effect.map(disk.storage.open(owner), (store) => {
      storedEntries.set(owner.nodeId, store.entries)
      const makeRoom = (bytes: number) =>
        Effect.sync(() => {
          requestedRoom.set(owner.nodeId, bytes)
        })
      return { ...store, entries: { ...store.entries, makeRoom } }
    })
  return { disk: { ...disk, storage: { open } }, requestedRoom, storedEntries }
}

/**
 * Starts the members n1 to n3, and the spare n4, which is no member yet. It writes ten rows, stops n3, and
 * writes ten more.
 */
const start = Effect.gen(function* () {
  /** The state machines that a node gets when it starts. */
  let release: ReadonlyArray<TestCluster.Version> = [First, SeatsV0]
  const { disk, requestedRoom, storedEntries } = makeWatchedDisk()
  /**
   * What has been sent to n3: the number of snapshots, and the kinds of entries in _pages_, which are the
   * runs of entries that a leader reads from its store for a peer that is far behind.
   */
  const received = { snapshots: 0, kindsInPages: new Set<LogEntry.EntryKind>() }
  const cluster = yield* TestCluster.make(
    [First, Seats],
    {
      size: 3,
      spares: 1,
      seed: "retained",
      disk,
      states: new DatabaseDisk({
        seed: "retained",
        flakiness: 0,
        onEvent: () => {},
        onMisuse: (what) => expect.fail(what)
      }),
      // The nodes compact their logs and compare their states so often that each `writeTenRows` includes
      // both.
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
  const writeTenRows = Effect.gen(function* () {
    for (let value = 1; value <= 10; value++) {
      yield* cluster.at("n1").Run({ text: `INSERT INTO t VALUES (${value})` })
      yield* cluster.advance("200 millis")
    }
  })

  yield* writeTenRows
  const firstMissed = LogIndex.plus(cluster.state("n3").log.lastIndex, 1)
  yield* cluster.stop("n3")
  yield* writeTenRows

  return {
    cluster,
    received,
    requestedRoom,
    /**
     * Restarts the other nodes with these state machines, and writes ten rows. n3 gets them when it returns.
     */
    deploy: Effect.fnUntraced(function* (...machines: ReadonlyArray<TestCluster.Version>) {
      release = machines
      for (const id of ["n4", "n2", "n1"]) {
        yield* cluster.restart(id)
        yield* cluster.advance("2 seconds")
      }
      yield* writeTenRows
    }),
    /** Changes the membership, and writes ten rows. */
    changeMembership: Effect.fnUntraced(function* (change: MembershipChange) {
      yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).changeMembership(change))
      yield* writeTenRows
    }),
    /**
     * Starts n3, whose missing entries are compacted but retained, and expects it to end up like the leader.
     */
    expectN3CatchesUp: Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      // The leader has compacted the first entry that n3 lacks, but its store still has it and the one
      // before.
      expect(cluster.state(leader).log.base.index).toBeGreaterThan(firstMissed)
      expect(storedEntries.get(leader)!.bytesFrom(LogIndex.plus(firstMissed, -1))).toBeDefined()

      yield* cluster.start("n3")
      // These writes cause more consistency checks, which now include n3.
      yield* writeTenRows
      const { health, membership } = yield* cluster.raftNode("n3").status
      expect(health.state).toBe("Healthy")
      expect(membership).toEqual(cluster.state(leader).membership)
      const rows = { text: "SELECT * FROM t" }
      expect(yield* cluster.at("n3").Ask(rows)).toBe(yield* cluster.at(leader).Ask(rows))
    })
  }
})

/**
 * Declares a test whose body gets the result of `start`. `withLog` keeps the nodes from printing their logs.
 */
const scenario = (
  title: string,
  test: (started: Effect.Success<typeof start>) => Effect.fn.Return<void, Error>
) => it.effect(title, () => withLog(() => Effect.flatMap(start, Effect.fnUntraced(test))))

scenario(
  "a node that has missed a migration, consistency checks, and a member's addition and removal needs no snapshot",
  function* ({ expectN3CatchesUp, changeMembership, cluster, deploy, received }) {
    yield* changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" })
    yield* changeMembership({ _tag: "Promote", nodeId: "n4" })
    yield* deploy(Second, SeatsV0)
    yield* changeMembership({ _tag: "Remove", nodeId: "n4" })
    yield* expectN3CatchesUp
    expect(received.snapshots).toBe(0)
    expect([...received.kindsInPages]).toEqual(
      expect.arrayContaining([Kind.Check, Kind.Migration, "Configuration"])
    )
    // The migration has negated the 20 rows from `start`, and the ten from each change of membership before
    // it.
    expect(yield* cluster.at("n3").Ask({ text: "SELECT count(*) FROM t WHERE b < 0" })).toBe("40")
  }
)

scenario(
  "a node that has missed the replacement of a member needs no snapshot",
  function* ({ expectN3CatchesUp, changeMembership, cluster, received }) {
    yield* changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" })
    yield* changeMembership({ _tag: "Promote", nodeId: "n4" })
    yield* changeMembership({ _tag: "Remove", nodeId: "n2" })
    // Make n1 the leader. Unlike n4, it has been a member since before n3 stopped.
    yield* cluster.drive(cluster.raftNode(yield* cluster.awaitLeader()).transferLeadership({ to: "n1" }))
    yield* expectN3CatchesUp
    expect(received.snapshots).toBe(0)
    expect(received.kindsInPages).toContain("Configuration")
  }
)

scenario(
  "a node that has missed a state machine's switch to a new version gets a snapshot",
  function* ({ expectN3CatchesUp, cluster, deploy, received }) {
    yield* deploy(First, Seats)
    // The switch waits until every member has connected with the new version. So n3 does that, but with a
    // disk that hangs, so that it stores no entry.
    yield* cluster.start("n3")
    yield* cluster.disk.hang(cluster.ownerOf("n3"))
    yield* cluster.advance("2 seconds")
    // Only the new version has this command, so its success shows that the switch has happened.
    yield* cluster.of(Seats).at("n1").Refund({ seat: 1 })
    yield* cluster.kill("n3", "Lost")
    yield* cluster.disk.repair(cluster.ownerOf("n3"))

    yield* expectN3CatchesUp
    expect(received.snapshots).toBe(1)
  }
)

scenario(
  "a node that has missed a change of SQLite gets a snapshot",
  function* ({ expectN3CatchesUp, deploy, received }) {
    yield* deploy(OnAnotherSqlite, SeatsV0)
    yield* expectN3CatchesUp
    expect(received.snapshots).toBe(1)
  }
)

scenario(
  "when a snapshot is sent, both the leader and the receiver ask their stores to make room for the database's copy",
  function* ({ expectN3CatchesUp, cluster, deploy, requestedRoom }) {
    // The change of SQLite makes n3 need a snapshot.
    yield* deploy(OnAnotherSqlite, SeatsV0)
    yield* expectN3CatchesUp
    for (const id of [yield* cluster.awaitLeader(), "n3"]) expect(requestedRoom.get(id)).toBeGreaterThan(0)
  }
)
