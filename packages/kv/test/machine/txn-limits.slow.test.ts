/** The limits of transactions and ranges: what is above them is refused, and nothing is changed. */
import { QuotaExceeded } from "@effect-raft/core/RaftError"
import { assert, describe, it } from "@effect/vitest"
import { metaAt } from "../../../../tests/support/fixtures/Meta.ts"
import type { KvCommand } from "../../src/KvMachine.ts"
import * as RangeRequest from "../../src/internal/machine/RangeRequest.ts"
import * as TxnApply from "../../src/internal/machine/TxnApply.ts"
import type * as TxnCommand from "../../src/internal/machine/TxnCommand.ts"
import * as TxnValidation from "../../src/internal/machine/TxnValidation.ts"
import { KvStore } from "../../src/internal/store/KvStore.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"

const all = { from: "", to: null }
const put = (key: string, valueBytes = 1): TxnCommand.Operation => ({
  _tag: "Put",
  key,
  value: new Uint8Array(valueBytes),
  lease: null,
  previous: false
})
const remove = (from: string, to: string | null = `${from}\0`): TxnCommand.Operation => ({
  _tag: "Delete",
  range: { from, to },
  previous: false
})
const txn = (
  then: ReadonlyArray<TxnCommand.Operation>,
  otherwise: ReadonlyArray<TxnCommand.Operation> = []
): TxnCommand.TxnOperation => ({ _tag: "Txn", if: [], then, else: otherwise })

const storeOf = (keys: number, valueBytes: number) => {
  const instance = Fixture.make()
  let position = 0
  const apply = (command: KvCommand) => instance.apply(command, metaAt(position++))
  for (let key = 0; key < keys; key++)
    apply({ _tag: "Put", key: `k${100_000 + key}`, value: new Uint8Array(valueBytes) })
  return { apply, view: instance.view() }
}

const tagOf = (operations: TxnCommand.Txn) => TxnValidation.validate(operations)?._tag

describe("a transaction is refused before the log", () => {
  const keys = (count: number) => Array.from({ length: count }, (_, at) => put(`k${at}`))
  const nested = (depth: number): TxnCommand.TxnOperation => txn(depth === 1 ? [] : [nested(depth - 1)])

  it.each([
    ["with more than 128 operations", txn(keys(129)), "TooManyOperations"],
    [
      "whose nested transaction has more operations than its parent leaves",
      txn([txn(keys(127))], keys(2)),
      "TooManyOperations"
    ],
    ["whose nested transaction has as many as its parent leaves", txn([txn(keys(126))], keys(2)), undefined],
    ["with 128 operations in each branch", txn(keys(128), keys(128)), undefined],
    [
      "with more than 1,024 operations in all",
      txn(Array.from({ length: 32 }, () => txn(keys(32)))),
      "TooManyOperations"
    ],
    ["nested 9 deep", nested(9), "TooManyOperations"],
    ["nested 8 deep", nested(8), undefined],
    ["that writes a key twice", txn([put("a"), put("a")]), "DuplicateKey"],
    ["that writes a key and deletes it", txn([put("a"), remove("a")]), "DuplicateKey"],
    ["that deletes a range and writes a key in it", txn([remove("a", "c"), put("b")]), "DuplicateKey"],
    ["that deletes a key twice", txn([remove("a", "c"), remove("b")]), undefined],
    ["whose nested transaction writes a key again", txn([put("a"), txn([], [put("a")])]), "DuplicateKey"],
    ["that writes a key after a nested one", txn([txn([], [put("a")]), put("a")]), "DuplicateKey"],
    ["whose branches write the same key", txn([put("a")], [put("a")]), undefined],
    ["whose nested branches write the same key", txn([txn([put("a")], [put("a")])]), undefined]
  ] as const)("%s: %o %s", (_, operations, problem) => {
    assert.strictEqual(tagOf(operations), problem)
    const encode = () => Fixture.machine.command.encode(operations)
    if (problem === undefined) encode()
    else assert.throws(encode)
  })
})

describe("a transaction changes nothing", () => {
  it("if it removes more than 20,000 keys", () => {
    const { apply, view } = storeOf(20_001, 1)
    assert.deepStrictEqual(apply(txn([put("a"), remove("k", "l")])), { _tag: "RangeTooLarge", count: 20_001 })
    assert.strictEqual(view.size, 20_001)
    assert.strictEqual(apply(txn([remove("k100001", "l")]))._tag, "Done")
    assert.strictEqual(view.size, 1)
  })

  it("if it compares more than 20,000 keys", () => {
    const { apply, view } = storeOf(20_001, 1)
    const depending = (from: string, relation: ">" | "=") =>
      apply({
        ...txn([put("a")], [put("b")]),
        if: [{ range: { from, to: null }, field: "version", relation, to: 0 }]
      })
    assert.deepStrictEqual(depending("", ">"), { _tag: "RangeTooLarge", count: 20_001 })
    assert.strictEqual(view.size, 20_001)
    // The first key decides it.
    assert.deepInclude(depending("", "=").value, { succeeded: false })
    assert.deepInclude(depending("k100001", ">").value, { succeeded: true })
  })

  it("if its previous entries take more than 12 MiB", () => {
    const { apply, view } = storeOf(12, 1024 * 1024)
    const operation = { _tag: "Delete", range: all, previous: true } as const
    assert.strictEqual(apply(txn([operation]))._tag, "ResultTooLarge")
    assert.strictEqual(view.size, 12)
    assert.strictEqual(apply(txn([{ ...operation, previous: false }]))._tag, "Done")
  })

  it("if a complete range, with the writes before it, takes more than 12 MiB", () => {
    const { apply, view } = storeOf(11, 1024 * 1024)
    const range = { _tag: "Range", range: all, complete: true } as const
    assert.strictEqual(apply(txn([put("a", 1024 * 1024), range]))._tag, "ResultTooLarge")
    assert.strictEqual(view.size, 11)
    const { results } = apply(txn([put("a", 1024 * 1024), remove("k100000"), range]))
      .value as TxnCommand.TxnDone
    assert.deepInclude(results[2], { count: 11, more: false, next: null })
  })

  it("if it sorts or filters more than 20,000 keys, or sorts by more than 12 MiB of values", () => {
    const { apply, view } = storeOf(1000, 13_000)
    const first = { _tag: "Range", range: all, sortBy: "createRevision", limit: 1 } as const
    const filtered = { _tag: "Range", range: all, minRevision: 1, limit: 1 } as const
    const twenty = Array.from({ length: 20 }, () => first)
    assert.deepStrictEqual(apply(txn([...twenty, filtered, put("a")])), {
      _tag: "RangeTooLarge",
      count: 21_000
    })
    assert.strictEqual(apply(txn([put("a"), { ...first, sortBy: "value" }]))._tag, "ResultTooLarge")
    assert.strictEqual(view.size, 1000)
    assert.strictEqual(apply(txn(twenty))._tag, "Done")
  })

  it("if its lease does not exist", () => {
    const { apply, view } = storeOf(1, 1)
    const leased = { ...put("b"), lease: 7n } as TxnCommand.Operation
    assert.deepStrictEqual(apply(txn([put("a"), leased])), { _tag: "LeaseNotFound", lease: 7n })
    assert.strictEqual(view.size, 1)
  })

  it("if the records would grow beyond the quota, to the byte", () => {
    const store = new KvStore(20_000)
    const tag = (...operations: ReadonlyArray<TxnCommand.Operation>) => {
      const reply = TxnApply.apply(store, txn(operations), 7)
      return reply instanceof Error ? reply._tag : "Done"
    }
    for (let key = 0; key < 19; key++) assert.strictEqual(tag(put(`k${key}`, 1000)), "Done")
    const free = 20_000 - store.current.index.byteLength
    assert.throws(() => tag(put("é", free - 39)), QuotaExceeded)
    assert.strictEqual(tag(put("é", free - 41)), "Done")
    assert.throws(() => tag(put("k1", 1002)), QuotaExceeded)
    assert.strictEqual(tag(put("k1", 1001)), "Done")
    assert.strictEqual(store.current.index.byteLength, 20_000)
    store.quotaBytes = 19_000
    assert.strictEqual(tag(put("k1", 1002), put("k2", 999)), "Done")
    // A deletion frees no space for its own transaction. Every release must decide that in the same way.
    assert.throws(() => tag(remove("k3"), remove("k4"), put("new", 50)), QuotaExceeded)
    assert.strictEqual(tag(remove("k3"), remove("k4")), "Done")
    assert.strictEqual(tag(put("new", 1000)), "Done")
  })
})

describe("an answer", () => {
  it("has at most 10,000 entries, and says where the rest begins", () => {
    const { view } = storeOf(10_001, 1)
    const answer = view.range({ range: all, limit: 20_000 })
    assert.isTrue(answer._tag === "Entries")
    if (answer._tag !== "Entries") return
    assert.strictEqual(RangeRequest.entriesOf(answer.records).length, 10_000)
    assert.strictEqual(answer.count, 10_001)
    assert.deepStrictEqual(answer.next, { from: "k109999\0", to: null })
  })

  it("to a transaction has at most 10,000 entries, however many ranges it reads", () => {
    const { apply } = storeOf(3000, 1)
    const range = { _tag: "Range", range: all } as const
    const reply = apply(txn([range, txn([range]), range, range, range])).value as TxnCommand.TxnDone
    const entriesOf = (result: TxnCommand.Result): ReadonlyArray<number> => {
      if (result._tag === "Txn") return result.results.flatMap(entriesOf)
      return result._tag === "Range" ? [RangeRequest.entriesOf(result.records).length] : []
    }
    const entries = reply.results.flatMap(entriesOf)
    assert.deepStrictEqual(entries, [3000, 3000, 3000, 1000, 0])
  })

  it("takes at most 4 MiB, but can be one larger entry, and a transaction has this space once", () => {
    const { apply } = storeOf(10, 1024 * 1024)
    const range = { _tag: "Range", range: all } as const
    const reply = apply(txn([range, range])).value as TxnCommand.TxnDone
    assert.deepStrictEqual(
      reply.results.map((result) =>
        result._tag === "Range" ? RangeRequest.entriesOf(result.records).length : 0
      ),
      [3, 0]
    )
    const [, second] = reply.results
    assert.deepInclude(second, { count: 10, next: all })
    const large = storeOf(1, 5 * 1024 * 1024).view.range({ range: all })
    assert.isTrue(large._tag === "Entries" && large.next === null && large.records.byteLength > 5_000_000)
  })
})

describe("a key counts once for each 512 characters", () => {
  /** 2,500 of these keys count as 20,000. */
  const longKey = (at: number) => `${100_000 + at}`.padEnd(4096, "k")
  const storeWith = (count: number, lease: bigint | null = null) => {
    const store = new KvStore()
    store.leases.grant(1n, 1000, 0)
    for (let at = 0; at < count; at++) store.put(longKey(at), new Uint8Array(), at + 1, lease)
    return store
  }

  it.each<[string, TxnCommand.Txn]>([
    ["deleted", txn([remove("", null)])],
    ["compared", { ...txn([]), if: [{ range: all, field: "version", relation: ">", to: 0 }] }],
    ["sorted", txn([{ _tag: "Range", range: all, sortBy: "version", limit: 1 }])]
  ])("when it is %s", (_, operations) => {
    assert.notInstanceOf(TxnApply.apply(storeWith(2500), operations, 3000), Error)
    const store = storeWith(2501)
    assert.propertyVal(TxnApply.apply(store, operations, 3000), "_tag", "RangeTooLarge")
    assert.strictEqual(store.current.size, 2501)
  })

  it("in a lease, and in the leases that expire together", () => {
    const store = storeWith(2500, 1n)
    const attach = txn([
      { _tag: "Put", key: "one more", value: new Uint8Array(), lease: 1n, previous: false }
    ])
    assert.propertyVal(TxnApply.apply(store, attach, 3000), "_tag", "LeaseFull")
    store.leases.grant(2n, 1000, 0)
    store.put("short", new Uint8Array(), 3001, 2n)
    const later = { timestampMillis: 1e6, termStartMillis: 0, uptimeMillis: 1e6 }
    assert.lengthOf(store.leases.ended(later), 1)
    store.delete(longKey(0), 3002)
    assert.lengthOf(store.leases.ended(later), 2)
  })
})
