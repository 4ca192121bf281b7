/**
 * etcd's method `Watch`. All tests but the last use real nodes and a real client.
 *
 * One stream carries many watches. They take their events from the node's _change history_, which has a
 * limited size, and drops the oldest revisions. A _progress notice_ is a response without events. It tells
 * the client that it has seen all changes up to the revision in the header.
 */
import { assert, describe, it } from "@effect/vitest"
import { KvState } from "@effect-raft/kv/internal/machine/KvState"
import * as Txn from "@effect-raft/kv/Txn"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Methods from "../../src/internal/protocol/Methods.ts"
import { Watchers } from "../../src/internal/services/Watchers.ts"
import * as Nodes from "../support/Nodes.ts"
import { bytes, text } from "../support/Nodes.ts"

const key = bytes("a")
const smallValue = bytes("a")
/** The range of all keys that begin with "a". */
const prefix = { key: bytes("a"), range_end: bytes("b") }
/** The `watch_id` of a progress notice that holds for all watches of the stream. */
const allWatches = -1n
/** The status in gRPC's health check for a server that should get no calls. */
const notServing = 2

describe("progress notices", () => {
  it.live("a progress request is answered only after a watch has caught up with all earlier changes", () =>
    Effect.gen(function* () {
      const { etcd, kv } = yield* Nodes.startOne()
      // These 3 MB need several responses, because the server ends one after about 512 KiB.
      const revisions = yield* Effect.forEach(Array.from({ length: 30 }), () =>
        kv.put("a", new Uint8Array(100_000))
      )
      const watches = yield* Nodes.openWatchStream(etcd)
      yield* watches.send({ _tag: "create_request", value: { key, start_revision: 1 } })
      yield* watches.send({ _tag: "progress_request", value: {} })

      const revisionsBeforeNotice: Array<number> = []
      let response = yield* watches.next
      while (response.watch_id !== allWatches) {
        revisionsBeforeNotice.push(...response.events.map((event) => event.kv!.mod_revision))
        response = yield* watches.next
      }
      assert.deepStrictEqual(revisionsBeforeNotice, revisions)
      assert.strictEqual(response.header?.revision, revisions.at(-1))
    })
  )

  it.live(
    "a watch with progress_notify is told the current revision while nothing in its range changes",
    () =>
      Effect.gen(function* () {
        const { etcd, kv } = yield* Nodes.startOne({ server: { progressInterval: "20 millis" } })
        const revision = yield* kv.put("other", smallValue)
        const watches = yield* Nodes.openWatchStream(etcd)
        const chosenId = 7n
        const created = yield* watches.create({ key, progress_notify: true, watch_id: chosenId })
        assert.strictEqual(created.watch_id, chosenId)

        const notice = yield* watches.next
        assert.strictEqual(notice.watch_id, chosenId)
        assert.strictEqual(notice.header?.revision, revision)
        assert.deepStrictEqual(notice.events, [])
      })
  )
})

describe("events", () => {
  it.live(
    "a watch of an unchanged range gets no empty responses, and can resume at a revision before the history",
    () =>
      Effect.gen(function* () {
        const { etcd, kv } = yield* Nodes.startOne({ historyBytes: 256 * 1024 })
        const watches = yield* Nodes.openWatchStream(etcd)
        const firstRevision = yield* kv.put("other", smallValue)
        const start_revision = firstRevision + 1
        yield* kv.put("other", smallValue)
        yield* watches.create({ ...prefix, start_revision })

        // 400 kB of writes to another key push the start revision out of the history. The watch has not asked
        // for progress notices, so its next response must be the event for the last write.
        for (let write = 0; write < 200; write++) yield* kv.put("other", new Uint8Array(2000))
        const last = yield* kv.put("a", smallValue)
        assert.strictEqual((yield* watches.next).events[0]?.kv?.mod_revision, last)

        // A new watch can still start at that revision, because the dropped changes were all outside its
        // range.
        yield* watches.create({ ...prefix, start_revision })
        assert.strictEqual((yield* watches.next).events[0]?.kv?.mod_revision, last)
      })
  )

  it.live("a large revision arrives in fragments if the client asks for them", () =>
    Effect.gen(function* () {
      const { etcd, kv } = yield* Nodes.startOne({ historyBytes: 64 * 1024 * 1024 })
      for (const name of ["a1", "a2", "a3"]) yield* kv.put(name, new Uint8Array(900_000))
      const watches = yield* Nodes.openWatchStream(etcd)
      yield* watches.create({ ...prefix, prev_kv: true, fragment: true })
      // This is one revision with three events, each of which has the previous value. A fragment has at most
      // 1.5 MiB, so only one event fits. The flag `fragment` says that more of the revision follows.
      yield* kv.txn({ then: [Txn.delete({ prefix: "a" })] })
      const parts = yield* Effect.all([watches.next, watches.next, watches.next])
      assert.deepStrictEqual(
        parts.map(({ events, fragment }) => ({ key: text(events[0]?.prev_kv?.key), fragment })),
        [
          { key: "a1", fragment: true },
          { key: "a2", fragment: true },
          { key: "a3", fragment: false }
        ]
      )
    })
  )
})

describe("the end of a stream", () => {
  it.live("the watches of a stream are closed when its client leaves", () =>
    Effect.gen(function* () {
      const { etcd, machine } = yield* Nodes.startOne()
      const countWatches = machine.read((state) => state.usage().watches)
      yield* Effect.scoped(
        Effect.gen(function* () {
          const watches = yield* Nodes.openWatchStream(etcd)
          yield* Effect.all([watches.create({ key }), watches.create(prefix)])
          assert.strictEqual(yield* countWatches, 2)
        })
      )
      // The end of the scope has closed the stream. If a watch stays open, this wait times the test out.
      yield* Effect.repeat(countWatches, {
        until: (count) => count === 0,
        schedule: Schedule.spaced("5 millis")
      })
    })
  )

  it.live(
    "without a leader, only a watch stream that requires one fails, and the others fail when the node stops",
    () =>
      Effect.gen(function* () {
        const [survivor, ...others] = yield* Nodes.start({ size: 3 })
        const { etcd, stop } = survivor!
        // etcd's clients send the header `hasleader` if they would rather fail than watch a node that is cut
        // off.
        const requiringLeader = yield* Nodes.openWatchStream(etcd, { hasleader: "true" })
        const ordinary = yield* Nodes.openWatchStream(etcd)
        yield* Effect.all([requiringLeader.create({ key }), ordinary.create({ key })])

        // The node loses its quorum. After a few election timeouts, it considers itself cut off.
        yield* Effect.forEach(others, (other) => other.stop, { concurrency: 2 })
        assert.include(String(yield* Effect.exit(requiringLeader.next)), "etcdserver: no leader")
        // gRPC's health check now fails, but a read of the local state still works.
        assert.strictEqual((yield* etcd.call("Check", {})).status, notServing)
        assert.strictEqual((yield* etcd.call("Range", { key, serializable: true })).count, 0)

        yield* stop
        assert.include(String(yield* Effect.exit(ordinary.next)), "etcdserver: server stopped")
      })
  )
})

// `Watchers` has the watches of one stream. Its `deliver` blocks the node, so it stops after 5 ms, and calls
// `wake` to ask for another call.
describe("`Watchers`, without a node", () => {
  /**
   * Makes `Watchers` in which each watch seems to take 3 ms, so that a call of `deliver` has time for two.
   */
  const makeSlowWatchers = (state: KvState) => {
    let nowMillis = 0
    let hasAskedForMore = false
    const watchers = new Watchers({
      header: (revision) => ({ cluster_id: 0n, member_id: 0n, raft_term: 0, revision }),
      checkRead: () => undefined,
      wake: () => {
        hasAskedForMore = true
      },
      // `deliver` reads the clock after each watch.
      nowMillis: () => {
        nowMillis += 3
        return nowMillis
      }
    })
    const deliver = () => {
      hasAskedForMore = false
      const served = watchers.deliver(state).length
      return { served, hasAskedForMore }
    }
    return { watchers, deliver }
  }

  it("watches that are slow to resume are served over several calls of `deliver`", () => {
    const historyBytes = 1024
    const state = new KvState(historyBytes)
    const write = ({ key, value, revision }: { key: string; value: Uint8Array; revision: number }) =>
      state.store.put(key, value, revision)
    // The large value pushes revision 2 out of the history, so each watch below has to search its range for
    // later writes.
    write({ key: "a", value: smallValue, revision: 2 })
    write({ key: "other", value: new Uint8Array(2000), revision: 3 })

    const { deliver, watchers } = makeSlowWatchers(state)

    // Create six watches, and write one event for each. Decoding fills in the defaults of the request.
    const { decode, encode } = Methods.methods.Watch.request()
    const request = decode(
      encode({ request_union: { _tag: "create_request", value: { ...prefix, start_revision: 3 } } })
    )
    for (let watch = 0; watch < 6; watch++) watchers.handle(state, request)
    write({ key: "a", value: smallValue, revision: 4 })

    assert.deepStrictEqual(deliver(), { served: 2, hasAskedForMore: true })
    assert.deepStrictEqual(deliver(), { served: 2, hasAskedForMore: true })
    assert.deepStrictEqual(deliver(), { served: 2, hasAskedForMore: false })
  })
})
