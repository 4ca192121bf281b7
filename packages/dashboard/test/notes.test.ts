/** What a node notes while no page is open, and what is left of it later. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import type { Note } from "../src/internal/Contract.ts"
import * as Notes from "../src/internal/Notes.ts"

const timesOf = (notes: ReadonlyArray<Note>) => notes.map(({ atMillis }) => atMillis)

describe("notes", () => {
  it.effect("of the same millisecond have different times, and a page gets those that it does not have", () =>
    Effect.gen(function* () {
      const notes = yield* Notes.make
      yield* TestClock.adjust(1_000)
      for (const node of ["n1", "n2", "n3"]) notes.add({ _tag: "Down", node })
      assert.deepStrictEqual(timesOf(notes.after(0)), [1_000, 1_001, 1_002])
      assert.deepStrictEqual(notes.after(1_001), [{ _tag: "Down", node: "n3", atMillis: 1_002 }])
    })
  )

  it.effect("of something that took long stand where it began", () =>
    Effect.gen(function* () {
      const notes = yield* Notes.make
      yield* TestClock.adjust(1_000)
      const beganMillis = notes.nowMillis()
      yield* TestClock.adjust(4_000)
      notes.add({ _tag: "Up", node: "n6" })
      notes.add({ _tag: "Fault", fault: { _tag: "Add" } }, beganMillis)
      assert.deepStrictEqual(timesOf(notes.after(0)), [1_000, 5_000])
    })
  )

  it.effect("have the right distance from each other after the clock was set back", () =>
    Effect.gen(function* () {
      const notes = yield* Notes.make
      yield* TestClock.adjust(60_000)
      notes.add({ _tag: "Down", node: "n1" })
      yield* TestClock.setTime(0)
      yield* TestClock.adjust(10_000)
      notes.add({ _tag: "Up", node: "n1" })
      assert.deepStrictEqual(timesOf(notes.after(0)), [60_000, 70_000])
    })
  )

  it.effect("are dropped when there are more than 200, the oldest first", () =>
    Effect.gen(function* () {
      const notes = yield* Notes.make
      yield* TestClock.adjust(1_000)
      for (let at = 0; at < 205; at++) notes.add({ _tag: "Up", node: `n${at}` })
      assert.lengthOf(notes.after(0), Notes.maxNotes)
      assert.strictEqual(notes.after(0)[0]?.atMillis, 1_005)
    })
  )

  it.effect("of the leader are added once, at the time when it happened", () =>
    Effect.gen(function* () {
      const notes = yield* Notes.make
      yield* TestClock.adjust(1_000)
      notes.add({ _tag: "Down", node: "n1" })
      const elected = {
        _tag: "Elected",
        node: "n2",
        term: 3,
        withoutLeaderMillis: 41,
        atMillis: 700
      } as const
      const members = { _tag: "Members", voters: ["n1", "n2"], learners: [], atMillis: 500 } as const
      notes.merge([elected, members])
      notes.merge([{ ...elected, atMillis: 704 }, members])
      assert.deepStrictEqual(notes.after(0), [
        members,
        elected,
        { _tag: "Down", node: "n1", atMillis: 1_000 }
      ])
      assert.deepStrictEqual(notes.newest(), [elected, members])
    })
  )

  it.effect("of the leader replace that of a node that was cut off during the election", () =>
    Effect.gen(function* () {
      const notes = yield* Notes.make
      yield* TestClock.adjust(60_000)
      const election = { _tag: "Elected", node: "n2", term: 3 } as const
      notes.add({ ...election, withoutLeaderMillis: 50_000 })
      const elected = { ...election, withoutLeaderMillis: 41, atMillis: 10_041 }
      notes.merge([elected])
      assert.deepStrictEqual(notes.after(0), [elected])
    })
  )
})

describe("a node without a page", () => {
  it.effect("notes the next leader after its leader has died, how long there was none, and new members", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(KvMachine, { size: 3, seed: "1", network: { replyDelay: [5, 5] } })
      const first = yield* cluster.awaitLeader()
      const notes = yield* Notes.make
      const [watcher] = cluster.nodeIds.filter((id) => id !== first)
      yield* Effect.forkScoped(Notes.follow(cluster.node(watcher!), notes))
      yield* TestClock.adjust(1_000)
      assert.deepStrictEqual(notes.after(0), [], "the current leader was elected before")

      yield* cluster.kill(first)
      const next = yield* cluster.awaitLeader()
      const { term } = yield* cluster.node(next).status
      const [elected] = notes.newest()
      assert.deepInclude(elected, { _tag: "Elected", node: next, term })
      assert.isAbove(elected?._tag === "Elected" ? elected.withoutLeaderMillis : 0, 0)

      yield* cluster.advance(100)
      yield* cluster.drive(cluster.node(next).changeMembership({ _tag: "Remove", nodeId: first }))
      yield* TestClock.adjust(1_000)
      const voters = cluster.nodeIds.filter((id) => id !== first)
      assert.deepInclude(notes.newest()[1], { _tag: "Members", voters, learners: [] })
    })
  )
})
