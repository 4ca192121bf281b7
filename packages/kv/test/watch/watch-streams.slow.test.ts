/**
 * Watches as streams, of remote clients and on a node: every change arrives once and in order, whatever
 * happens to the nodes. The log of the cluster says what should arrive.
 */
import { assert, it } from "@effect/vitest"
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

const put = (key: string, bytes = 10) => ({ _tag: "Put", key, value: new Uint8Array(bytes) }) as const

/** What the log says. */
const modelOf = ({ appliedAt }: Nodes): HistoryModel => {
  const model = new HistoryModel()
  for (let index = 1; ; index++) {
    const entry = appliedAt(index as never)
    if (entry === undefined) return model
    if (entry.kind !== "Command") continue
    const command = Fixture.machine.command.decode(entry.payload) as KvCommand
    if (command._tag !== "Put" && command._tag !== "Delete") assert.fail(command._tag)
    const value = command._tag === "Put" ? command.value.slice() : undefined
    model.write({ revision: index, values: new Map([[command.key, value]]) })
  }
}

const lastRevisionOf = ({ appliedIndex, nodeIds }: Nodes) =>
  nodeIds.reduce((last, nodeId) => Math.max(last, appliedIndex(nodeId)), 0)

const start = <A, E>(effect: Effect.Effect<A, E>) => Effect.forkChild(effect, { startImmediately: true })

/** Writes 300 times, while one node after the other crashes. */
const writeWhileNodesCrash = (nodes: Nodes) =>
  Effect.gen(function* () {
    const kv = yield* nodes.kv
    for (let at = 0; at < scaled(300, 120); at++) {
      const key = `${at % 3 === 0 ? "b" : "a"}/${at % 7}`
      const write =
        at % 5 === 4 ? Effect.asVoid(kv.delete(key)) : Effect.asVoid(kv.put(key, new Uint8Array(10)))
      yield* Effect.result(nodes.drive(write, { within: "30 seconds" }))
      if (at % 20 !== 10) continue
      const killed = nodes.nodeIds[Math.floor(at / 20) % 3]!
      yield* nodes.kill(killed)
      yield* nodes.advance(at * 5)
      yield* nodes.start(killed)
    }
  })

it.effect("a watch gets every change once and in order while nodes crash", () =>
  Effect.gen(function* () {
    const nodes = yield* VirtualNodes.make("watch")
    yield* nodes.awaitLeader()
    const seen: Array<Changes> = []
    yield* start(
      (yield* nodes.kv)
        .watch({ prefix: "a/" }, { after: 0, previous: true })
        .pipe(Stream.runForEach((changes) => Effect.sync(() => void seen.push(changes))))
    )
    yield* writeWhileNodesCrash(nodes)
    yield* nodes.propose(put("a/last"))
    yield* nodes.until("the last change arrives", () => seen.at(-1)?.revision === lastRevisionOf(nodes))
    const expected = modelOf(nodes).between(KeyRange.from({ prefix: "a/" }), 0, Infinity)
    assert.isAbove(expected.length, scaled(100, 40))
    assert.deepStrictEqual(
      seen.flatMap(({ changes }) => changes),
      expected
    )
  })
)

it.effect("a subscriber has the entries of each revision, also where the history does not reach", () =>
  Effect.gen(function* () {
    const nodes = yield* VirtualNodes.make("follow", 1000)
    yield* nodes.awaitLeader()
    const entries = new Map<string, Entry>()
    const seen: Array<{ readonly revision: number; readonly entries: ReadonlyArray<Entry> }> = []
    let resets = 0
    const update = (event: Reset | Changes) => {
      if (event._tag === "Reset") {
        resets++
        entries.clear()
        for (const entry of event.entries) entries.set(entry.key, entry)
      } else {
        for (const change of event.changes)
          if (change._tag === "Put") entries.set(change.entry.key, change.entry)
          else entries.delete(change.key)
      }
      seen.push({ revision: event.revision, entries: Array.from(entries.values()) })
    }
    yield* start(
      (yield* nodes.kv).follow({ prefix: "a/" }).pipe(
        // So slow that it falls behind.
        Stream.runForEach((event) =>
          Effect.delay(
            Effect.sync(() => update(event)),
            50
          )
        )
      )
    )
    yield* writeWhileNodesCrash(nodes)
    yield* nodes.propose(put("a/last"))
    yield* nodes.until("it has caught up", () => seen.at(-1)?.revision === lastRevisionOf(nodes))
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

/** Reads a large range in steps, and calls `between` after the first entries. */
const listWhile = (nodes: Nodes, between: Effect.Effect<void, unknown>) =>
  Effect.gen(function* () {
    yield* nodes.awaitLeader()
    for (let at = 0; at < 100; at++) yield* nodes.propose(put(`a/${at}`, 20_000))
    const revision = lastRevisionOf(nodes)
    const listed: Array<Entry> = []
    const reading = yield* start(
      (yield* nodes.kv).entries({ prefix: "a/" }).pipe(
        Stream.runForEach((entry) =>
          Effect.delay(
            Effect.sync(() => void listed.push(entry)),
            10
          )
        )
      )
    )
    yield* nodes.until("the first entries arrive", () => listed.length > 3)
    yield* between
    yield* nodes.drive(Fiber.join(reading))
    assert.deepStrictEqual(listed, modelOf(nodes).entriesAt(KeyRange.from({ prefix: "a/" }), revision))
  })

it.effect("the entries of a range are those of one revision while others write", () =>
  Effect.gen(function* () {
    const nodes = yield* VirtualNodes.make("entries", 100_000)
    yield* listWhile(
      nodes,
      Effect.forEach([99, 98, 97, 96, 95, 94], (at) => nodes.propose(put(`a/${at}`, 1)))
    )
  })
)

it.effect("the entries of a range continue at another node", () =>
  Effect.gen(function* () {
    const nodes = yield* VirtualNodes.make("entries continue")
    yield* listWhile(
      nodes,
      Effect.gen(function* () {
        yield* nodes.propose({ _tag: "Delete", key: "a/99" })
        yield* nodes.propose(put("a/98", 1))
        for (const nodeId of nodes.nodeIds) nodes.cut(nodeId)
      })
    )
  })
)

it.effect("the entries of a range fail with Compacted if no other node has them", () =>
  Effect.gen(function* () {
    const nodes = yield* VirtualNodes.make("entries fail", 10_000)
    const failed = yield* Effect.flip(
      listWhile(
        nodes,
        Effect.gen(function* () {
          for (let at = 0; at < 10; at++) yield* nodes.propose(put("b", 5000))
          for (const nodeId of nodes.nodeIds) nodes.cut(nodeId)
        })
      )
    )
    assert.isTrue(failed instanceof KvError.KvError && failed.reason._tag === "Compacted")
  })
)

it.effect("a watch finds the only node that still has its history", () =>
  Effect.gen(function* () {
    const nodes = yield* VirtualNodes.make("history elsewhere", 100_000_000)
    const keeper = yield* nodes.awaitLeader()
    const others = nodes.nodeIds.filter((nodeId) => nodeId !== keeper)
    yield* nodes.propose(put("a"))
    // Enough for a snapshot, with which a restarted node begins its history.
    for (let at = 0; at < 40; at++) yield* nodes.propose(put("b", 500_000))
    yield* nodes.advance("1 second")
    for (const nodeId of others) {
      yield* nodes.kill(nodeId)
      yield* nodes.start(nodeId)
      yield* nodes.advance("1 second")
      const local = (yield* nodes.kvAt(nodeId)).watch("a", { after: 0 })
      assert.strictEqual((yield* nodes.drive(Effect.flip(Stream.runDrain(local)))).reason._tag, "Compacted")
    }
    // Each client begins at a random node.
    for (let clients = 0; clients < scaled(8, 4); clients++) {
      const watch = (yield* nodes.kv).watch("a", { after: 0 })
      assert.lengthOf(yield* nodes.drive(Stream.runCollect(Stream.take(watch, 1))), 1)
    }
  })
)

it.effect("a watch after a revision that the cluster has not reached fails, remotely and on a node", () =>
  Effect.gen(function* () {
    const nodes = yield* VirtualNodes.make("future")
    yield* nodes.propose(put("a"))
    for (const kv of [yield* nodes.kv, yield* nodes.kvAt(nodes.nodeIds[0]!)]) {
      const { message } = yield* nodes.drive(Effect.flip(Stream.runDrain(kv.watch("a", { after: 1000 }))))
      assert.match(message, /Revision 1000 is after the current revision/)
    }
  })
)

it.effect("a native client of another cluster is refused for good", () =>
  Effect.gen(function* () {
    const nodes = yield* VirtualNodes.make("refused")
    yield* nodes.propose(put("a"))
    const kv = yield* nodes.kvFor({ clusterId: "d".repeat(32) })
    const reasonOfGet = Effect.map(
      nodes.drive(Effect.flip(kv.get("a")), { within: "30 seconds" }),
      ({ isRetryable, reason }) => [reason._tag, isRetryable]
    )
    assert.deepStrictEqual(yield* reasonOfGet, ["Unreachable", false])
    // As after the recovery of one node.
    for (const nodeId of nodes.nodeIds.slice(1)) yield* nodes.kill(nodeId)
    assert.deepStrictEqual(yield* reasonOfGet, ["Unreachable", false])
  })
)

it.effect("a watch begins with the state at the call, remotely and on a node", () =>
  Effect.gen(function* () {
    const nodes = yield* VirtualNodes.make("begin")
    const leader = yield* nodes.awaitLeader()
    const follower = nodes.nodeIds.find((nodeId) => nodeId !== leader)!
    for (const kv of [yield* nodes.kv, yield* nodes.kvAt(leader), yield* nodes.kvAt(follower)]) {
      yield* nodes.propose(put("a"), leader)
      const revision = lastRevisionOf(nodes)
      const reading = yield* start(kv.watch("a").pipe(Stream.take(2), Stream.runCollect))
      const listed = yield* nodes.drive(Stream.runCollect(kv.entries("a")))
      yield* nodes.propose(put("a"), leader)
      yield* nodes.propose(put("b"), leader)
      yield* nodes.propose(put("a"), leader)
      const revisions = (yield* nodes.drive(Fiber.join(reading))).map((changes) => changes.revision)
      assert.deepStrictEqual(
        [...listed.map((entry) => entry.revision), ...revisions],
        [revision, revision + 1, revision + 3]
      )
    }
  })
)

it.effect("a watch on a node without a leader fails, and can continue after its last revision", () =>
  Effect.gen(function* () {
    const nodes = yield* VirtualNodes.make("without a leader")
    yield* nodes.awaitLeader()
    const isolated = nodes.nodeIds[0]!
    const kv = yield* nodes.kvAt(isolated)
    let last = 0
    const watch = Effect.suspend(() =>
      kv
        .watch("a", { after: last, progress: true })
        .pipe(Stream.runForEach(({ revision }) => Effect.sync(() => void (last = revision))))
    )
    const reading = yield* start(Effect.flip(watch))
    yield* nodes.propose(put("a"))
    nodes.network.isolate(isolated)
    const { reason } = yield* nodes.drive(Fiber.join(reading))
    assert.strictEqual(reason._tag, "NoLeader")
    const leader = yield* nodes.awaitLeader({ among: nodes.nodeIds.slice(1) })
    const reply = yield* nodes.propose(put("a"), leader)
    nodes.network.heal()
    yield* start(Effect.retry(watch, Schedule.spaced(100)))
    yield* nodes.until("the change arrives", () => last === reply.value)
  })
)

it.effect("a watch that is not read does not delay hundreds of others on its connection", () =>
  Effect.gen(function* () {
    const nodes = yield* VirtualNodes.make("one connection")
    yield* nodes.awaitLeader()
    const kv = yield* nodes.kv
    yield* start(Stream.runForEach(kv.watch({ prefix: "" }, { after: 0 }), () => Effect.never))
    const seen = new Set<number>()
    const numbers = Array.from({ length: 300 }, (_, at) => at)
    for (const number of numbers)
      yield* start(
        Stream.runForEach(kv.watch(`a/${number}`, { after: 0 }), () =>
          Effect.sync(() => void seen.add(number))
        )
      )
    // More than the node sends to a consumer that does not read.
    yield* nodes.drive(
      Effect.forEach(numbers, (number) => kv.put(`a/${number}`, new Uint8Array(5000)), { concurrency: 100 })
    )
    yield* nodes.until("all others have their change", () => seen.size === numbers.length)
  })
)

it.effect(
  "a node that lists as many large ranges as it can refuses the next one, until one of them ends",
  () =>
    Effect.gen(function* () {
      const nodes = yield* VirtualNodes.make("listings")
      yield* nodes.awaitLeader()
      const [nodeId] = nodes.nodeIds
      const kv = yield* nodes.kvAt(nodeId!)
      for (let at = 0; at < 10; at++) yield* nodes.drive(kv.put(`a/${at}`, new Uint8Array(40_000)))
      const all = kv.entries({ prefix: "a/" })
      let begun = 0
      const listing = yield* Effect.forEach(Array.from({ length: maxForks }), () =>
        start(
          Stream.runForEach(all, () =>
            Effect.andThen(
              Effect.sync(() => begun++),
              Effect.never
            )
          )
        )
      )
      yield* nodes.until("all have begun", () => begun === maxForks)
      const { reason } = yield* nodes.drive(Effect.flip(Stream.runCount(all)))
      assert.propertyVal(reason, "_tag", "Overloaded")
      assert.match(reason.message, /\(64\) has been reached; try again later$/)
      yield* Fiber.interrupt(listing[0]!)
      assert.strictEqual(yield* nodes.drive(Stream.runCount(all)), 10)
    })
)
