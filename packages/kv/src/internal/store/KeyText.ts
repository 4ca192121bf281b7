/**
 * Converts between the bytes of a key and the string that represents it, and compares such strings by their
 * bytes. The bounds of ranges are represented in the same way.
 *
 * As in etcd, a key can be any bytes, but our API takes strings. Valid UTF-8 becomes ordinary text. Every
 * other byte, which is always between 0x80 and 0xff, becomes an _escape_: one of the lone surrogates U+DC80
 * to U+DCFF, which well-formed text never contains. This is Python's `surrogateescape` (PEP 383).
 *
 * A string is _canonical_ if `fromBytes` can return it. `validate` rejects all other strings, so that each
 * key has exactly one string.
 */

import { Buffer, isUtf8 } from "node:buffer"

const encoder = new TextEncoder()
// With `ignoreBOM`, a leading byte order mark stays part of the key instead of being removed.
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

const lastAscii = 0x7f
/** The last code point that takes two bytes in UTF-8. */
const lastTwoByteCodePoint = 0x7ff
/** The last code point that takes one UTF-16 code unit, and three bytes in UTF-8. */
const lastSingleUnitCodePoint = 0xffff
const firstHighSurrogate = 0xd800
const firstLowSurrogate = 0xdc00
const lastSurrogate = 0xdfff
const replacementCharacter = 0xfffd

/** What `sequenceLength` returns for bytes that are not valid UTF-8. */
const illFormed = 0

/** The escape of a byte is this number plus the byte. */
const escapeOffset = 0xdc00

const firstEscape = escapeOffset + 0x80
const lastEscape = escapeOffset + 0xff
/** UTF-8's continuation bytes are 0x80 to 0xbf, so their escapes run from `firstEscape` to this one. */
const lastContinuationEscape = escapeOffset + 0xbf

const isEscape = (code: number): boolean => code >= firstEscape && code <= lastEscape

/**
 * Keys and bounds of up to this length are converted in reused buffers, because allocating a buffer takes
 * longer than the conversion. One UTF-16 code unit needs at most 3 bytes.
 */
const maxReusedLength = 8192
const reusedUnits = new Uint16Array(maxReusedLength)
const reusedBytes = new Uint8Array(3 * maxReusedLength)

/** Returns the string that represents these bytes, with an escape for each byte that is not valid UTF-8. */
export const fromBytes = (bytes: Uint8Array): string => {
  if (isUtf8(bytes)) return decoder.decode(bytes)
  const size = bytes.length
  const units = size <= maxReusedLength ? reusedUnits : new Uint16Array(size)
  let unitCount = 0
  let at = 0
  while (at < size) {
    const first = bytes[at]!
    const length = first <= lastAscii ? 1 : sequenceLength(bytes, at)
    if (length === 1 || length === illFormed) {
      units[unitCount] = length === illFormed ? escapeOffset + first : first
      unitCount += 1
      at += 1
      continue
    }
    // The first byte contributes the bits after its length marker, and each continuation byte its low 6 bits.
    let codePoint = first & (0xff >> length)
    for (let i = 1; i < length; i++) codePoint = (codePoint << 6) | (bytes[at + i]! & 0x3f)
    at += length
    if (codePoint <= lastSingleUnitCodePoint) {
      units[unitCount] = codePoint
      unitCount += 1
    } else {
      // UTF-16 needs a surrogate pair for this code point.
      units[unitCount] = firstHighSurrogate + ((codePoint - 0x10000) >> 10)
      units[unitCount + 1] = firstLowSurrogate + (codePoint & 0x3ff)
      unitCount += 2
    }
  }
  // Unlike a `TextDecoder`, a Buffer keeps lone surrogates.
  return Buffer.from(units.buffer, 0, 2 * unitCount).toString("utf16le")
}

/**
 * Returns the length of the UTF-8 sequence that begins at `at`, or `illFormed`. The limits are those of table
 * 3-7 in the Unicode standard.
 */
const sequenceLength = (bytes: Uint8Array, at: number): number => {
  const first = bytes[at]!
  if (first <= lastAscii) return 1
  if (first < 0xc2 || first > 0xf4) return illFormed
  let length = 4
  if (first < 0xe0) length = 2
  else if (first < 0xf0) length = 3
  if (at + length > bytes.byteLength) return illFormed
  const second = bytes[at + 1]!
  const isOverlong = (first === 0xe0 && second < 0xa0) || (first === 0xf0 && second < 0x90)
  const isSurrogate = first === 0xed && second > 0x9f
  const isBeyondUnicode = first === 0xf4 && second > 0x8f
  if (isOverlong || isSurrogate || isBeyondUnicode) return illFormed
  // All bytes after the first must be continuation bytes, which begin with the bits 10.
  for (let i = 1; i < length; i++) if (bytes[at + i]! >> 6 !== 0b10) return illFormed
  return length
}

/** Returns the bytes that a string represents, in a new array. */
export const toBytes = (text: string): Uint8Array =>
  text.isWellFormed() ? encoder.encode(text) : encodeWithEscapes(text).bytes.slice()

/**
 * Like `toBytes`, but may return a view of a reused buffer. The result must not be changed, and is valid only
 * until the next call of a function in this module.
 */
export const viewBytes = (text: string): Uint8Array =>
  text.isWellFormed() ? encoder.encode(text) : encodeWithEscapes(text).bytes

interface Encoded {
  readonly text: string
  readonly bytes: Uint8Array
  readonly isCanonical: boolean
}

/**
 * The latest result of `encodeWithEscapes`. It is cached because one write looks up its key several times.
 */
let lastEncoded: Encoded = { text: "", bytes: new Uint8Array(0), isCanonical: true }

/**
 * Encodes a string that has lone surrogates, which `TextEncoder` would replace. Escapes become their bytes,
 * and the rest becomes UTF-8. The string is not canonical in two cases:
 *
 * - It has a lone surrogate that is not an escape. That one is encoded as the replacement character U+FFFD.
 * - It has consecutive escapes whose bytes are valid UTF-8. For example, `fromBytes` reads 0xc3 0xa9 as "é",
 *   and never as two escapes.
 */
const encodeWithEscapes = (text: string): Encoded => {
  if (text === lastEncoded.text) return lastEncoded
  const bytes = text.length <= maxReusedLength ? reusedBytes : new Uint8Array(3 * text.length)
  // Copy the code units first, because a typed array is read several times as fast as a string.
  const units = text.length <= maxReusedLength ? reusedUnits : new Uint16Array(text.length)
  const unitCount = Buffer.from(units.buffer).write(text, "utf16le") / 2
  /**
   * The offsets in `bytes` at which escapes might form valid UTF-8. Only an escape that is followed by an
   * escaped continuation byte can begin such a sequence.
   */
  const suspectOffsets: Array<number> = []
  let byteCount = 0
  let hasOtherLoneSurrogate = false
  for (let at = 0; at < unitCount; at++) {
    const unit = units[at]!
    if (unit <= lastAscii) {
      bytes[byteCount] = unit
      byteCount += 1
      continue
    }
    if (isEscape(unit)) {
      const isFollowedByContinuation =
        at + 1 < unitCount && units[at + 1]! >= firstEscape && units[at + 1]! <= lastContinuationEscape
      if (isFollowedByContinuation) suspectOffsets.push(byteCount)
      bytes[byteCount] = unit - escapeOffset
      byteCount += 1
      continue
    }
    let codePoint = text.codePointAt(at)!
    if (codePoint > lastSingleUnitCodePoint) {
      // Skip the second half of the surrogate pair.
      at += 1
    } else if (codePoint >= firstHighSurrogate && codePoint <= lastSurrogate) {
      codePoint = replacementCharacter
      hasOtherLoneSurrogate = true
    }
    // In UTF-8, the first byte has a length marker (the bits 110, 1110 or 11110) and the highest bits of the
    // code point. Each continuation byte has the bits 10 and the next 6 bits of the code point.
    let continuationBytes = 3
    if (codePoint <= lastTwoByteCodePoint) continuationBytes = 1
    else if (codePoint <= lastSingleUnitCodePoint) continuationBytes = 2
    const lengthMarker = (0xff80 >> continuationBytes) & 0xff
    bytes[byteCount] = lengthMarker | (codePoint >> (6 * continuationBytes))
    for (let i = 1; i <= continuationBytes; i++)
      bytes[byteCount + i] = 0x80 | ((codePoint >> (6 * (continuationBytes - i))) & 0x3f)
    byteCount += 1 + continuationBytes
  }
  const written = bytes.subarray(0, byteCount)
  const isCanonical =
    !hasOtherLoneSurrogate && suspectOffsets.every((offset) => sequenceLength(written, offset) === illFormed)
  lastEncoded = { text, bytes: written, isCanonical }
  return lastEncoded
}

/** Returns the reason why a string is not canonical, or `undefined` if it is. */
export const validate = (text: string): string | undefined =>
  text.isWellFormed() || encodeWithEscapes(text).isCanonical
    ? undefined
    : "it has half of a surrogate pair: expected well-formed Unicode, or the result of Key.fromBytes"

const nonAscii = /[^\0-\x7f]/

/**
 * Returns a string with one character for each byte of the key, so that `<` and `startsWith` on such strings
 * compare bytes. An ASCII string stays as it is.
 */
export const toLatin1 = (text: string): string => {
  if (!nonAscii.test(text)) return text
  const { buffer, byteLength, byteOffset } = viewBytes(text)
  return Buffer.from(buffer, byteOffset, byteLength).toString("latin1")
}

/**
 * Compares two canonical strings by the bytes that they represent. The result is negative if `one` sorts
 * first, and 0 if they are equal. JavaScript's `<` would not do, because it compares UTF-16 code units, whose
 * order differs for surrogate pairs and escapes.
 */
export const compare = (one: string, other: string): number => {
  const common = Math.min(one.length, other.length)
  let at = 0
  while (at < common && one.charCodeAt(at) === other.charCodeAt(at)) at += 1
  if (at === common) return one.length - other.length
  const ours = one.codePointAt(at)!
  const theirs = other.codePointAt(at)!
  // UTF-8 keeps the order of code points, so the strings need to be encoded only if they differ at an escape.
  if (!isEscape(ours) && !isEscape(theirs)) return ours - theirs
  return toLatin1(one) < toLatin1(other) ? -1 : 1
}

/**
 * The length of the longest common prefix of two results of `toLatin1`. Their first `knownLength` characters
 * are not compared.
 */
export const commonLength = (one: string, other: string, knownLength = 0): number => {
  let length = knownLength
  while (length < one.length && one.charCodeAt(length) === other.charCodeAt(length)) length += 1
  return length
}
