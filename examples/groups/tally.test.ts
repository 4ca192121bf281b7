/** Tests which calls one group of a tally accepts and refuses, in memory and in SQL. */
import { Groups } from "@effect-raft/core"
import { RaftTest } from "@effect-raft/testing"
import { assert, describe, it } from "@effect/vitest"
import { Effect } from "effect"
import { Tally as MemoryTally } from "./MemoryTally.ts"
import { Tally } from "./Tally.ts"

const songs = Array.from({ length: 10 }, (_, index) => `song ${index}`)

// A new tally is the sealed group 0-of-1. Prune turns it into the group 1-of-2, as it would after a split.
const secondOfTwo = { place: 1, count: 2 }
const ownSongs = songs.filter((song) => Groups.indexOf(song, secondOfTwo.count) === secondOfTwo.place)
const ownSong = ownSongs[0]!
const foreignSong = songs.find((song) => !ownSongs.includes(song))!

const assertRefused = <A, E extends Error>(call: Effect.Effect<A, E>, problem: string) =>
  Effect.map(Effect.flip(call), ({ message }) => assert.include(message, problem))

const inSql = Effect.map(RaftTest.make(Tally, { size: 1 }), (cluster) => cluster.client(Tally))
const inMemory = Effect.map(RaftTest.make(MemoryTally, { size: 1 }), (cluster) => cluster.client(MemoryTally))

describe.each([
  { kind: "in SQL", start: inSql },
  { kind: "in memory", start: inMemory }
])("a tally $kind", ({ start }) => {
  it.effect("refuses calls while it is sealed, and applies a refused vote once if it is retried later", () =>
    Effect.gen(function* () {
      const tally = yield* start
      const vote = tally.Vote({ song: ownSong }, { idempotencyKey: "0b9e4c1e-6f0a-4c5d-9a57-3f1f6a1b2c3d" })
      yield* assertRefused(vote, "is sealed")
      yield* assertRefused(tally.Votes({ song: ownSong }), "is sealed")

      assert.isTrue(yield* tally.Prune(secondOfTwo))
      yield* tally.Open({ count: 2 })
      // If the refusal had been stored as the reply for the idempotency key, these retries would fail too.
      yield* Effect.replicateEffect(vote, 2)
      assert.strictEqual(yield* tally.Votes({ song: ownSong }), 1)
    })
  )

  it.effect("refuses a song of another group, and names that group", () =>
    Effect.gen(function* () {
      const tally = yield* start
      yield* tally.Prune(secondOfTwo)
      yield* tally.Open({ count: 2 })
      yield* assertRefused(tally.Vote({ song: foreignSong }), "Send it to group 0")
      yield* assertRefused(tally.VoteLater({ song: foreignSong, seconds: 1 }), "Send it to group 0")
      yield* assertRefused(tally.Votes({ song: foreignSong }), "Send it to group 0")
    })
  )

  it.effect("refuses to become a group whose keys it lacks", () =>
    Effect.gen(function* () {
      const tally = yield* start
      yield* tally.Prune(secondOfTwo)
      // The keys of 2-of-4 are in 0-of-2, and those of 1-of-3 are spread over both groups.
      yield* assertRefused(tally.Prune({ place: 2, count: 4 }), "does not have the keys")
      yield* assertRefused(tally.Prune({ place: 1, count: 3 }), "does not have the keys")
    })
  )

  it.effect("refuses an Open with the count from before the split", () =>
    Effect.gen(function* () {
      const tally = yield* start
      yield* tally.Prune(secondOfTwo)
      yield* assertRefused(tally.Open({ count: 1 }), "is not one of 1 groups")
    })
  )

  it.effect("refuses to split while it is open", () =>
    Effect.gen(function* () {
      const tally = yield* start
      yield* tally.Prune(secondOfTwo)
      yield* tally.Open({ count: 2 })
      yield* assertRefused(tally.Prune({ place: 1, count: 4 }), "was not sealed")
    })
  )

  it.effect("keeps its own songs and stays open when Prune is repeated", () =>
    Effect.gen(function* () {
      const tally = yield* start
      yield* tally.Open({ count: 1 })
      for (const song of songs) yield* tally.Vote({ song })
      yield* tally.Seal({ count: 1 })
      // These few songs take at most two calls, so the third is already a repetition.
      yield* Effect.replicateEffect(tally.Prune(secondOfTwo), 3)
      yield* tally.Open({ count: 2 })

      assert.isTrue(yield* tally.Prune(secondOfTwo))
      assert.strictEqual(yield* tally.Size(), ownSongs.length)
      for (const song of ownSongs) assert.strictEqual(yield* tally.Votes({ song }), 1)
    })
  )
})
