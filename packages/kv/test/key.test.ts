/**
 * Tests the conversion between the bytes of a key and the string that represents them, with random inputs and
 * Node's `Buffer` as the reference.
 *
 * A key can be any bytes. Valid UTF-8 becomes ordinary text. Each other byte is _escaped_ as one of the lone
 * surrogates U+DC80 to U+DCFF, so 0xc3 becomes U+DCC3.
 */
import { makeRng } from "@effect-raft/testing/Faults"
import { assert, it } from "@effect/vitest"
import * as Key from "../src/Key.ts"
import * as KeyRange from "../src/internal/store/KeyRange.ts"
import { scaled } from "../../../tools/vitest/Scale.ts"

const rng = makeRng(1)
const rounds = scaled(10_000)

/** Bytes at the boundaries of well-formed UTF-8, and the bytes of U+FFFD and of the byte order mark. */
const edgeBytes = [
  ...[0, 0x61, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbb, 0xbd, 0xbf],
  ...[0xc1, 0xc2, 0xdf, 0xe0, 0xed, 0xef, 0xf0, 0xf4, 0xf5, 0xff]
]
/**
 * Characters that are easy to get wrong: the neighbours of the surrogates, the replacement character, the
 * byte order mark, the highest one of 16 bits, and three that take a surrogate pair. The second half of
 * U+1F480 is U+DC80, which looks like an escaped byte.
 */
const edgeCharacters = ["\ud7ff", "\ue000", "\ufffd", "\ufeff", "\uffff", "😀", "\u{1f480}", "\u{10ffff}"]

const pick = <A>(choices: ReadonlyArray<A>): A => choices[rng.below(choices.length)]!

/** The UTF-8 of one of `edgeCharacters` in a quarter of the cases, and otherwise one of `edgeBytes`. */
const randomPart = () => (rng.below(4) === 0 ? Buffer.from(pick(edgeCharacters)) : Buffer.of(pick(edgeBytes)))

/** Joins between 0 and `maxParts` random parts. */
const randomBytes = (maxParts: number) =>
  Buffer.concat(Array.from({ length: rng.below(maxParts + 1) }, randomPart))

it("any bytes convert to a valid key and back, and valid UTF-8 converts to its ordinary text", () => {
  for (let round = 0; round < rounds; round++) {
    // The last part is there because a key must not be empty.
    const original = Buffer.concat([randomBytes(5), randomPart()])
    const key = Key.fromBytes(original)
    assert.isTrue(original.equals(Key.toBytes(key)), original.toString("hex"))
    assert.isUndefined(Key.validate(key))

    // `toString` replaces invalid bytes with U+FFFD, so only valid UTF-8 survives the way there and back.
    const text = original.toString()
    const isValidUtf8 = original.equals(Buffer.from(text))
    assert.strictEqual(key === text, isValidUtf8)
  }
})

it("only the bytes that are not part of valid UTF-8 are escaped", () => {
  // The first 0xc3 begins "é". The second one lacks its continuation byte.
  assert.strictEqual(Key.fromBytes(Uint8Array.of(0xc3, 0xa9, 0xc3, 0x61)), "é\udcc3a")
})

it("keys sort and match prefixes as their bytes do", () => {
  for (let round = 0; round < rounds; round++) {
    // Without a common beginning, one would rarely be a prefix of the other.
    const common = randomBytes(2)
    const prefixBytes = Buffer.concat([common, randomBytes(2)])
    const keyBytes = Buffer.concat([common, randomBytes(3)])
    const prefix = Key.fromBytes(prefixBytes)
    const key = Key.fromBytes(keyBytes)
    assert.strictEqual(Math.sign(Key.compare(prefix, key)), Buffer.compare(prefixBytes, keyBytes))
    const hasPrefix = keyBytes.subarray(0, prefixBytes.length).equals(prefixBytes)
    assert.strictEqual(KeyRange.contains(KeyRange.from({ prefix }), key), hasPrefix)
  }
})

it("a string is a valid key exactly if converting it to bytes and back gives the same string", () => {
  // Ordinary characters, the two halves of "😀", a surrogate just below the escapes, and escaped bytes. Some
  // sequences of escapes are invalid: U+DCC3 U+DCA9 stands for the bytes of "é", which convert back to "é".
  const units = ["a", "é", "\ud83d", "\ude00", "\udc7f", "\udc80", "\udca9", "\udcc3", "\udce0", "\udcf0"]
  for (let round = 0; round < rounds; round++) {
    const text = Array.from({ length: 1 + rng.below(5) }, () => pick(units)).join("")
    const survivesRoundTrip = Key.fromBytes(Key.toBytes(text)) === text
    assert.strictEqual(Key.validate(text) === undefined, survivesRoundTrip, JSON.stringify(text))
  }
})

it("a million bytes that all need an escape convert to a string and back", () => {
  const original = Buffer.alloc(1_000_000, 0xff)
  assert.isTrue(original.equals(Key.toBytes(Key.fromBytes(original))))
})
