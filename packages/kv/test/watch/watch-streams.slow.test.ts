/**
 * The streams `Kv.watch`, `Kv.follow` and `Kv.entries` on a cluster whose nodes crash, restart and lose their
 * connections. What should arrive is computed from the cluster's log.
 *
 * The tests use three real nodes in virtual time (`VirtualNodes`). `nodes.makeClient` creates a remote
 * client, and `nodes.kvAt` gives the service in a node's own process. `propose` applies a command, and
 * `drive` and `until` advance the time until an effect ends or a condition holds.
 *
 * Each node has a _change history_: the recent changes that it keeps in memory, from which streams resume.
 */
import * as LogIndex from "@effect-raft/core/internal/raft/model/LogIndex"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as KvError from "../../src/KvError.ts"
import type { KvCommand } from "../../src/KvMachine.ts"
import type { Entry } from "../../src/internal/store/Entry.ts"
import * as KeyRange from "../../src/internal/store/KeyRange.ts"
import type { Changes, Reset } from "../../src/internal/Changes.ts"
import { maxForks } from "../../src/internal/watch/Listing.ts"
import { HistoryModel } from "../support/HistoryModel.ts"
import * as VirtualNodes from "../support/VirtualNodes.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"

type Nodes = Effect.Success<ReturnType<typeof VirtualNodes.make>>

/** Starts the three nodes. `historyBytes` limits the size of each node's change history. */
const startNodes = ({ historyBytes, seed }: { readonly seed: string; readonly historyBytes?: number }) =>
  VirtualNodes.make(seed, historyBytes)

/** A `Put` command for `propose`, with a value of this size. */
const put = (key: string, { bytes = 10 } = {}) =>
  ({ _tag: "Put", key, value: new Uint8Array(bytes) }) as const

/** Replays the cluster's log into a model, which then has the changes and the entries of each revision. */
const modelOf = ({ appliedAt }: Nodes): HistoryModel => {
  const model = new HistoryModel()
  for (let index = 1; ; index++) {
    const entry = appliedAt(LogIndex.plus(LogIndex.zero, index))
    if (entry === undefined) return model
    if (entry.kind !== "Command") continue
    const command = Fixture.machine.command.decode(entry.payload) as KvCommand
    if (command._tag !== "Put" && command._tag !== "Delete") assert.fail(`unexpected command ${command._tag}`)
    const value = command._tag === "Put" ? command.value.slice() : undefined
    model.write({ revision: index, values: new Map([[command.key, value]]) })
  }
}

/** The highest log index that any node has applied. Right after a write, that is its revision. */
const lastRevisionOf = ({ appliedIndex, nodeIds }: Nodes) =>
  nodeIds.reduce((last, nodeId) => Math.max(last, appliedIndex(nodeId)), 0)

const breakClientConnections = (nodes: Nodes) => {
  for (const nodeId of nodes.nodeIds) nodes.cut(nodeId)
}

const runInBackground = <A, E>(effect: Effect.Effect<A, E>) =>
  Effect.forkChild(effect, { startImmediately: true })

/**
 * Puts and deletes a few keys under "a/" and "b/" through a remote client. Once in every 20 writes, a node
 * crashes and restarts. The nodes take turns, and stay down longer each time.
 */
const writeWhileNodesCrash = (nodes: Nodes) =>
  Effect.gen(function* () {
    const kv = yield* nodes.makeClient
    const writesPerCrash = 20
    for (let at = 0; at < scaled(300, 120); at++) {
      const key = `${at % 3 === 0 ? "b" : "a"}/${at % 7}`
      const isDelete = at % 5 === 4
      const write = isDelete ? Effect.asVoid(kv.delete(key)) : Effect.asVoid(kv.put(key, new Uint8Array(10)))
      // A write may fail because of a crash. The log says whether it has taken effect.
      yield* Effect.result(nodes.drive(write, { within: "30 seconds" }))
      if (at % writesPerCrash !== writesPerCrash / 2) continue
      const earlierCrashes = Math.floor(at / writesPerCrash)
      const killed = nodes.nodeIds[earlierCrashes % nodes.nodeIds.length]!
      const downMillis = at * 5
      yield* nodes.kill(killed)
      yield* nodes.advance(downMillis)
      yield* nodes.start(killed)
    }
  })

describe("Kv.watch", () => {
  it.effect("a watch gets every change once and in order while nodes crash", () =>
    Effect.gen(function* () {
      const nodes = yield* startNodes({ seed: "watch" })
      yield* nodes.awaitLeader()
      const seen: Array<Changes> = []
      const watch = (yield* nodes.makeClient).watch({ prefix: "a/" }, { after: 0, previous: true })
      yield* runInBackground(Stream.runForEach(watch, (changes) => Effect.sync(() => seen.push(changes))))

      yield* writeWhileNodesCrash(nodes)
      yield* nodes.propose(put("a/last"))
      yield* nodes.until("the last change arrives", () => seen.at(-1)?.revision === lastRevisionOf(nodes))

      const expected = modelOf(nodes).between(KeyRange.from({ prefix: "a/" }), 0, Infinity)
      // Two thirds of the writes are under "a/". At least half of those must have changed something.
      assert.isAbove(expected.length, scaled(100, 40))
      assert.deepStrictEqual(
        seen.flatMap(({ changes }) => changes),
        expected
      )
    })
  )

  it.effect("a watch without a revision begins after the latest write, remotely and on a node", () =>
    Effect.gen(function* () {
      const nodes = yield* startNodes({ seed: "begin" })
      const leader = yield* nodes.awaitLeader()
      const follower = nodes.nodeIds.find((nodeId) => nodeId !== leader)!
      for (const kv of [yield* nodes.makeClient, yield* nodes.kvAt(leader), yield* nodes.kvAt(follower)]) {
        yield* nodes.propose(put("a"), leader)
        const revision = lastRevisionOf(nodes)
        const reading = yield* runInBackground(kv.watch("a").pipe(Stream.take(2), Stream.runCollect))
        const listed = yield* nodes.drive(Stream.runCollect(kv.entries("a")))
        yield* nodes.propose(put("a"), leader)
        yield* nodes.propose(put("b"), leader)
        yield* nodes.propose(put("a"), leader)
        const revisions = (yield* nodes.drive(Fiber.join(reading))).map((changes) => changes.revision)
        // The write before the watch is in the listing. The watch has the two later writes of "a".
        assert.deepStrictEqual(
          listed.map((entry) => entry.revision),
          [revision]
        )
        assert.deepStrictEqual(revisions, [revision + 1, revision + 3])
      }
    })
  )

  it.effect("a watch after a revision that the cluster has not reached fails, remotely and on a node", () =>
    Effect.gen(function* () {
      const nodes = yield* startNodes({ seed: "future" })
      yield* nodes.propose(put("a"))
      for (const kv of [yield* nodes.makeClient, yield* nodes.kvAt(nodes.nodeIds[0]!)]) {
        const { message } = yield* nodes.drive(Effect.flip(Stream.runDrain(kv.watch("a", { after: 1000 }))))
        assert.match(message, /Revision 1000 is after the current revision/)
      }
    })
  )

  it.effect("a remote watch finds the only node whose history still reaches back to its revision", () =>
    Effect.gen(function* () {
      const nodes = yield* startNodes({ seed: "history elsewhere", historyBytes: 100_000_000 })
      const keeper = yield* nodes.awaitLeader()
      const others = nodes.nodeIds.filter((nodeId) => nodeId !== keeper)
      yield* nodes.propose(put("a"))
      // These 20 MB make the nodes take a snapshot. After a restart, a node's history begins at its snapshot.
      for (let at = 0; at < 40; at++) yield* nodes.propose(put("b", { bytes: 500_000 }))
      yield* nodes.advance("1 second")

      // Restart all nodes but one, and check that they have lost the write of "a" from their history.
      for (const nodeId of others) {
        yield* nodes.kill(nodeId)
        yield* nodes.start(nodeId)
        yield* nodes.advance("1 second")
        const local = (yield* nodes.kvAt(nodeId)).watch("a", { after: 0 })
        assert.strictEqual((yield* nodes.drive(Effect.flip(Stream.runDrain(local)))).reason._tag, "Compacted")
      }

      // Each client begins at a random node, so try several.
      for (let clients = 0; clients < scaled(8, 4); clients++) {
        const watch = (yield* nodes.makeClient).watch("a", { after: 0 })
        assert.lengthOf(yield* nodes.drive(Stream.runCollect(Stream.take(watch, 1))), 1)
      }
    })
  )

  it.effect(
    "a watch on an isolated node fails with NoLeader, and can resume from its last revision once the network heals",
    () =>
      Effect.gen(function* () {
        const nodes = yield* startNodes({ seed: "without a leader" })
        yield* nodes.awaitLeader()
        const isolated = nodes.nodeIds[0]!
        const kv = yield* nodes.kvAt(isolated)
        let lastRevision = 0
        const remember = ({ revision }: Changes) =>
          Effect.sync(() => {
            lastRevision = revision
          })
        /** Each run resumes after the last revision that an earlier run has seen. */
        const watch = Effect.suspend(() =>
          Stream.runForEach(kv.watch("a", { after: lastRevision, progress: true }), remember)
        )

        // The watch fails when its node is cut off.
        const reading = yield* runInBackground(Effect.flip(watch))
        yield* nodes.propose(put("a"))
        nodes.network.isolate(isolated)
        const { reason } = yield* nodes.drive(Fiber.join(reading))
        assert.strictEqual(reason._tag, "NoLeader")

        // The other nodes accept a write meanwhile, which the resumed watch must get.
        const leader = yield* nodes.awaitLeader({ among: nodes.nodeIds.slice(1) })
        const reply = yield* nodes.propose(put("a"), leader)
        nodes.network.heal()
        yield* runInBackground(Effect.retry(watch, Schedule.spaced(100)))
        yield* nodes.until("the change arrives", () => lastRevision === reply.value)
      })
  )

  it.effect("a watch that is not read does not delay hundreds of others on its connection", () =>
    Effect.gen(function* () {
      const nodes = yield* startNodes({ seed: "one connection" })
      yield* nodes.awaitLeader()
      const kv = yield* nodes.makeClient
      // The consumer of this watch of all keys gets stuck at its first event.
      yield* runInBackground(Stream.runForEach(kv.watch({ prefix: "" }, { after: 0 }), () => Effect.never))
      const seen = new Set<number>()
      const numbers = Array.from({ length: 300 }, (_, at) => at)
      for (const number of numbers)
        yield* runInBackground(
          Stream.runForEach(kv.watch(`a/${number}`, { after: 0 }), () => Effect.sync(() => seen.add(number)))
        )
      // These 1.5 MB are more than the 256 KiB that a node sends ahead of a remote consumer.
      yield* nodes.drive(
        Effect.forEach(numbers, (number) => kv.put(`a/${number}`, new Uint8Array(5000)), { concurrency: 100 })
      )
      yield* nodes.until("all others have their change", () => seen.size === numbers.length)
    })
  )
})

describe("Kv.follow", () => {
  it.effect(
    "a copy that is kept with follow is right after every event, even if the consumer falls behind the history",
    () =>
      Effect.gen(function* () {
        // The history holds only a few changes, so the node often has to send a `Reset` with all entries.
        const nodes = yield* startNodes({ seed: "follow", historyBytes: 1000 })
        yield* nodes.awaitLeader()

        // The consumer keeps a copy of the range, and records it after each event.
        const copy = new Map<string, Entry>()
        const seen: Array<{ readonly revision: number; readonly entries: ReadonlyArray<Entry> }> = []
        let resets = 0
        const update = (event: Reset | Changes) => {
          if (event._tag === "Reset") {
            resets++
            copy.clear()
            for (const entry of event.entries) copy.set(entry.key, entry)
          } else {
            for (const change of event.changes)
              if (change._tag === "Put") copy.set(change.entry.key, change.entry)
              else copy.delete(change.key)
          }
          seen.push({ revision: event.revision, entries: Array.from(copy.values()) })
        }
        // It takes 50 ms for each event, which is so slow that it falls behind.
        const updateSlowly = (event: Reset | Changes) =>
          Effect.sync(() => update(event)).pipe(Effect.delay(50))
        yield* runInBackground(
          Stream.runForEach((yield* nodes.makeClient).follow({ prefix: "a/" }), updateSlowly)
        )

        yield* writeWhileNodesCrash(nodes)
        yield* nodes.propose(put("a/last"))
        yield* nodes.until("it has caught up", () => seen.at(-1)?.revision === lastRevisionOf(nodes))

        // The consumer has had to start over at least once, and has also got ordinary changes.
        assert.isAbove(resets, 1)
        assert.isAbove(seen.length - resets, 20)
        const model = modelOf(nodes)
        for (const { entries, revision } of seen)
          assert.deepStrictEqual(
            entries.toSorted((one, other) => (one.key < other.key ? -1 : 1)),
            model.entriesAt(KeyRange.from({ prefix: "a/" }), revision)
          )
      })
  )
})

/**
 * Writes 100 keys under "a/", and lists them slowly through a remote client. Their 2 MB are far more than a
 * node sends ahead of the consumer, so the listing is incomplete when `disturbance` runs after its first
 * entries. Returns what was listed, and the entries from before the disturbance.
 */
const listDuring = (nodes: Nodes, disturbance: Effect.Effect<void, unknown>) =>
  Effect.gen(function* () {
    yield* nodes.awaitLeader()
    for (let at = 0; at < 100; at++) yield* nodes.propose(put(`a/${at}`, { bytes: 20_000 }))
    const revision = lastRevisionOf(nodes)
    const listed: Array<Entry> = []
    const addSlowly = (entry: Entry) => Effect.sync(() => listed.push(entry)).pipe(Effect.delay(10))
    const reading = yield* runInBackground(
      Stream.runForEach((yield* nodes.makeClient).entries({ prefix: "a/" }), addSlowly)
    )
    yield* nodes.until("the first entries arrive", () => listed.length > 3)
    yield* disturbance
    yield* nodes.drive(Fiber.join(reading))
    return { listed, entriesBefore: modelOf(nodes).entriesAt(KeyRange.from({ prefix: "a/" }), revision) }
  })

describe("Kv.entries", () => {
  it.effect(
    "a listing has the entries of one revision, even if keys that it has yet to reach are overwritten",
    () =>
      Effect.gen(function* () {
        const nodes = yield* startNodes({ seed: "entries", historyBytes: 100_000 })
        const { entriesBefore, listed } = yield* listDuring(
          nodes,
          Effect.forEach([99, 98, 97, 96, 95, 94], (at) => nodes.propose(put(`a/${at}`, { bytes: 1 })))
        )
        assert.deepStrictEqual(listed, entriesBefore)
      })
  )

  it.effect("a listing whose connection breaks continues with the entries of its original revision", () =>
    Effect.gen(function* () {
      const nodes = yield* startNodes({ seed: "entries continue" })
      const { entriesBefore, listed } = yield* listDuring(
        nodes,
        Effect.gen(function* () {
          yield* nodes.propose({ _tag: "Delete", key: "a/99" })
          yield* nodes.propose(put("a/98", { bytes: 1 }))
          breakClientConnections(nodes)
        })
      )
      assert.deepStrictEqual(listed, entriesBefore)
    })
  )

  it.effect("a listing whose connection breaks fails with Compacted if no node still has its revision", () =>
    Effect.gen(function* () {
      const nodes = yield* startNodes({ seed: "entries fail", historyBytes: 10_000 })
      const failed = yield* Effect.flip(
        listDuring(
          nodes,
          Effect.gen(function* () {
            // These writes are five times the size of the history.
            for (let at = 0; at < 10; at++) yield* nodes.propose(put("b", { bytes: 5000 }))
            breakClientConnections(nodes)
          })
        )
      )
      assert.isTrue(failed instanceof KvError.KvError && failed.reason._tag === "Compacted")
    })
  )

  it.effect(
    "a node at its limit of concurrent large listings refuses another with Overloaded, until one of them ends",
    () =>
      Effect.gen(function* () {
        const nodes = yield* startNodes({ seed: "listings" })
        yield* nodes.awaitLeader()
        const [nodeId] = nodes.nodeIds
        const kv = yield* nodes.kvAt(nodeId!)
        for (let at = 0; at < 10; at++) yield* nodes.drive(kv.put(`a/${at}`, new Uint8Array(40_000)))
        const all = kv.entries({ prefix: "a/" })

        // The range is too large to be sent at once, so each listing keeps a fork: a frozen view of the
        // entries. A node allows `maxForks` of them. These listings get stuck at their first entry.
        let begun = 0
        const countAndHang = Effect.sync(() => {
          begun += 1
        }).pipe(Effect.andThen(Effect.never))
        const stuckListings = yield* Effect.forEach(Array.from({ length: maxForks }), () =>
          runInBackground(Stream.runForEach(all, () => countAndHang))
        )
        yield* nodes.until("all have begun", () => begun === maxForks)

        const { reason } = yield* nodes.drive(Effect.flip(Stream.runCount(all)))
        assert.propertyVal(reason, "_tag", "Overloaded")
        assert.match(reason.message, /\(64\) has been reached; try again later$/)

        yield* Fiber.interrupt(stuckListings[0]!)
        assert.strictEqual(yield* nodes.drive(Stream.runCount(all)), 10)
      })
  )
})

describe("connecting to the cluster", () => {
  it.effect("a client that expects another cluster id fails with an error that is not retryable", () =>
    Effect.gen(function* () {
      const nodes = yield* startNodes({ seed: "refused" })
      yield* nodes.propose(put("a"))
      const kv = yield* nodes.makeClientWith({ clusterId: "d".repeat(32) })
      const reasonOfGet = Effect.map(
        nodes.drive(Effect.flip(kv.get("a")), { within: "30 seconds" }),
        ({ isRetryable, reason }) => ({ tag: reason._tag, isRetryable })
      )
      assert.deepStrictEqual(yield* reasonOfGet, { tag: "Unreachable", isRetryable: false })
      // The same holds if only one node answers, as after a cluster has been recovered from that node.
      for (const nodeId of nodes.nodeIds.slice(1)) yield* nodes.kill(nodeId)
      assert.deepStrictEqual(yield* reasonOfGet, { tag: "Unreachable", isRetryable: false })
    })
  )
})
