/**
 * The codecs of transactions, for bytes that no encoder wrote. `store-model.slow.test.ts` sends random
 * transactions through them.
 */
import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as Txn from "../../src/Txn.ts"
import * as TxnCodecs from "../../src/internal/machine/TxnCodecs.ts"

const { decode, encode } = TxnCodecs.txn

const txnWith = (value: Uint8Array) => ({
  if: [Txn.compareLease("é\udcff", "<", -(2n ** 63n)), Txn.compare({ from: "a" }, "version", "!=", -1)],
  then: [Txn.put("a", value, { lease: 2n ** 63n - 1n }), Txn.put("b", "keep", { lease: "keep" })],
  else: [Txn.txn({ then: [Txn.delete({ prefix: "a" }, { previous: true })] })]
})

it.each([0, 65_500, 1536 * 1024])("a transaction with a value of %i bytes is decoded as it was", (bytes) => {
  const encoded = encode(txnWith(new Uint8Array(bytes).fill(7)))
  assert.strictEqual(Buffer.compare(encode(decode(encoded)), encoded), 0)
  const { then, ...rest } = decode(encoded)
  assert.deepInclude<object>(txnWith(new Uint8Array()), rest)
  assert.isTrue(then[0]?._tag === "Put" && Buffer.alloc(bytes, 7).equals(then[0].value!))
})

it("a transaction that is cut off, too long or nested too deeply is refused", () => {
  const bytes = encode(txnWith(Uint8Array.of(1)))
  for (let end = 0; end < bytes.byteLength; end++)
    assert.throws(() => decode(bytes.subarray(0, end)), Schema.SchemaError)
  assert.throws(() => decode(Uint8Array.of(...bytes, 0)), /has trailing data/)
  // No comparisons, and one operation, which is a transaction.
  const level = Uint8Array.of(0, 0, 0, 0, 1, 0, 0, 0, 3)
  assert.throws(() => decode(Buffer.alloc(100_000 * level.byteLength, level)), /nested too deeply/)
})
