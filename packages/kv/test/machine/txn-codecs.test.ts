/**
 * Tests the hand-written codec of transactions with extreme fields and with malformed bytes.
 * `store-model.slow.test.ts` sends random, ordinary transactions through it.
 */
import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as Txn from "../../src/Txn.ts"
import * as TxnCodecs from "../../src/internal/machine/TxnCodecs.ts"

const { decode, encode } = TxnCodecs.txn

/**
 * A transaction that writes `value`. Its other fields are corner cases: a key that is not UTF-8, the smallest
 * and the largest lease id, a range without an end, a negative number, "keep", and a nested transaction.
 */
const txnWith = (value: Uint8Array) => ({
  if: [Txn.compareLease("é\udcff", "<", -(2n ** 63n)), Txn.compare({ from: "a" }, "version", "!=", -1)],
  then: [Txn.put("a", value, { lease: 2n ** 63n - 1n }), Txn.put("b", "keep", { lease: "keep" })],
  else: [Txn.txn({ then: [Txn.delete({ prefix: "a" }, { previous: true })] })]
})

// With 65,500 bytes, the message only just outgrows the encoder's initial buffer of 64 KiB. 1.5 MiB is the
// size of etcd's largest request.
it.each([0, 65_500, 1536 * 1024])(
  "a transaction with a value of %i bytes survives the codec",
  (valueBytes) => {
    const encoded = encode(txnWith(new Uint8Array(valueBytes).fill(7)))
    assert.strictEqual(Buffer.compare(encode(decode(encoded)), encoded), 0)

    // Compare the value separately, because a deep comparison of so many bytes is slow.
    const { then, ...ifAndElse } = decode(encoded)
    assert.deepInclude<object>(txnWith(new Uint8Array()), ifAndElse)
    const [firstPut] = then
    assert.isTrue(firstPut?._tag === "Put" && Buffer.alloc(valueBytes, 7).equals(firstPut.value!))
  }
)

it("a transaction that is cut off at any byte, or has a trailing byte, is refused", () => {
  const bytes = encode(txnWith(Uint8Array.of(1)))
  for (let end = 0; end < bytes.byteLength; end++)
    assert.throws(() => decode(bytes.subarray(0, end)), Schema.SchemaError)
  assert.throws(() => decode(Uint8Array.of(...bytes, 0)), /has trailing data/)
})

it("a transaction with 100,000 levels is refused before it overflows the stack", () => {
  // A list begins with its length as a little-endian uint32, and an operation with one byte for its kind.
  const noComparisons = [0, 0, 0, 0]
  const oneOperation = [1, 0, 0, 0]
  const txnKind = 3
  const level = Uint8Array.of(...noComparisons, ...oneOperation, txnKind)
  // `Buffer.alloc` repeats `level` until the buffer is full.
  assert.throws(() => decode(Buffer.alloc(100_000 * level.byteLength, level)), /nested too deeply/)
})
