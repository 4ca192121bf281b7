/** Applications make tokens with `randomblob()`, so nobody may predict it. Tests must repeat all the same. */
import { RaftNode, RaftStorage, RaftTransport } from "@effect-raft/core"
import { RaftTest } from "@effect-raft/testing"
import { expect, it, vi } from "@effect/vitest"
import { Effect, Layer, Logger, Random, Schema } from "effect"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"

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

/** The tokens of a migration and of a command, and the ids of the store and of a job. */
const drawValues = Effect.gen(function* () {
  const [tokens, node] = [yield* Tokens, yield* RaftNode.RaftNode]
  yield* tokens.Issue()
  const [job] = yield* node.scheduled()
  return [...(yield* tokens.All()), job!.id, (yield* node.status).clusterId]
})

const ownNode = Tokens.layer({ nodeId: "n1", members: { n1: "memory:n1" } }).pipe(
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([])])
)

/**
 * Runs a node twice, at the same time of the clock, and returns the number of values that it has repeated.
 */
const countRepeats = <E>(run: Effect.Effect<ReadonlyArray<unknown>, E>) =>
  Effect.zipWith(run, run, (first, second) => first.filter((value) => second.includes(value)).length)

it.effect("a node's values don't follow from Random, even if the application has replaced it", () =>
  Effect.gen(function* () {
    expect(yield* countRepeats(drawValues.pipe(Effect.provide(ownNode)))).toBe(0)
    expect(yield* countRepeats(drawValues.pipe(Effect.provide(ownNode), Random.withSeed(1)))).toBe(0)
  })
)

it.effect.each([
  ["layerMemory", Tokens.layerMemory],
  ["a node under RaftTest.layerClock", Layer.provide(ownNode, RaftTest.layerClock)]
] as const)("%s repeats its values from a seed, and never takes them from Math.random()", ([, layer]) =>
  Effect.gen(function* () {
    const run = Effect.provide(drawValues, layer)
    expect(yield* countRepeats(Random.withSeed(run, 1))).toBe(4)
    const mocked = vi.spyOn(Math, "random").mockReturnValue(0.5)
    yield* Effect.addFinalizer(() => Effect.sync(() => mocked.mockRestore()))
    expect(yield* countRepeats(run)).toBe(0)
  })
)

it.effect("the nodes of a cluster have the same values, also after they have replayed their logs", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Tokens)
    const issued = [yield* cluster.client(Tokens).Issue(), yield* cluster.client(Tokens).Issue()]
    const all = yield* cluster.client(Tokens).All()
    expect([all.slice(1), new Set(all).size]).toEqual([issued, 3])
    for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
    for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
    yield* cluster.awaitLeader()
    for (const nodeId of cluster.nodeIds) expect(yield* cluster.at(Tokens, nodeId).All()).toEqual(all)
  }).pipe(TestStopwatch.provide)
)

it.effect("a simulation draws the same values for the same seed", () =>
  Effect.gen(function* () {
    const repliesOf = Effect.fnUntraced(function* (seed: number) {
      const replies: Array<unknown> = []
      const workload = RaftTest.workload(Tokens, {
        next: () => ({ _tag: "Issue" }),
        check: (history) => void replies.push(...history.map(({ outcome }) => outcome))
      })
      yield* RaftTest.simulate(Tokens, workload, {
        seed,
        runs: 1,
        faults: "none",
        duration: "3 seconds",
        operationsPerSecond: 5
      })
      return JSON.stringify(replies).match(/[\dA-F]{32}/g)
    })
    const first = yield* repliesOf(1)
    expect(first!.length).toBeGreaterThan(2)
    expect(yield* repliesOf(1)).toEqual(first)
    expect(yield* repliesOf(10)).not.toContain(first![0])
  }).pipe(TestStopwatch.provide)
)
