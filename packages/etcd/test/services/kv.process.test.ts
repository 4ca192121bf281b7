/** What the comparison with real etcd (`tests/interop`) does not reach: sizes, followers, and bad input. */
import { assert, it } from "@effect/vitest"
import { invalidInput } from "@effect-raft/kv/internal/Errors"
import * as KvError from "@effect-raft/kv/KvError"
import * as Txn from "@effect-raft/kv/Txn"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { EtcdError } from "../../src/EtcdClient.ts"
import * as ErrorMapping from "../../src/internal/services/ErrorMapping.ts"
import * as Nodes from "../support/Nodes.ts"
import { bytes, text } from "../support/Nodes.ts"

const key = bytes("a")
const everything = { key: Uint8Array.of(0), range_end: Uint8Array.of(0) }

it.live("an empty store has revision 1, and a transaction reports the revision of each step", () =>
  Effect.gen(function* () {
    const { etcd } = yield* Nodes.one()
    assert.strictEqual((yield* etcd.call("Range", { key, revision: 1 })).header?.revision, 1)
    const before = (yield* etcd.call("Put", { key, value: bytes("1") })).header!.revision
    const range = { request: { _tag: "request_range", value: { key } } } as const
    const past = { request: { _tag: "request_range", value: { key, revision: before } } } as const
    const done = yield* etcd.call("Txn", {
      compare: [{ key, target: 2, target_union: { _tag: "mod_revision", value: before } }],
      success: [range, { request: { _tag: "request_put", value: { key, value: bytes("2") } } }, range, past]
    })
    const after = done.header!.revision
    assert.isAbove(after, before)
    const steps = done.responses.map(({ response }) => [
      response!.value.header?.revision,
      response?._tag === "response_range" ? text(response.value.kvs[0]?.value) : "put"
    ])
    assert.deepStrictEqual(steps, [
      [before, "1"],
      [after, "put"],
      [after, "2"],
      [after, "1"]
    ])
  })
)

it.live("a range has all entries at one revision, although the store answers in pages", () =>
  Effect.gen(function* () {
    const { etcd, kv } = yield* Nodes.one()
    const keys = Array.from({ length: 12 }, (_, at) => `k${String(at).padStart(2, "0")}`)
    for (const name of keys) yield* kv.put(name, new Uint8Array(1_000_000))
    const all = yield* etcd.call("Range", everything)
    assert.deepStrictEqual([all.kvs.map((entry) => text(entry.key)), all.count, all.more], [keys, 12, false])
    const last = yield* etcd.call("Range", { ...everything, limit: 9, sort_order: 2 })
    assert.deepStrictEqual(
      [last.kvs.map((entry) => text(entry.key)), last.more],
      [keys.toReversed().slice(0, 9), true]
    )
  })
)

it.live("bad input gets etcd's code and text, and changes nothing", () =>
  Effect.gen(function* () {
    const { etcd } = yield* Nodes.one()
    const put = { request: { _tag: "request_put", value: { key } } } as const
    const calls = [
      [etcd.call("Put", {}), 3, "etcdserver: key is not provided"],
      [etcd.call("Put", { key, lease: 7n }), 5, "etcdserver: requested lease not found"],
      [etcd.call("Put", { key, ignore_value: true }), 3, "etcdserver: key not found"],
      [etcd.call("Put", { key, value: new Uint8Array(1_700_000) }), 3, "etcdserver: request is too large"],
      [etcd.call("Put", { key, value: new Uint8Array(3_000_000) }), 8, "larger than max"],
      [etcd.call("Put", { key: new Uint8Array(100_000) }), 3, "effect-raft: Invalid key"],
      [etcd.call("Range", { key, revision: 2 ** 62 }), 11, "future revision"],
      [etcd.call("Range", { key, sort_target: 9 }), 3, "etcdserver: invalid sort option"],
      [etcd.call("Txn", { success: [put, put] }), 3, "etcdserver: duplicate key given in txn request"],
      [etcd.call("Txn", { success: [{}] }), 3, "etcdserver: key not found"],
      [etcd.call("LeaseGrant", { TTL: 2 ** 62 }), 11, "etcdserver: too large lease TTL"],
      [etcd.call("HashKV", {}), 12, "effect-raft backup"],
      [Stream.runDrain(etcd.stream("Snapshot", Stream.succeed({}))), 12, "effect-raft backup"]
    ] as const
    for (const [call, code, message] of calls) {
      const error = yield* Effect.flip(Effect.asVoid<unknown, EtcdError, never>(call))
      assert.include(error.message, message)
      assert.strictEqual(error.code, code, message)
    }
    assert.strictEqual((yield* etcd.call("Range", everything)).count, 0)
  })
)

it.live("a follower answers a write when it has applied it, and forwards a change of the members", () =>
  Effect.gen(function* () {
    const nodes = yield* Nodes.start({ size: 3 })
    const { leader } = yield* nodes[0]!.node.status
    const { etcd } = nodes.find(({ nodeId }) => nodeId !== leader)!
    for (let round = 0; round < 20; round++) {
      yield* etcd.call("Put", { key, value: bytes(`${round}`) })
      assert.strictEqual(
        text((yield* etcd.call("Range", { key, serializable: true })).kvs[0]?.value),
        `${round}`
      )
    }

    const nameless = yield* Effect.flip(etcd.call("MemberAdd", { peerURLs: ["http://127.0.0.1:1"] }))
    assert.include(nameless.message, "http://n4@")
    const { member, members } = yield* etcd.call("MemberAdd", {
      peerURLs: ["http://n4@127.0.0.1:1"],
      isLearner: true
    })
    assert.sameMembers(
      members.flatMap(({ clientURLs }) => clientURLs),
      nodes.map(({ url }) => url)
    )
    assert.include(
      (yield* Effect.flip(etcd.call("MemberPromote", { ID: member!.ID }))).message,
      "in sync with leader"
    )
    assert.lengthOf((yield* etcd.call("MemberRemove", { ID: member!.ID })).members, 3)

    const targetID = (yield* etcd.call("Status", {})).header!.member_id
    assert.strictEqual(
      (yield* Effect.flip(etcd.call("MoveLeader", { targetID }))).message,
      "etcdserver: not leader"
    )
    yield* nodes.find(({ nodeId }) => nodeId === leader)!.etcd.call("MoveLeader", { targetID })
    assert.strictEqual((yield* etcd.call("Status", {})).leader, targetID)
  })
)

it.live("a lease has the id that its client chose, is renewed on a stream, and takes its keys with it", () =>
  Effect.gen(function* () {
    const { etcd, kv } = yield* Nodes.one()
    const ID = -(2n ** 62n) - 1n
    yield* etcd.call("LeaseGrant", { ID, TTL: 60 })
    assert.include(
      (yield* Effect.flip(etcd.call("LeaseGrant", { ID, TTL: 60 }))).message,
      "lease already exists"
    )
    yield* kv.txn({ then: [Txn.put("a", key, { lease: ID })] })
    const renewals = yield* Stream.runCollect(etcd.stream("LeaseKeepAlive", Stream.make({ ID }, { ID: 5n })))
    assert.deepStrictEqual(
      renewals.map(({ TTL }) => TTL),
      [60, 0]
    )
    assert.deepStrictEqual((yield* etcd.call("LeaseTimeToLive", { ID, keys: true })).keys.map(text), ["a"])
    yield* etcd.call("LeaseRevoke", { ID })
    assert.strictEqual((yield* etcd.call("LeaseTimeToLive", { ID })).TTL, -1)
    assert.strictEqual((yield* etcd.call("Range", { key })).count, 0)
  })
)

it.live("a lease may last as long as in etcd", () =>
  Effect.gen(function* () {
    const { etcd } = yield* Nodes.one()
    const TTL = 9_000_000_000
    const { ID } = yield* etcd.call("LeaseGrant", { TTL })
    assert.strictEqual((yield* etcd.call("LeaseTimeToLive", { ID })).grantedTTL, TTL)
    assert.include(
      (yield* Effect.flip(etcd.call("LeaseGrant", { TTL: TTL + 1 }))).message,
      "too large lease TTL"
    )
  })
)

it("the store's errors reach an etcd client without names from TypeScript", () => {
  for (const reason of [
    new KvError.RangeTooLarge({ count: 20_001 }),
    new KvError.ResultTooLarge({ bytes: 1 }),
    invalidInput(new KvError.InvalidRevision({ revision: -1 })).reason,
    invalidInput(new KvError.InvalidLimit({ limit: -1 })).reason,
    new KvError.LeaseFull({ lease: 1n }),
    new KvError.TooManyLeases()
  ])
    assert.notMatch(ErrorMapping.fromKvError(new KvError.KvError({ reason })).message, /\b[a-z]+[A-Z]/)
})
