import { Groups } from "@effect-raft/core"
import { RaftTest } from "@effect-raft/testing"
import { assert, describe, it } from "@effect/vitest"
import { Effect } from "effect"
import { Tally as MemoryTally } from "./MemoryTally.ts"
import { Tally } from "./Tally.ts"

const songs = Array.from({ length: 10 }, (_, index) => `song ${index}`)
const own = songs.filter((song) => Groups.indexOf(song, 2) === 1)
const foreign = songs.find((song) => !own.includes(song))!
const half = { place: 1, count: 2 }

const assertRefused = <A, E extends Error>(call: Effect.Effect<A, E>, problem: string) =>
  Effect.map(Effect.flip(call), ({ message }) => assert.include(message, problem))

const inSql = Effect.map(RaftTest.make(Tally, { size: 1 }), (cluster) => cluster.client(Tally))
const inMemory = Effect.map(RaftTest.make(MemoryTally, { size: 1 }), (cluster) => cluster.client(MemoryTally))

describe.each([
  { kind: "in SQL", start: inSql },
  { kind: "in memory", start: inMemory }
])("a tally $kind", ({ start }) => {
  it.effect("serves only its own keys, and only while it is open", () =>
    Effect.gen(function* () {
      const tally = yield* start
      const song = own[0]!
      const vote = tally.Vote({ song }, { idempotencyKey: "0b9e4c1e-6f0a-4c5d-9a57-3f1f6a1b2c3d" })
      yield* assertRefused(vote, "is sealed")
      yield* assertRefused(tally.Votes({ song }), "is sealed")
      assert.isTrue(yield* tally.Prune(half))
      yield* assertRefused(tally.Prune({ place: 2, count: 4 }), "does not have the keys")
      yield* assertRefused(tally.Prune({ place: 1, count: 3 }), "does not have the keys")
      yield* assertRefused(tally.Open({ count: 1 }), "is not one of 1 groups")

      yield* tally.Open({ count: 2 })
      yield* assertRefused(tally.Prune({ place: 1, count: 4 }), "was not sealed")
      yield* assertRefused(tally.Vote({ song: foreign }), "Send it to group 0")
      yield* assertRefused(tally.VoteLater({ song: foreign, seconds: 1 }), "Send it to group 0")
      yield* assertRefused(tally.Votes({ song: foreign }), "Send it to group 0")
      // The refusal was not kept under the idempotency key.
      yield* Effect.replicateEffect(vote, 2)
      assert.strictEqual(yield* tally.Votes({ song }), 1)
    })
  )

  it.effect("keeps its own songs and stays open when Prune is repeated", () =>
    Effect.gen(function* () {
      const tally = yield* start
      yield* tally.Open({ count: 1 })
      for (const song of songs) yield* tally.Vote({ song })
      yield* tally.Seal({ count: 1 })
      yield* Effect.replicateEffect(tally.Prune(half), 3)
      yield* tally.Open({ count: 2 })
      assert.isTrue(yield* tally.Prune(half))
      assert.strictEqual(yield* tally.Size(), own.length)
      for (const song of own) assert.strictEqual(yield* tally.Votes({ song }), 1)
    })
  )
})
