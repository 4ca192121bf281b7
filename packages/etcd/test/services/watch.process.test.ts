import { assert, it } from "@effect/vitest"
import { KvState } from "@effect-raft/kv/internal/machine/KvState"
import * as Txn from "@effect-raft/kv/Txn"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import * as Schedule from "effect/Schedule"
import * as Methods from "../../src/internal/protocol/Methods.ts"
import { Watchers } from "../../src/internal/services/Watchers.ts"
import * as Nodes from "../support/Nodes.ts"
import { bytes, text } from "../support/Nodes.ts"

const key = bytes("a")
const prefix = { key: bytes("a"), range_end: bytes("b") }

it.live(
  "the answer to a progress request comes after all earlier changes, also of a watch that has to catch up",
  () =>
    Effect.gen(function* () {
      const { etcd, kv } = yield* Nodes.one()
      const revisions = yield* Effect.forEach(Array.from({ length: 30 }), () =>
        kv.put("a", new Uint8Array(100_000))
      )
      const watches = yield* Nodes.watchStream(etcd)
      yield* watches.send({ _tag: "create_request", value: { key, start_revision: 1 } })
      yield* watches.send({ _tag: "progress_request", value: {} })
      const seen: Array<number> = []
      let response = yield* watches.next
      for (; response.watch_id !== -1n; response = yield* watches.next)
        seen.push(...response.events.map((event) => event.kv!.mod_revision))
      assert.deepStrictEqual(seen, revisions)
      assert.strictEqual(response.header?.revision, revisions.at(-1))
    })
)

it.live("a quiet watch gets no response without events, and resumes after the history has passed it", () =>
  Effect.gen(function* () {
    const { etcd, kv } = yield* Nodes.one({ historyBytes: 256 * 1024 })
    const watches = yield* Nodes.watchStream(etcd)
    const start_revision = (yield* kv.put("other", key)) + 1
    yield* kv.put("other", key)
    yield* watches.create({ ...prefix, start_revision })
    for (let write = 0; write < 200; write++) yield* kv.put("other", new Uint8Array(2000))
    const last = yield* kv.put("a", key)
    assert.strictEqual((yield* watches.next).events[0]?.kv?.mod_revision, last)

    yield* watches.create({ ...prefix, start_revision })
    assert.strictEqual((yield* watches.next).events[0]?.kv?.mod_revision, last)
  })
)

it.live("progress_notify reports the revision while nothing in the range changes", () =>
  Effect.gen(function* () {
    const { etcd, kv } = yield* Nodes.one({ server: { progressInterval: "20 millis" } })
    const revision = yield* kv.put("other", key)
    const watches = yield* Nodes.watchStream(etcd)
    const { watch_id } = yield* watches.create({ key, progress_notify: true, watch_id: 7n })
    const notice = yield* watches.next
    assert.deepStrictEqual(
      [watch_id, notice.watch_id, notice.header?.revision, notice.events],
      [7n, 7n, revision, []]
    )
  })
)

it.live("a large revision arrives in fragments if the client asks for them", () =>
  Effect.gen(function* () {
    const { etcd, kv } = yield* Nodes.one({ historyBytes: 64 * 1024 * 1024 })
    for (const name of ["a1", "a2", "a3"]) yield* kv.put(name, new Uint8Array(900_000))
    const watches = yield* Nodes.watchStream(etcd)
    yield* watches.create({ ...prefix, prev_kv: true, fragment: true })
    yield* kv.txn({ then: [Txn.delete({ prefix: "a" })] })
    const parts = yield* Effect.all([watches.next, watches.next, watches.next])
    assert.deepStrictEqual(
      parts.map(({ events, fragment }) => [text(events[0]?.prev_kv?.key), fragment]),
      [
        ["a1", true],
        ["a2", true],
        ["a3", false]
      ]
    )
  })
)

it.live("the watches of a stream are closed when its client leaves", () =>
  Effect.gen(function* () {
    const { etcd, machine } = yield* Nodes.one()
    const open = machine.read((state) => state.usage().watches)
    yield* Effect.scoped(
      Effect.gen(function* () {
        const watches = yield* Nodes.watchStream(etcd)
        yield* Effect.all([watches.create({ key }), watches.create(prefix)])
        assert.strictEqual(yield* open, 2)
      })
    )
    yield* Effect.repeat(open, { until: (count) => count === 0, schedule: Schedule.spaced("5 millis") })
  })
)

it.live(
  "a watch that requires a leader ends when its node has had none for a while, and all end when it stops",
  () =>
    Effect.gen(function* () {
      const [first, ...others] = yield* Nodes.start({ size: 3 })
      const requiring = yield* Nodes.watchStream(first!.etcd, { hasleader: "true" })
      const patient = yield* Nodes.watchStream(first!.etcd)
      yield* Effect.all([requiring.create({ key }), patient.create({ key })])
      yield* Effect.forEach(others, ({ stop }) => stop, { concurrency: 2 })

      const messageOf = (exit: Exit.Exit<unknown, unknown>) => String(exit)
      assert.include(messageOf(yield* Effect.exit(requiring.next)), "etcdserver: no leader")
      assert.strictEqual((yield* first!.etcd.call("Check", {})).status, 2)
      assert.strictEqual((yield* first!.etcd.call("Range", { key, serializable: true })).count, 0)
      yield* first!.stop
      assert.include(messageOf(yield* Effect.exit(patient.next)), "etcdserver: server stopped")
    })
)

it("watches that are slow to resume are served over several ticks", () => {
  const state = new KvState(1024)
  state.store.put("a", key, 2)
  // The history no longer has revision 2, so each watch searches its range for later writes.
  state.store.put("other", new Uint8Array(2000), 3)
  let [nowMillis, wakes] = [0, 0]
  const watchers = new Watchers({
    header: (revision) => ({ cluster_id: 0n, member_id: 0n, raft_term: 0, revision }),
    checkRead: () => undefined,
    wake: () => wakes++,
    nowMillis: () => (nowMillis += 3)
  })
  const { decode, encode } = Methods.methods.Watch.request()
  const request = decode(
    encode({ request_union: { _tag: "create_request", value: { ...prefix, start_revision: 3 } } })
  )
  for (let watch = 0; watch < 6; watch++) watchers.handle(state, request)
  state.store.put("a", key, 4)

  for (let tick = 0; tick < 3; tick++) {
    wakes = 0
    assert.lengthOf(watchers.deliver(state), 2)
    assert.strictEqual(wakes > 0, tick < 2)
  }
})
