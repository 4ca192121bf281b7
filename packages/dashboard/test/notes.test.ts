/**
 * Tests the _notes_ of a dashboard: the recent events in the cluster, such as elections, which a node keeps
 * so that a page that is opened later can show them. A note's time is also its id, so it must be unique.
 *
 * `add` records a note of this node, and `merge` takes over those that the leader reports. `after(0)` returns
 * all notes. The last tests use a simulated cluster, and the others only the `TestClock`.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import type { Note } from "../src/internal/Contract.ts"
import * as Notes from "../src/internal/Notes.ts"

const timesOf = (notes: ReadonlyArray<Note>) => notes.map(({ atMillis }) => atMillis)

describe("notes", () => {
  it.effect("of the same millisecond get consecutive times, so that `after` can tell them apart", () =>
    Effect.gen(function* () {
      const notes = yield* Notes.make
      yield* TestClock.adjust(1_000)
      for (const node of ["n1", "n2", "n3"]) notes.add({ _tag: "Down", node })
      assert.deepStrictEqual(timesOf(notes.after(0)), [1_000, 1_001, 1_002])
      assert.deepStrictEqual(notes.after(1_001), [{ _tag: "Down", node: "n3", atMillis: 1_002 }])
    })
  )

  it.effect("that are added with an earlier time are listed before the later ones", () =>
    Effect.gen(function* () {
      const notes = yield* Notes.make
      yield* TestClock.adjust(1_000)
      // Adding a node takes four seconds, and is noted only afterwards, with the time at which it began.
      const beganMillis = notes.nowMillis()
      yield* TestClock.adjust(4_000)
      notes.add({ _tag: "Up", node: "n6" })
      notes.add({ _tag: "Fault", fault: { _tag: "Add" } }, beganMillis)
      assert.deepStrictEqual(timesOf(notes.after(0)), [1_000, 5_000])
    })
  )

  it.effect("keep their true distance in time when the wall clock is set back", () =>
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
      // These 205 notes get the times from 1,000 to 1,204 ms.
      for (let index = 0; index < 205; index++) notes.add({ _tag: "Up", node: `n${index}` })
      assert.lengthOf(notes.after(0), Notes.maxNotes)
      assert.strictEqual(notes.after(0)[0]?.atMillis, 1_005)
    })
  )

  it.effect("that the leader reports repeatedly are added once, at the times of their events", () =>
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
      // The time of a repeated note varies a little, because it is converted from the leader's clock each
      // time.
      notes.merge([{ ...elected, atMillis: 704 }, members])
      assert.deepStrictEqual(notes.after(0), [
        members,
        elected,
        { _tag: "Down", node: "n1", atMillis: 1_000 }
      ])
      // `newest` returns the last election and the last change of the members.
      assert.deepStrictEqual(notes.newest(), [elected, members])
    })
  )

  it.effect("from the leader replace a node's own note of the same election", () =>
    Effect.gen(function* () {
      const notes = yield* Notes.make
      yield* TestClock.adjust(60_000)
      const election = { _tag: "Elected", node: "n2", term: 3 } as const
      // This node was cut off for 50 seconds, and believes that there was no leader for all that time.
      notes.add({ ...election, withoutLeaderMillis: 50_000 })
      const elected = { ...election, withoutLeaderMillis: 41, atMillis: 10_041 }
      notes.merge([elected])
      assert.deepStrictEqual(notes.after(0), [elected])
    })
  )
})

describe("a node on which no page is open", () => {
  it.effect("notes an election with the time without a leader, and a change of the members", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(KvMachine, { size: 3, seed: "1", network: { replyDelay: [5, 5] } })
      const oldLeader = yield* cluster.awaitLeader()

      // A follower begins to take notes.
      const notes = yield* Notes.make
      const [watcher] = cluster.nodeIds.filter((id) => id !== oldLeader)
      yield* Effect.forkScoped(Notes.follow(cluster.node(watcher!), notes))
      yield* TestClock.adjust(1_000)
      assert.deepStrictEqual(notes.after(0), [], "the current leader was elected before")

      // The leader dies, and another one is elected.
      yield* cluster.kill(oldLeader)
      const newLeader = yield* cluster.awaitLeader()
      const { term } = yield* cluster.node(newLeader).status
      const [elected] = notes.newest()
      assert.deepInclude(elected, { _tag: "Elected", node: newLeader, term })
      assert.notProperty(elected, "isGapUnknown")
      assert.isAbove(elected?._tag === "Elected" ? elected.withoutLeaderMillis : 0, 0)

      // The new leader removes the dead node.
      yield* cluster.advance(100)
      yield* cluster.drive(cluster.node(newLeader).changeMembership({ _tag: "Remove", nodeId: oldLeader }))
      yield* TestClock.adjust(1_000)
      const voters = cluster.nodeIds.filter((id) => id !== oldLeader)
      const [, membersNote] = notes.newest()
      assert.deepInclude(membersNote, { _tag: "Members", voters, learners: [] })
    })
  )

  it.effect("does not claim to know the time without a leader if it was down itself", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(KvMachine, { size: 3, seed: "1" })
      yield* cluster.awaitLeader()
      for (const id of cluster.nodeIds) yield* cluster.kill(id)
      yield* cluster.advance("38 seconds")

      // Any node may win, and only the winner notes the election, so all write to the same notes.
      const notes = yield* Notes.make
      for (const id of cluster.nodeIds) {
        yield* cluster.start(id)
        yield* Effect.forkScoped(Notes.follow(cluster.node(id), notes))
      }
      const leader = yield* cluster.awaitLeader()
      yield* cluster.advance(100)
      assert.deepInclude(notes.newest()[0], { _tag: "Elected", node: leader, isGapUnknown: true })
    })
  )

  it.effect("does not count the time since the last heartbeat as leaderless after a transfer", () =>
    Effect.gen(function* () {
      const config = { electionTimeout: "10 seconds", heartbeatInterval: "1 second" } as const
      const cluster = yield* RaftTest.make(KvMachine, { size: 3, seed: "1", config })
      const oldLeader = yield* cluster.awaitLeader({ within: "1 minute" })
      const successor = cluster.nodeIds.find((id) => id !== oldLeader)!
      const notes = yield* Notes.make
      yield* Effect.forkScoped(Notes.follow(cluster.node(successor), notes))

      // The transfer happens between two heartbeats. Messages take no time in this cluster.
      yield* cluster.advance(2_500)
      yield* cluster.drive(cluster.node(oldLeader).transferLeadership({ to: successor }))
      yield* cluster.advance(100)
      assert.deepInclude(notes.newest()[0], { _tag: "Elected", node: successor, withoutLeaderMillis: 0 })
    })
  )
})
