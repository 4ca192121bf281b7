/**
 * Keys and bounds are any bytes, and strings in the API. Valid UTF-8 is the ordinary text. Any other byte is
 * _escaped_ as one of the lone surrogates U+DC80 to U+DCFF, which no text contains (Python's
 * `surrogateescape`, PEP 383).
 */

import { Buffer, isUtf8 } from "node:buffer"

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

const lastAscii = 0x7f
const escapeOffset = 0xdc00

const isEscape = (code: number): boolean => code >>> 7 === (escapeOffset + 0x80) >>> 7

/**
 * Keys and bounds of up to this many characters are converted in reused buffers, because allocating one takes
 * longer.
 */
const maxReusedLength = 8192
const reusedUnits = new Uint16Array(maxReusedLength)
const reusedBytes = new Uint8Array(3 * maxReusedLength)

/** The string of any bytes. */
export const fromBytes = (bytes: Uint8Array): string => {
  if (isUtf8(bytes)) return decoder.decode(bytes)
  const size = bytes.length
  const units = size <= maxReusedLength ? reusedUnits : new Uint16Array(size)
  let count = 0
  for (let at = 0; at < size;) {
    if (bytes[at]! <= lastAscii) {
      units[count++] = bytes[at++]!
      continue
    }
    const length = sequenceLength(bytes, at)
    const end = at + Math.max(1, length)
    let code = length === 0 ? escapeOffset + bytes[at]! : bytes[at]! & (0xff >> length)
    while (++at < end) code = (code << 6) | (bytes[at]! & 0x3f)
    if (code > 0xffff) units[count++] = 0xd800 + ((code - 0x10000) >> 10)
    units[count++] = code > 0xffff ? 0xdc00 + (code & 0x3ff) : code
  }
  // Unlike a `TextDecoder`, a Buffer keeps lone surrogates.
  return Buffer.from(units.buffer, 0, 2 * count).toString("utf16le")
}

/** The length of the UTF-8 sequence at `at`; 0 if it is ill-formed (Unicode, table 3-7). */
const sequenceLength = (bytes: Uint8Array, at: number): number => {
  const first = bytes[at]!
  if (first <= lastAscii) return 1
  if (first < 0xc2 || first > 0xf4) return 0
  const length = first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4
  if (at + length > bytes.byteLength) return 0
  const min = first === 0xe0 ? 0xa0 : first === 0xf0 ? 0x90 : 0x80
  const max = first === 0xed ? 0x9f : first === 0xf4 ? 0x8f : 0xbf
  if (bytes[at + 1]! < min || bytes[at + 1]! > max) return 0
  for (let i = 2; i < length; i++) if (bytes[at + i]! >> 6 !== 0b10) return 0
  return length
}

/** The last string with escapes that was converted. One write looks up its key several times. */
let last = { text: "", bytes: new Uint8Array(0), isCanonical: true }

/** The bytes of a string. */
export const toBytes = (text: string): Uint8Array =>
  text.isWellFormed() ? encoder.encode(text) : unescaped(text).bytes.slice()

/** As `toBytes`, but the result must not be changed, and is valid only until the next call of this module. */
export const viewBytes = (text: string): Uint8Array =>
  text.isWellFormed() ? encoder.encode(text) : unescaped(text).bytes

const unescaped = (text: string): typeof last => {
  if (text === last.text) return last
  const bytes = text.length <= maxReusedLength ? reusedBytes : new Uint8Array(3 * text.length)
  // A typed array is read several times as fast as a string.
  const units = text.length <= maxReusedLength ? reusedUnits : new Uint16Array(text.length)
  const count = Buffer.from(units.buffer).write(text, "utf16le") / 2
  /** The escapes before a continuation byte. No other one can begin a sequence. */
  const escapes: Array<number> = []
  let length = 0
  let isCanonical = true
  for (let at = 0; at < count; at++) {
    const unit = units[at]!
    if (unit <= lastAscii || isEscape(unit)) {
      if (unit > lastAscii && (units[at + 1]! & 0xffc0) === escapeOffset + 0x80) escapes.push(length)
      bytes[length++] = unit & 0xff
      continue
    }
    let code = text.codePointAt(at)!
    if (code > 0xffff) at += 1
    else if (code >= 0xd800 && code <= 0xdfff) {
      code = 0xfffd
      isCanonical = false
    }
    const following = code < 0x800 ? 1 : code <= 0xffff ? 2 : 3
    bytes[length++] = ((0xff80 >> following) & 0xff) | (code >> (6 * following))
    for (let i = following - 1; i >= 0; i--) bytes[length++] = 0x80 | ((code >> (6 * i)) & 0x3f)
  }
  const written = bytes.subarray(0, length)
  // Escapes that form a valid sequence would be read as its character.
  isCanonical &&= escapes.every((at) => sequenceLength(written, at) === 0)
  return (last = { text, bytes: written, isCanonical })
}

/**
 * Why `fromBytes` never returns this string; `undefined` if it does. Otherwise two strings could name one
 * key.
 */
export const validate = (text: string): string | undefined =>
  text.isWellFormed() || unescaped(text).isCanonical
    ? undefined
    : "it has half of a surrogate pair: expected well-formed Unicode, or the result of Key.fromBytes"

const nonAscii = /[^\0-\x7f]/

/** One character for each byte, so that `<` and `startsWith` compare bytes. ASCII stays as it is. */
export const toLatin1 = (text: string): string => {
  if (!nonAscii.test(text)) return text
  const { buffer, byteLength, byteOffset } = viewBytes(text)
  return Buffer.from(buffer, byteOffset, byteLength).toString("latin1")
}

/** Compares the bytes of two strings: negative if `one` is first, 0 if they are equal. */
export const compare = (one: string, other: string): number => {
  const common = Math.min(one.length, other.length)
  let at = 0
  while (at < common && one.charCodeAt(at) === other.charCodeAt(at)) at += 1
  if (at === common) return one.length - other.length
  const ours = one.codePointAt(at)!
  const theirs = other.codePointAt(at)!
  // UTF-8 keeps the order of code points.
  if (!isEscape(ours) && !isEscape(theirs)) return ours - theirs
  return toLatin1(one) < toLatin1(other) ? -1 : 1
}
