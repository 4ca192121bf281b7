/**
 * Members with different versions of SQLite, which are simulated. `tests/release/node-versions.e2e.test.ts`
 * uses real ones.
 */
import type { Evaluation } from "@effect-raft/core/unstable"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { Database } from "../../../src/internal/sql/Database.ts"
import { define, withLog } from "../../support/Scripts.ts"

const schema = "CREATE TABLE t (a)"
const First = define(schema)
const Second = define(schema, "CREATE INDEX by_a ON t (a)")

const same = { text: "INSERT INTO t VALUES (0)" }
const different = { text: "INSERT INTO t VALUES (sign(1))" }
const rows = { text: "SELECT a FROM t" }

/** A release on a SQLite whose `sign()` returns its version, except for the argument `unchanged`. */
const on = (version: number, { internals } = First, unchanged?: number) => {
  const { machine } = internals
  const real = machine.evaluation!
  const change = (state: unknown) =>
    (state as Database).db.function("sign", (value) => (value === unchanged ? value : version))
  const evaluation: Evaluation<unknown> = {
    ...real,
    engine: () => ({ name: `SQLite ${version}`, runtime: `Node.js ${version}` }),
    evaluate: (state, batch) => {
      change(state)
      real.evaluate(state, batch)
    },
    replay: (state, ...rest) => {
      change(state)
      real.replay(state, ...rest)
    }
  }
  return { internals: { ...internals, machine: { ...machine, evaluation } } }
}

/** All nodes have version 1, and n1 leads. */
const start = Effect.gen(function* () {
  const deployed = new Map<string, TestCluster.Version>()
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
  const cluster = yield* TestCluster.make(
    First,
    {
      size: 3,
      spares: 1,
      disk: { ...disk, storage },
      seed: "engines",
      states: new DatabaseDisk({
        seed: "engines",
        flakiness: 0,
        onEvent: () => {},
        onMisuse: (what) => expect.fail(what)
      })
    },
    (id) => deployed.get(id) ?? on(1)
  )
  const stopReason = (id: string) => cluster.local(id).running.stopped()
  /** Restarts a node, and returns why it has stopped, or `undefined` once it is ready. */
  const deploy = Effect.fnUntraced(function* (id: string, version: TestCluster.Version) {
    deployed.set(id, version)
    yield* cluster.restart(id)
    yield* cluster.advance("2 seconds")
    yield* cluster.until(
      "it is ready or stops",
      () =>
        stopReason(id) !== undefined ||
        id === "n4" ||
        cluster.local(id).running.health.current().state === "Healthy"
    )
    return stopReason(id)
  })
  const lead = Effect.fnUntraced(function* (id: string) {
    const leader = yield* cluster.awaitLeader()
    if (leader !== id) yield* cluster.drive(cluster.raftNode(leader).transferLeadership({ to: id }))
  })
  yield* cluster.client.Run(same)
  yield* lead("n1")
  yield* cluster.advance("1 second")
  return { cluster, deploy, lead, mayCompact, stopReason }
})

type Started = Effect.Success<typeof start>

const scenario = (
  title: string,
  test: (started: Started, lines: Array<string>) => Effect.fn.Return<void, Error>
) =>
  it.effect(title, () =>
    withLog((lines) => Effect.flatMap(start, (started) => Effect.gen(() => test(started, lines))))
  )

scenario(
  "members warn once about each peer with a different SQLite, and apply what has the same result",
  function* ({ cluster, deploy, lead }, lines) {
    const takeWarnings = () =>
      lines
        .splice(0)
        .flatMap((line) => /^This node runs (.*?)\. This/.exec(line)?.[1] ?? [])
        .toSorted()
    const ofN3 = ["SQLite 2, but n1 runs SQLite 1", "SQLite 2, but n2 runs SQLite 1"]
    expect(takeWarnings()).toEqual([])
    yield* deploy("n3", on(2))
    expect(takeWarnings()).toEqual([
      "SQLite 1, but n3 runs SQLite 2",
      "SQLite 1, but n3 runs SQLite 2",
      ...ofN3
    ])
    yield* deploy("n3", on(2))
    expect(takeWarnings()).toEqual(ofN3)

    for (const id of ["n3", "n1"]) yield* Effect.andThen(lead(id), cluster.client.Run(same))
    for (const id of ["n1", "n2", "n3"]) expect(yield* cluster.at(id).Ask(rows)).toBe("0 0 0")
  }
)

scenario(
  "the entry is right even against a majority, which continues once it has the leader's SQLite",
  function* ({ cluster, deploy, lead, stopReason }) {
    yield* cluster.expectFailure("EngineMismatch")
    yield* deploy("n3", on(2))
    yield* lead("n3")
    yield* cluster.at("n3").Run(different)
    yield* cluster.advance("300 millis")
    for (const id of ["n1", "n2"]) {
      expect(stopReason(id)?.message).toMatch(
        /INSERT INTO t VALUES \(sign\(1\)\).*\(2\) Start this node on its directory with Node\.js 2,/
      )
      expect(yield* deploy(id, on(1))).toMatchObject({ _tag: "EngineMismatch" })
      expect(yield* deploy(id, on(2))).toBeUndefined()
      expect(yield* cluster.at(id).Ask(rows)).toBe("0 2")
    }
  }
)

scenario(
  "a node commits before a change of the leader's SQLite, so no start needs two versions",
  function* ({ cluster, deploy, lead, mayCompact }) {
    yield* cluster.expectFailure("EngineMismatch")
    yield* deploy("n3", on(2, First, 1))
    yield* Effect.andThen(mayCompact.close, cluster.stop("n2"))
    yield* cluster.at("n1").Run(different)
    yield* lead("n3")
    yield* cluster.at("n3").Run({ text: "INSERT INTO t VALUES (sign(2))" })
    // n2 gets both commands before its start check, and so before any regular commit.
    expect((yield* deploy("n2", on(1)))?.message).toContain("sign(2)")
    expect(yield* deploy("n2", on(2))).toBeUndefined()
    expect(yield* cluster.at("n2").Ask(rows)).toBe("0 1 2")
  }
)

scenario(
  "after an upgrade without any write, a new and a lagging node get a snapshot instead of the old entries",
  function* ({ cluster, deploy }) {
    yield* cluster.stop("n3")
    yield* cluster.client.Run(different)
    yield* cluster.advance("1 second")
    for (const id of ["n2", "n1", "n4", "n3"]) expect(yield* deploy(id, on(2))).toBeUndefined()
    yield* cluster.drive(
      cluster
        .node(yield* cluster.awaitLeader())
        .changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" })
    )
    for (const id of ["n3", "n4"]) expect(yield* cluster.at(id).Ask(rows)).toBe("0 1")
  }
)

scenario(
  "a release that changes both SQLite and the schema stops its node, and works as two releases",
  function* ({ cluster, deploy }) {
    yield* cluster.expectFailure("EngineMismatch", "n3")
    expect((yield* deploy("n3", on(2, Second)))?.message).toMatch(
      /migration 2 .* n1 has SQLite 1 .* separate releases/
    )
    const countApplied = () => cluster.hosted("n1").replica.stateStatus().migrations!.applied
    expect(countApplied()).toBe(1)
    for (const release of [First, Second])
      for (const id of ["n3", "n2", "n1"]) expect(yield* deploy(id, on(2, release))).toBeUndefined()
    expect(countApplied()).toBe(2)
  }
)

scenario(
  "a node that was down during a migration runs it only with the same SQLite",
  function* ({ cluster, deploy }) {
    yield* cluster.expectFailure("EngineMismatch", "n3")
    yield* cluster.stop("n3")
    expect(yield* deploy("n2", on(1, Second))).toBeUndefined()
    expect((yield* deploy("n3", on(2, Second)))?.message).toMatch(/runs migration 2.*with Node\.js 1,/)
    for (const version of [1, 2]) expect(yield* deploy("n3", on(version, Second))).toBeUndefined()
  }
)

scenario("a new leader evaluates no command until the log names its SQLite", function* ({ cluster, deploy }) {
  yield* deploy("n3", on(2))
  for (const id of ["n1", "n2"]) yield* cluster.disk.setWriteLatency(cluster.ownerOf(id), "50 millis")
  yield* Effect.forkChild(cluster.raftNode("n1").transferLeadership({ to: "n3" }))
  yield* cluster.until("n3 leads", () => cluster.leaders().includes("n3"))
  const { lastIndex } = cluster.state("n3").log
  yield* cluster.at("n3").Run(same)
  // The name of the SQLite, and one evaluation.
  expect(cluster.state("n3").log.lastIndex).toBe(lastIndex + 2)
})
