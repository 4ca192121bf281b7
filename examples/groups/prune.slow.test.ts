/** Tests the command `Prune`, which deletes the songs that belong to another group after a split. */
import { Groups } from "@effect-raft/core"
import { RaftTest } from "@effect-raft/testing"
import { assert, describe, it } from "@effect/vitest"
import { Effect } from "effect"
import { Tally as MemoryTally } from "./MemoryTally.ts"
import { batchSize } from "./Shard.ts"
import { Tally } from "./Tally.ts"

// More songs than one Prune command looks at.
const songs = Array.from({ length: batchSize + 20 }, (_, index) => `song ${index}`)

// A new tally is the sealed group 0-of-1. Prune turns it into the group 1-of-2, as it would after a split.
const secondOfTwo = { place: 1, count: 2 }
const ownSongs = songs.filter((song) => Groups.indexOf(song, secondOfTwo.count) === secondOfTwo.place)
const ownSong = ownSongs[0]!
const foreignSong = songs.find((song) => !ownSongs.includes(song))!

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
  it.effect("prunes foreign songs and their timers in batches, and continues after a crash", () =>
    Effect.gen(function* () {
      // Each song gets a vote, and one song of each future group gets a timer for a second vote.
      const { cluster, tally } = yield* start
      yield* tally.Open({ count: 1 })
      yield* Effect.forEach(songs, (song) => tally.Vote({ song }), { concurrency: "unbounded" })
      for (const song of [ownSong, foreignSong]) yield* tally.VoteLater({ song, seconds: 5 })
      yield* tally.Seal({ count: 1 })

      // The first batch doesn't cover all songs.
      assert.isFalse(yield* tally.Prune(secondOfTwo))
      assert.notStrictEqual(yield* tally.Size(), ownSongs.length)
      yield* assertRefused(tally.Open({ count: 2 }), "has not finished pruning")

      // After a crash, Prune finishes, and leaves one of the two timers.
      yield* cluster.kill("n1")
      yield* cluster.start("n1")
      yield* Effect.repeat(tally.Prune(secondOfTwo), { until: (isDone) => isDone })
      const status = yield* cluster.node("n1").status
      assert.strictEqual(status.machines[0]!.schedule?.count, 1)

      // A further Prune changes nothing, and the remaining timer casts its vote.
      yield* tally.Open({ count: 2 })
      assert.isTrue(yield* tally.Prune(secondOfTwo))
      assert.strictEqual(yield* tally.Size(), ownSongs.length)
      yield* cluster.advance("6 seconds")
      assert.strictEqual(yield* tally.Votes({ song: ownSong }), 2)
    })
  )
})
