/** Keys as any bytes, compared with `Buffer`. */
import { makeRng } from "@effect-raft/testing/Faults"
import { assert, it } from "@effect/vitest"
import * as Key from "../src/Key.ts"
import * as KeyRange from "../src/internal/store/KeyRange.ts"
import { scaled } from "../../../tools/vitest/Scale.ts"

const rng = makeRng(1)
// The borders of well-formed UTF-8, and the bytes of U+FFFD and of the byte order mark.
const bytes = [
  ...[0, 0x61, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbb, 0xbd, 0xbf],
  ...[0xc1, 0xc2, 0xdf, 0xe0, 0xed, 0xef, 0xf0, 0xf4, 0xf5, 0xff]
]
const texts = ["\ud7ff", "\ue000", "\ufffd", "\ufeff", "\uffff", "😀", "\u{1f480}", "\u{10ffff}"]
const part = () =>
  rng.below(4) === 0
    ? Buffer.from(texts[rng.below(texts.length)]!)
    : Buffer.of(bytes[rng.below(bytes.length)]!)
const random = (maxParts: number) => Buffer.concat(Array.from({ length: rng.below(maxParts + 1) }, part))

it("any bytes have a string that returns them, and UTF-8 has its text", () => {
  for (let round = 0; round < scaled(10_000); round++) {
    const original = Buffer.concat([random(5), part()])
    const key = Key.fromBytes(original)
    assert.isTrue(original.equals(Key.toBytes(key)), original.toString("hex"))
    assert.isUndefined(Key.validate(key))
    const text = original.toString()
    assert.strictEqual(key === text, original.equals(Buffer.from(text)))
  }
  assert.strictEqual(Key.fromBytes(Uint8Array.of(0xc3, 0xa9, 0xc3, 0x61)), "é\udcc3a")
})

it("order and prefixes are those of the bytes", () => {
  for (let round = 0; round < scaled(10_000); round++) {
    const common = random(2)
    const [one, other] = [Buffer.concat([common, random(2)]), Buffer.concat([common, random(3)])]
    const [prefix, key] = [Key.fromBytes(one), Key.fromBytes(other)]
    assert.strictEqual(Math.sign(Key.compare(prefix, key)), Buffer.compare(one, other))
    const hasPrefix = other.subarray(0, one.length).equals(one)
    assert.strictEqual(KeyRange.contains(KeyRange.from({ prefix }), key), hasPrefix)
  }
})

it("a string is a key only if its bytes return it", () => {
  const units = ["a", "é", "\ud83d", "\ude00", "\udc7f", "\udc80", "\udca9", "\udcc3", "\udce0", "\udcf0"]
  for (let round = 0; round < scaled(10_000); round++) {
    const text = Array.from({ length: 1 + rng.below(5) }, () => units[rng.below(units.length)]).join("")
    const isKey = Key.fromBytes(Key.toBytes(text)) === text
    assert.strictEqual(Key.validate(text) === undefined, isKey, JSON.stringify(text))
  }
})

it("a bound of a million bytes is converted", () => {
  const original = Buffer.alloc(1_000_000, 0xff)
  assert.isTrue(original.equals(Key.toBytes(Key.fromBytes(original))))
})
