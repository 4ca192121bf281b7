/**
 * Where a node's random values come from. Applications make secret tokens with `randomblob()`, so in
 * production nobody may be able to predict it. Yet all nodes must get the same values, and a test or a
 * simulation must repeat them for the same seed. The nodes are real, with in-memory storage and databases.
 */
import { RaftNode, RaftStorage, RaftTransport } from "@effect-raft/core"
import { RaftTest } from "@effect-raft/testing"
import { expect, it, vi } from "@effect/vitest"
import { Effect, Layer, Logger, Random, Schema } from "effect"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"

/**
 * The migration draws one random token. `Issue` draws another, and schedules a job, whose id is random too.
 */
class Tokens extends SqlMachine.Service<Tokens>()("test/Tokens", {
  migrations: [
    "CREATE TABLE tokens (token DEFAULT (hex(randomblob(16)))); INSERT INTO tokens DEFAULT VALUES"
  ],
  jobs: { Mail: {} },
  commands: {
    Issue: {
      success: Schema.String,
      apply: (sql, _, meta) => {
        const { token } = sql.get<{ token: string }>`INSERT INTO tokens DEFAULT VALUES RETURNING token`!
        meta.schedule("Mail", {}, { after: "1 day" })
        return { success: token }
      }
    }
  },
  queries: {
    All: {
      success: Schema.Array(Schema.String),
      read: (sql) =>
        sql.all<{ token: string }>`SELECT token FROM tokens ORDER BY rowid`.map((row) => row.token)
    }
  }
}) {}

/**
 * Returns four random values: the tokens of the migration and of a command, and the ids of a job and of the
 * cluster.
 */
const drawValues = Effect.gen(function* () {
  const tokens = yield* Tokens
  const node = yield* RaftNode.RaftNode
  yield* tokens.Issue()
  const [job] = yield* node.scheduled()
  return [...(yield* tokens.All()), job!.id, (yield* node.status).clusterId]
})
const valuesPerRun = 4

/** A node that is composed from its layers as in production, and not by a helper for tests. */
const productionNode = Tokens.layer({ nodeId: "n1", members: { n1: "memory:n1" } }).pipe(
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([])])
)

/**
 * Runs `run` twice, and counts the values of the first run that the second has too. Both see the same time on
 * the test's clock, so the time cannot make them differ.
 */
const countRepeats = <E>(run: Effect.Effect<ReadonlyArray<unknown>, E>) =>
  Effect.zipWith(run, run, (first, second) => first.filter((value) => second.includes(value)).length)

it.effect(
  "a production node draws new values in each run, even if the application has seeded Effect's Random",
  () =>
    Effect.gen(function* () {
      const run = Effect.provide(drawValues, productionNode)
      expect(yield* countRepeats(run)).toBe(0)
      expect(yield* countRepeats(Random.withSeed(run, 1))).toBe(0)
    })
)

it.effect.each([
  ["layerMemory", Tokens.layerMemory],
  ["a node under RaftTest.layerClock", Layer.provide(productionNode, RaftTest.layerClock)]
] as const)(
  "$0 repeats its values under Random.withSeed, and otherwise does not take them from Math.random()",
  ([, layer]) =>
    Effect.gen(function* () {
      const run = Effect.provide(drawValues, layer)
      expect(yield* countRepeats(Random.withSeed(run, 1))).toBe(valuesPerRun)

      // Without a seed, Effect's Random uses Math.random(). Values from there would now be the same in both
      // runs.
      const mocked = vi.spyOn(Math, "random").mockReturnValue(0.5)
      yield* Effect.addFinalizer(() => Effect.sync(() => mocked.mockRestore()))
      expect(yield* countRepeats(run)).toBe(0)
    })
)

it.effect(
  "after all nodes have crashed and replayed their logs, each has the tokens that the cluster had before",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Tokens)
      const issued = [yield* cluster.client(Tokens).Issue(), yield* cluster.client(Tokens).Issue()]
      const all = yield* cluster.client(Tokens).All()
      // The first token is that of the migration, and all three differ.
      expect(all.slice(1)).toEqual(issued)
      expect(new Set(all).size).toBe(3)

      for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
      for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
      yield* cluster.awaitLeader()
      for (const nodeId of cluster.nodeIds) expect(yield* cluster.at(Tokens, nodeId).All()).toEqual(all)
    }).pipe(TestStopwatch.provide)
)

it.effect("a simulation draws the same tokens for the same seed, and others for another seed", () =>
  Effect.gen(function* () {
    /** Runs a simulation, and returns the tokens that its clients have received. */
    const simulateTokens = Effect.fnUntraced(function* (seed: number) {
      const replies: Array<unknown> = []
      const workload = RaftTest.workload(Tokens, {
        next: () => ({ _tag: "Issue" }),
        check: (history) => {
          replies.push(...history.map(({ outcome }) => outcome))
        }
      })
      yield* RaftTest.simulate(Tokens, workload, {
        seed,
        runs: 1,
        faults: "none",
        duration: "3 seconds",
        operationsPerSecond: 5
      })
      // A token is 16 bytes in hexadecimal.
      return JSON.stringify(replies).match(/[\dA-F]{32}/g)
    })
    const first = yield* simulateTokens(1)
    expect(first!.length).toBeGreaterThan(2)
    expect(yield* simulateTokens(1)).toEqual(first)
    expect(yield* simulateTokens(10)).not.toContain(first![0])
  }).pipe(TestStopwatch.provide)
)
