/**
 * Tests the limits on transactions and range reads. A transaction that exceeds one is refused and changes
 * nothing, whereas a read that finds too much is cut short. The state machine runs without a node, and the
 * tests apply each command by hand.
 *
 * The limits are defined in `TxnCommand` and `RangeRequest`. They are written out here, so that changing one
 * fails a test. A _record_ is an entry as the store keeps it: a header, the key and the value.
 */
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

const MiB = 1024 * 1024

const allKeys = { from: "", to: null }
const readAll = { _tag: "Range", range: allKeys } as const

const put = (
  key: string,
  { lease = null, valueBytes = 1 }: { lease?: bigint | null; valueBytes?: number } = {}
): TxnCommand.Operation => ({
  _tag: "Put",
  key,
  value: new Uint8Array(valueBytes),
  lease,
  previous: false
})

/** Deletes the keys from `from` up to but excluding `to`. */
const removeRange = (from: string, to: string | null): TxnCommand.Operation => ({
  _tag: "Delete",
  range: { from, to },
  previous: false
})

const remove = (key: string) => removeRange(key, `${key}\0`)

/** A transaction without comparisons, which therefore runs `then`. `otherwise` is its `else` branch. */
const txn = (
  then: ReadonlyArray<TxnCommand.Operation>,
  { otherwise = [] }: { readonly otherwise?: ReadonlyArray<TxnCommand.Operation> } = {}
): TxnCommand.TxnOperation => ({ _tag: "Txn", if: [], then, else: otherwise })

/**
 * A state machine with the keys `k100000`, `k100001` and so on. Their numbers have the same length, so they
 * sort numerically. `view` always shows the current state.
 */
const storeOf = ({ keys, valueBytes = 1 }: { readonly keys: number; readonly valueBytes?: number }) => {
  const instance = Fixture.make()
  let nextIndex = 0
  const apply = (command: KvCommand) => instance.apply(command, metaAt(nextIndex++))
  for (let key = 0; key < keys; key++)
    apply({ _tag: "Put", key: `k${100_000 + key}`, value: new Uint8Array(valueBytes) })
  return { apply, view: instance.view() }
}

describe("before it reaches the log, a transaction", () => {
  const puts = (count: number) => Array.from({ length: count }, (_, at) => put(`k${at}`))
  const nested = (depth: number): TxnCommand.TxnOperation => txn(depth === 1 ? [] : [nested(depth - 1)])

  // A branch may have 128 operations. A nested transaction gets that limit minus the length of its parent's
  // longest branch, which leaves 126 in the cases with `puts(2)`.
  const refused = [
    { what: "has more than 128 operations", transaction: txn(puts(129)), problem: "TooManyOperations" },
    {
      what: "nests one with more operations than it leaves unused",
      transaction: txn([txn(puts(127))], { otherwise: puts(2) }),
      problem: "TooManyOperations"
    },
    {
      what: "has more than 1,024 operations, including nested ones",
      transaction: txn(Array.from({ length: 32 }, () => txn(puts(32)))),
      problem: "TooManyOperations"
    },
    { what: "is nested 9 deep", transaction: nested(9), problem: "TooManyOperations" },
    { what: "writes a key twice", transaction: txn([put("a"), put("a")]), problem: "DuplicateKey" },
    {
      what: "writes a key and deletes it",
      transaction: txn([put("a"), remove("a")]),
      problem: "DuplicateKey"
    },
    {
      what: "deletes a range and writes a key in it",
      transaction: txn([removeRange("a", "c"), put("b")]),
      problem: "DuplicateKey"
    },
    {
      what: "writes a key, and then nests one that may write it",
      transaction: txn([put("a"), txn([], { otherwise: [put("a")] })]),
      problem: "DuplicateKey"
    },
    {
      what: "nests one that may write a key, and then writes it",
      transaction: txn([txn([], { otherwise: [put("a")] }), put("a")]),
      problem: "DuplicateKey"
    }
  ]
  for (const { problem, transaction, what } of refused)
    it(`is refused if it ${what}`, () => {
      assert.strictEqual(TxnValidation.validate(transaction)?._tag, problem)
      assert.throws(() => Fixture.machine.command.encode(transaction))
    })

  it.each([
    ["nests one with as many operations as it leaves unused", txn([txn(puts(126))], { otherwise: puts(2) })],
    ["has 128 operations in each branch", txn(puts(128), { otherwise: puts(128) })],
    ["is nested 8 deep", nested(8)],
    ["deletes a key twice", txn([removeRange("a", "c"), remove("b")])],
    ["writes the same key in both branches", txn([put("a")], { otherwise: [put("a")] })],
    ["nests one that writes the same key in both branches", txn([txn([put("a")], { otherwise: [put("a")] })])]
  ] as const)("is accepted if it %s", (_, transaction) => {
    assert.isUndefined(TxnValidation.validate(transaction))
    assert.doesNotThrow(() => Fixture.machine.command.encode(transaction))
  })
})

describe("when it is applied, a transaction is refused and changes nothing", () => {
  it("if it deletes more than 20,000 keys", () => {
    const { apply, view } = storeOf({ keys: 20_001 })
    assert.deepStrictEqual(apply(txn([put("a"), removeRange("k", "l")])), {
      _tag: "RangeTooLarge",
      count: 20_001
    })
    assert.strictEqual(view.size, 20_001)

    // Without the first key, the range is exactly at the limit.
    assert.strictEqual(apply(txn([removeRange("k100001", "l")]))._tag, "Done")
    assert.strictEqual(view.size, 1)
  })

  it("if it compares more than 20,000 keys", () => {
    const { apply, view } = storeOf({ keys: 20_001 })
    /** Applies a transaction that compares the version of each key from `from` on with 0. */
    const compareVersions = (from: string, relation: ">" | "=") =>
      apply({
        ...txn([put("a")], { otherwise: [put("b")] }),
        if: [{ range: { from, to: null }, field: "version", relation, to: 0 }]
      })
    assert.deepStrictEqual(compareVersions("", ">"), { _tag: "RangeTooLarge", count: 20_001 })
    assert.strictEqual(view.size, 20_001)

    // This comparison fails at the first key, so the other keys do not count.
    assert.deepInclude(compareVersions("", "=").value, { succeeded: false })
    // This range is exactly at the limit.
    assert.deepInclude(compareVersions("k100001", ">").value, { succeeded: true })
  })

  it("if it asks for more than 12 MiB of previous entries", () => {
    // The headers and keys bring the records above the limit.
    const { apply, view } = storeOf({ keys: 12, valueBytes: MiB })
    const deleteAll = { _tag: "Delete", range: allKeys, previous: true } as const
    assert.strictEqual(apply(txn([deleteAll]))._tag, "ResultTooLarge")
    assert.strictEqual(view.size, 12)

    assert.strictEqual(apply(txn([{ ...deleteAll, previous: false }]))._tag, "Done")
  })

  it("if its own put brings a range that it reads with `complete` above 12 MiB", () => {
    const { apply, view } = storeOf({ keys: 11, valueBytes: MiB })
    const readComplete = { ...readAll, complete: true } as const
    assert.strictEqual(apply(txn([put("a", { valueBytes: MiB }), readComplete]))._tag, "ResultTooLarge")
    assert.strictEqual(view.size, 11)

    // The range fits if the transaction also deletes a key before it reads.
    const { results } = apply(txn([put("a", { valueBytes: MiB }), remove("k100000"), readComplete]))
      .value as TxnCommand.TxnDone
    assert.deepInclude(results[2], { count: 11, more: false, next: null })
  })

  it("if its reads together sort or filter more than 20,000 keys", () => {
    const { apply, view } = storeOf({ keys: 1000, valueBytes: 13_000 })
    // Each of these reads scans all 1,000 keys, although it returns only one.
    const sorted = { ...readAll, sortBy: "createRevision", limit: 1 } as const
    const filtered = { ...readAll, minRevision: 1, limit: 1 } as const
    const twentySorted = Array.from({ length: 20 }, () => sorted)
    assert.deepStrictEqual(apply(txn([...twentySorted, filtered, put("a")])), {
      _tag: "RangeTooLarge",
      count: 21_000
    })
    assert.strictEqual(view.size, 1000)

    assert.strictEqual(apply(txn(twentySorted))._tag, "Done")
  })

  it("if it sorts by more than 12 MiB of values", () => {
    // The values take 12.4 MiB.
    const { apply, view } = storeOf({ keys: 1000, valueBytes: 13_000 })
    const sortedByValue = { ...readAll, sortBy: "value", limit: 1 } as const
    assert.strictEqual(apply(txn([put("a"), sortedByValue]))._tag, "ResultTooLarge")
    assert.strictEqual(view.size, 1000)
  })

  it("if one of its puts names a lease that does not exist", () => {
    const { apply, view } = storeOf({ keys: 1 })
    const leased = put("b", { lease: 7n })
    assert.deepStrictEqual(apply(txn([put("a"), leased])), { _tag: "LeaseNotFound", lease: 7n })
    assert.strictEqual(view.size, 1)
  })

  it("if its puts would exceed the store's quota, even by one byte", () => {
    const quotaBytes = 20_000
    const anyRevision = 7
    const store = new KvStore(quotaBytes)
    const usedBytes = () => store.current.index.byteLength
    const outcomeOf = (...operations: ReadonlyArray<TxnCommand.Operation>) => {
      const reply = TxnApply.apply(store, txn(operations), anyRevision)
      return reply instanceof Error ? reply._tag : "Done"
    }
    const assertOverQuota = (...operations: ReadonlyArray<TxnCommand.Operation>) => {
      const usedBefore = usedBytes()
      assert.throws(() => outcomeOf(...operations), QuotaExceeded)
      assert.strictEqual(usedBytes(), usedBefore)
    }

    // Almost fill the store.
    for (let key = 0; key < 19; key++)
      assert.strictEqual(outcomeOf(put(`k${key}`, { valueBytes: 1000 })), "Done")

    // A new key needs space for its whole record: a header of 38 bytes, 2 bytes for "é", and the value.
    const fittingValueBytes = quotaBytes - usedBytes() - 38 - 2
    assertOverQuota(put("é", { valueBytes: fittingValueBytes + 1 }))
    assert.strictEqual(outcomeOf(put("é", { valueBytes: fittingValueBytes - 1 })), "Done")

    // One byte is free now. An existing key needs space only for the growth of its value.
    assertOverQuota(put("k1", { valueBytes: 1002 }))
    assert.strictEqual(outcomeOf(put("k1", { valueBytes: 1001 })), "Done")
    assert.strictEqual(usedBytes(), quotaBytes)

    // A store that is over its quota still accepts puts that add no bytes in total.
    store.quotaBytes = 19_000
    assert.strictEqual(outcomeOf(put("k1", { valueBytes: 1002 }), put("k2", { valueBytes: 999 })), "Done")

    // A deletion frees no space for its own transaction. Every release must decide that in the same way, or
    // the nodes of a cluster would diverge during an upgrade.
    assertOverQuota(remove("k3"), remove("k4"), put("new", { valueBytes: 50 }))
    assert.strictEqual(outcomeOf(remove("k3"), remove("k4")), "Done")
    assert.strictEqual(outcomeOf(put("new", { valueBytes: 1000 })), "Done")
  })
})

describe("the answer", () => {
  /** How many entries each range in these results has returned, including those of nested transactions. */
  const entryCountsOf = (results: ReadonlyArray<TxnCommand.Result>): ReadonlyArray<number> =>
    results.flatMap((result) => {
      if (result._tag === "Txn") return entryCountsOf(result.results)
      return result._tag === "Range" ? [RangeRequest.entriesOf(result.records).length] : []
    })

  it("to a range read has at most 10,000 entries, and says where the rest begins", () => {
    const { view } = storeOf({ keys: 10_001 })
    const answer = view.range({ range: allKeys, limit: 20_000 })
    if (answer._tag !== "Entries") assert.fail(`the read was refused with ${answer._tag}`)
    assert.strictEqual(RangeRequest.entriesOf(answer.records).length, 10_000)
    assert.strictEqual(answer.count, 10_001)
    // The rest begins right after the last key that was returned.
    assert.deepStrictEqual(answer.next, { from: "k109999\0", to: null })
  })

  it("to a transaction has at most 10,000 entries, however many ranges it reads", () => {
    const { apply } = storeOf({ keys: 3000 })
    const { results } = apply(txn([readAll, txn([readAll]), readAll, readAll, readAll]))
      .value as TxnCommand.TxnDone
    assert.deepStrictEqual(entryCountsOf(results), [3000, 3000, 3000, 1000, 0])
  })

  it("to a transaction has at most 4 MiB of entries, however many ranges it reads", () => {
    const { apply } = storeOf({ keys: 10, valueBytes: MiB })
    const { results } = apply(txn([readAll, readAll])).value as TxnCommand.TxnDone
    // With their headers and keys, four records would take slightly more than 4 MiB.
    assert.deepStrictEqual(entryCountsOf(results), [3, 0])
    assert.deepInclude(results[1], { count: 10, next: allKeys })
  })

  it("to a range read has its first entry even if that is larger than 4 MiB", () => {
    const { view } = storeOf({ keys: 1, valueBytes: 5 * MiB })
    const answer = view.range({ range: allKeys })
    if (answer._tag !== "Entries") assert.fail(`the read was refused with ${answer._tag}`)
    assert.isNull(answer.next)
    assert.isAbove(answer.records.byteLength, 5_000_000)
  })
})

describe("a long key counts once for each 512 characters towards the limit of 20,000 keys", () => {
  /** A key of 4,096 characters, which counts as 8 keys. */
  const longKey = (at: number) => `${100_000 + at}`.padEnd(4096, "k")
  const longKeysAtLimit = 20_000 / 8
  /** This revision is after all writes of `storeWithLongKeys`. */
  const revision = 3000
  const ttlMillis = 1000
  const grantedAtMillis = 0

  /** A store with the lease 1 and `count` long keys, which are attached to `lease`. */
  const storeWithLongKeys = (count: number, { lease = null }: { lease?: bigint | null } = {}) => {
    const store = new KvStore()
    store.leases.grant(1n, ttlMillis, grantedAtMillis)
    for (let at = 0; at < count; at++) store.put(longKey(at), new Uint8Array(), at + 1, lease)
    return store
  }

  it.each<[string, TxnCommand.Txn]>([
    ["deletes", txn([removeRange("", null)])],
    ["compares", { ...txn([]), if: [{ range: allKeys, field: "version", relation: ">", to: 0 }] }],
    ["sorts", txn([{ ...readAll, sortBy: "version", limit: 1 }])]
  ])("when a transaction %s it", (_, transaction) => {
    const atLimit = storeWithLongKeys(longKeysAtLimit)
    assert.notInstanceOf(TxnApply.apply(atLimit, transaction, revision), Error)

    const overLimit = storeWithLongKeys(longKeysAtLimit + 1)
    assert.propertyVal(TxnApply.apply(overLimit, transaction, revision), "_tag", "RangeTooLarge")
    assert.strictEqual(overLimit.current.size, longKeysAtLimit + 1)
  })

  it("when it is attached to a lease, and when an expiry of leases deletes it", () => {
    const store = storeWithLongKeys(longKeysAtLimit, { lease: 1n })
    const attachOneMore = txn([put("one more", { valueBytes: 0, lease: 1n })])
    assert.propertyVal(TxnApply.apply(store, attachOneMore, revision), "_tag", "LeaseFull")

    // `ended` returns the leases for one expiry. Next to the full lease, it has no room for a second one.
    store.leases.grant(2n, ttlMillis, grantedAtMillis)
    store.put("short", new Uint8Array(), revision + 1, 2n)
    const longAfterTtl = { timestampMillis: 1e6, termStartMillis: 0, uptimeMillis: 1e6 }
    assert.lengthOf(store.leases.ended(longAfterTtl), 1)

    // Deleting a long key makes room for the second lease.
    store.delete(longKey(0), revision + 2)
    assert.lengthOf(store.leases.ended(longAfterTtl), 2)
  })
})
