import { Groups } from "@effect-raft/core"
import { RaftTest } from "@effect-raft/testing"
import { assert, describe, it } from "@effect/vitest"
import { Effect } from "effect"
import { Tally as MemoryTally } from "./MemoryTally.ts"
import { batchSize } from "./Shard.ts"
import { Tally } from "./Tally.ts"

const songs = Array.from({ length: batchSize + 20 }, (_, index) => `song ${index}`)
const own = songs.filter((song) => Groups.indexOf(song, 2) === 1)
const foreign = songs.find((song) => !own.includes(song))!
const half = { place: 1, count: 2 }

const assertRefused = <A, E extends Error>(call: Effect.Effect<A, E>, problem: string) =>
  Effect.map(Effect.flip(call), ({ message }) => assert.include(message, problem))

const inSql = Effect.map(RaftTest.make(Tally, { size: 1 }), (cluster) => ({
  cluster,
  tally: cluster.client(Tally)
}))
const inMemory = Effect.map(RaftTest.make(MemoryTally, { size: 1 }), (cluster) => ({
  cluster,
  tally: cluster.client(MemoryTally)
}))

describe.each([
  { kind: "in SQL", start: inSql },
  { kind: "in memory", start: inMemory }
])("a tally $kind", ({ start }) => {
  it.effect("prunes songs and timers in batches, across a crash, and as often as it is asked", () =>
    Effect.gen(function* () {
      const { cluster, tally } = yield* start
      yield* tally.Open({ count: 1 })
      yield* Effect.forEach(songs, (song) => tally.Vote({ song }), { concurrency: "unbounded" })
      for (const song of [own[0]!, foreign]) yield* tally.VoteLater({ song, seconds: 5 })
      yield* tally.Seal({ count: 1 })
      assert.isFalse(yield* tally.Prune(half))
      yield* assertRefused(tally.Open({ count: 2 }), "has not finished pruning")
      yield* cluster.kill("n1")
      yield* cluster.start("n1")
      yield* Effect.repeat(tally.Prune(half), { until: (isDone) => isDone })
      assert.strictEqual((yield* cluster.node("n1").status).machines[0]!.schedule?.count, 1)

      yield* tally.Open({ count: 2 })
      assert.isTrue(yield* tally.Prune(half))
      assert.strictEqual(yield* tally.Size(), own.length)
      yield* cluster.advance("6 seconds")
      assert.strictEqual(yield* tally.Votes({ song: own[0]! }), 2)
    })
  )
})
