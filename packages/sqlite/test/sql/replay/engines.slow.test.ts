/**
 * Tests clusters whose members have different versions of SQLite, which the code calls _engines_.
 *
 * Only the leader runs a command's handler, which is called the _evaluation_. Every node then _replays_ the
 * statements in the command's log entry. The log also names the leader's version whenever that changes. A
 * node with another version stops with `EngineMismatch` if its replay has a different result, or if it has to
 * run a migration (see docs/decisions/checked-replay.md).
 *
 * The nodes run in virtual time, on simulated disks. The versions are simulated too, by `onSqlite`;
 * `tests/release/node-versions.e2e.test.ts` uses real ones. The command `Run` and the query `Ask` execute the
 * SQL in their payload, and `Ask` returns the rows with spaces between them.
 */
import type { Evaluation } from "@effect-raft/core/unstable"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { Database } from "../../../src/internal/sql/Database.ts"
import { define, withLog } from "../../support/Scripts.ts"

const schema = "CREATE TABLE t (a)"
/** Two releases of the application. The second adds a migration. */
const First = define(schema)
const Second = define(schema, "CREATE INDEX by_a ON t (a)")

/** A command that has the same result on every version. */
const insertZero = { text: "INSERT INTO t VALUES (0)" }
/** A command that inserts the number of the simulated version, and so has a different result on each. */
const insertVersion = { text: "INSERT INTO t VALUES (sign(1))" }
const selectRows = { text: "SELECT a FROM t" }

/**
 * Returns a release as it would run on a simulated version of SQLite. That version is named `SQLite
 * <version>`, and its function `sign()` returns `version`. Only for `unchangedArgument` does it return the
 * argument itself.
 */
const onSqlite = (
  version: number,
  options: { readonly release?: typeof First; readonly unchangedArgument?: number } = {}
) => {
  const { release = First, unchangedArgument } = options
  const { internals } = release
  const { machine } = internals
  const real = machine.evaluation!
  const replaceSign = (state: unknown) =>
    (state as Database).db.function("sign", (value) => (value === unchangedArgument ? value : version))
  const evaluation: Evaluation<unknown> = {
    ...real,
    engine: () => ({ name: `SQLite ${version}`, runtime: `Node.js ${version}` }),
    evaluate: (state, batch) => {
      replaceSign(state)
      real.evaluate(state, batch)
    },
    replay: (state, ...rest) => {
      replaceSign(state)
      real.replay(state, ...rest)
    }
  }
  return { internals: { ...internals, machine: { ...machine, evaluation } } }
}

/** A simulated disk whose snapshots a test can hold back, by closing `mayCompact`. */
const makePausableDisk = Effect.gen(function* () {
  const disk = MemoryDisk.make()
  /** While it is closed, no node finishes a snapshot or compacts its log. */
  const mayCompact = yield* Latch.make(true)
  const storage: typeof disk.storage = {
    open: (owner) =>
      Effect.map(disk.storage.open(owner), (store) => ({
        ...store,
        snapshots: {
          ...store.snapshots,
          writer: (options) => mayCompact.whenOpen(store.snapshots.writer(options))
        }
      }))
  }
  return { disk: { ...disk, storage }, mayCompact }
})

/**
 * Starts the members n1 to n3, and the spare n4, which is no member yet. All have the first release and
 * version 1 of SQLite. Afterwards n1 leads, and the table has one row, with the value 0.
 */
const start = Effect.gen(function* () {
  /** What each node runs at its next start, if `deploy` has changed that. */
  const deployed = new Map<string, TestCluster.Version>()
  const { disk, mayCompact } = yield* makePausableDisk
  const cluster = yield* TestCluster.make(
    First,
    {
      size: 3,
      spares: 1,
      disk,
      seed: "engines",
      states: new DatabaseDisk({
        seed: "engines",
        flakiness: 0,
        onEvent: () => {},
        onMisuse: (what) => expect.fail(what)
      })
    },
    (id) => deployed.get(id) ?? onSqlite(1)
  )
  const stopReason = (id: string) => cluster.local(id).running.stopped()
  /** Restarts a node with `version`. Returns why it has then stopped, or `undefined` once it is ready. */
  const deploy = Effect.fnUntraced(function* (id: string, version: TestCluster.Version) {
    deployed.set(id, version)
    yield* cluster.restart(id)
    yield* cluster.advance("2 seconds")
    yield* cluster.until(
      "it is ready or stops",
      () =>
        stopReason(id) !== undefined ||
        // The spare is no member, so there is nothing to wait for.
        id === "n4" ||
        cluster.local(id).running.health.current().state === "Healthy"
    )
    return stopReason(id)
  })
  const makeLeader = Effect.fnUntraced(function* (id: string) {
    const leader = yield* cluster.awaitLeader()
    if (leader !== id) yield* cluster.drive(cluster.raftNode(leader).transferLeadership({ to: id }))
  })
  yield* cluster.client.Run(insertZero)
  yield* makeLeader("n1")
  yield* cluster.advance("1 second")
  return { cluster, deploy, makeLeader, mayCompact, stopReason }
})

/**
 * Returns a function that lists the warnings about versions that have been added to `lines` since its
 * previous call, sorted. It keeps only the part of each warning that names the versions.
 */
const followWarnings = (lines: ReadonlyArray<string>) => {
  let seenLines = 0
  return () => {
    const newLines = lines.slice(seenLines)
    seenLines = lines.length
    return newLines.flatMap((line) => /^This node runs (.*?)\. This/.exec(line)?.[1] ?? []).toSorted()
  }
}

type Started = Effect.Success<typeof start>

/** Declares a test whose body gets a newly started cluster, and the growing list of its nodes' log lines. */
const scenario = (
  title: string,
  test: (started: Started, lines: ReadonlyArray<string>) => Effect.fn.Return<void, Error>
) =>
  it.effect(title, () =>
    withLog((lines) => Effect.flatMap(start, (started) => Effect.gen(() => test(started, lines))))
  )

describe("commands", () => {
  scenario(
    "members warn once about each peer with a different SQLite, and apply commands that have the same result on both",
    function* ({ cluster, deploy, makeLeader }, lines) {
      const takeWarnings = followWarnings(lines)
      const fromN1AndN2 = ["SQLite 1, but n3 runs SQLite 2", "SQLite 1, but n3 runs SQLite 2"]
      const fromN3 = ["SQLite 2, but n1 runs SQLite 1", "SQLite 2, but n2 runs SQLite 1"]
      expect(takeWarnings()).toEqual([])

      yield* deploy("n3", onSqlite(2))
      expect(takeWarnings()).toEqual([...fromN1AndN2, ...fromN3])

      // After another restart of n3, only its new process warns again.
      yield* deploy("n3", onSqlite(2))
      expect(takeWarnings()).toEqual(fromN3)

      // A leader of each version adds a row, and all nodes apply both.
      for (const id of ["n3", "n1"]) {
        yield* makeLeader(id)
        yield* cluster.client.Run(insertZero)
      }
      for (const id of ["n1", "n2", "n3"]) expect(yield* cluster.at(id).Ask(selectRows)).toBe("0 0 0")
    }
  )

  scenario(
    "if versions disagree, the entry is right even against a majority, which stops until it has the leader's SQLite",
    function* ({ cluster, deploy, makeLeader, stopReason }) {
      yield* cluster.expectFailure("EngineMismatch")
      yield* deploy("n3", onSqlite(2))
      yield* makeLeader("n3")
      yield* cluster.at("n3").Run(insertVersion)
      yield* cluster.advance("300 millis")

      // The leader has inserted 2, and both followers would insert 1. Their error names the statement and the
      // fix.
      for (const id of ["n1", "n2"]) {
        expect(stopReason(id)?.message).toMatch(
          /INSERT INTO t VALUES \(sign\(1\)\).*\(2\) Start this node on its directory with Node\.js 2,/
        )
        // A restart alone does not help, but one with the leader's version does.
        expect(yield* deploy(id, onSqlite(1))).toMatchObject({ _tag: "EngineMismatch" })
        expect(yield* deploy(id, onSqlite(2))).toBeUndefined()
        expect(yield* cluster.at(id).Ask(selectRows)).toBe("0 2")
      }
    }
  )

  scenario(
    "a node commits its database where the log changes the SQLite version, so no start has to replay entries of both",
    function* ({ cluster, deploy, makeLeader, mayCompact }) {
      yield* cluster.expectFailure("EngineMismatch")
      // n3 has version 2, but agrees with version 1 about `sign(1)`, so it can apply the first command below.
      yield* deploy("n3", onSqlite(2, { unchangedArgument: 1 }))

      // n2 misses one command of each version. The log is not compacted, so it will get entries and no
      // snapshot.
      yield* mayCompact.close
      yield* cluster.stop("n2")
      yield* cluster.at("n1").Run(insertVersion)
      yield* makeLeader("n3")
      yield* cluster.at("n3").Run({ text: "INSERT INTO t VALUES (sign(2))" })

      // n2 gets both commands while it is still starting, and so before any regular commit of its database.
      // With version 1, it applies the first and stops at the second.
      expect((yield* deploy("n2", onSqlite(1)))?.message).toContain("sign(2)")
      // With version 2, it would stop at the first command, had it not committed that.
      expect(yield* deploy("n2", onSqlite(2))).toBeUndefined()
      expect(yield* cluster.at("n2").Ask(selectRows)).toBe("0 1 2")
    }
  )

  scenario(
    "after an upgrade of SQLite without any later write, a new and a lagging node get a snapshot instead of the old entries",
    function* ({ cluster, deploy }) {
      // n3 and n4 lack a command that only version 1 can replay.
      yield* cluster.stop("n3")
      yield* cluster.client.Run(insertVersion)
      yield* cluster.advance("1 second")

      for (const id of ["n2", "n1", "n4", "n3"]) expect(yield* deploy(id, onSqlite(2))).toBeUndefined()
      yield* cluster.drive(
        cluster
          .node(yield* cluster.awaitLeader())
          .changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" })
      )

      // They have version 2, so the row with the value 1 can only have come from a snapshot.
      for (const id of ["n3", "n4"]) expect(yield* cluster.at(id).Ask(selectRows)).toBe("0 1")
    }
  )

  scenario(
    "a new leader evaluates no command until the log names its SQLite",
    function* ({ cluster, deploy }) {
      yield* deploy("n3", onSqlite(2))

      // Slow followers delay the new leader's first commit, so the command arrives before the log names
      // version 2.
      for (const id of ["n1", "n2"]) yield* cluster.disk.setWriteLatency(cluster.ownerOf(id), "50 millis")
      yield* Effect.forkChild(cluster.raftNode("n1").transferLeadership({ to: "n3" }))
      yield* cluster.until("n3 leads", () => cluster.leaders().includes("n3"))
      const { lastIndex } = cluster.state("n3").log
      yield* cluster.at("n3").Run(insertZero)

      // One new entry names the version, and one has the command. Had the command been evaluated too early,
      // its entry would have had no effect, and it would have needed another.
      expect(cluster.state("n3").log.lastIndex).toBe(lastIndex + 2)
    }
  )
})

describe("migrations", () => {
  scenario(
    "a release that changes both SQLite and the schema stops its node, but the same changes succeed one after the other",
    function* ({ cluster, deploy }) {
      yield* cluster.expectFailure("EngineMismatch", "n3")
      expect((yield* deploy("n3", onSqlite(2, { release: Second })))?.message).toMatch(
        /migration 2 .* n1 has SQLite 1 .* separate releases/
      )
      const countMigrations = () => cluster.hosted("n1").replica.stateStatus().migrations!.applied
      expect(countMigrations()).toBe(1)

      // The first rollout changes only SQLite, and the second adds the migration.
      for (const release of [First, Second])
        for (const id of ["n3", "n2", "n1"])
          expect(yield* deploy(id, onSqlite(2, { release }))).toBeUndefined()
      expect(countMigrations()).toBe(2)
    }
  )

  scenario(
    "a node that was down during a migration runs it only with the SQLite on which the others ran it",
    function* ({ cluster, deploy }) {
      yield* cluster.expectFailure("EngineMismatch", "n3")
      yield* cluster.stop("n3")
      // The new release on n2 makes the cluster migrate, on version 1.
      expect(yield* deploy("n2", onSqlite(1, { release: Second }))).toBeUndefined()
      expect((yield* deploy("n3", onSqlite(2, { release: Second })))?.message).toMatch(
        /runs migration 2.*with Node\.js 1,/
      )

      // Once n3 has run the migration on version 1, it can move on to version 2.
      for (const version of [1, 2])
        expect(yield* deploy("n3", onSqlite(version, { release: Second }))).toBeUndefined()
    }
  )
})
