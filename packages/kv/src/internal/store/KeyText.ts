/**
 * Keys and bounds are any bytes, and strings in the API. Valid UTF-8 is the ordinary text. Any other byte is *escaped* as
 * one of the lone surrogates U+DC80 to U+DCFF, which no text contains (Python's `surrogateescape`, PEP 383).
 */

const encoder = new TextEncoder()
// Not fatal, because throwing is slow.
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

const lastAscii = 0x7f
const escapeOffset = 0xdc00

const isEscape = (code: number): boolean => code >= escapeOffset + 0x80 && code <= escapeOffset + 0xff

/** The string of any bytes. */
export const fromBytes = (bytes: Uint8Array): string => {
  const decoded = decoder.decode(bytes)
  if (!decoded.includes("\ufffd")) return decoded
  const units: Array<number> = []
  for (let at = 0, size = bytes.length; at < size;) {
    if (bytes[at]! <= lastAscii) {
      units.push(bytes[at++]!)
      continue
    }
    const length = sequenceLength(bytes, at)
    const end = at + Math.max(1, length)
    let code = length === 0 ? escapeOffset + bytes[at]! : bytes[at]! & (0xff >> length)
    while (++at < end) code = (code << 6) | (bytes[at]! & 0x3f)
    if (code <= 0xffff) units.push(code)
    else units.push(0xd800 + ((code - 0x10000) >> 10), 0xdc00 + (code & 0x3ff))
  }
  return stringOf(units)
}

/** A call takes a limited number of arguments. */
const maxArguments = 8192

/** Joining a string character by character takes ten times as long, which a deletion of many keys cannot afford. */
const stringOf = (units: Array<number> | Uint8Array): string =>
  units.length <= maxArguments
    ? String.fromCharCode.apply(null, units as Array<number>)
    : stringOf(units.slice(0, units.length >> 1)) + stringOf(units.slice(units.length >> 1))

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
/** Has `last.bytes`. Allocating a buffer takes longer than converting a key. */
const scratch = new Uint8Array(3 * maxArguments)

/** The bytes of a string. */
export const toBytes = (text: string): Uint8Array =>
  text.isWellFormed() ? encoder.encode(text) : unescaped(text).bytes.slice()

/** As `toBytes`, but the result must not be changed, and is valid only until the next call of this module. */
export const viewBytes = (text: string): Uint8Array =>
  text.isWellFormed() ? encoder.encode(text) : unescaped(text).bytes

const unescaped = (text: string): typeof last => {
  if (text === last.text) return last
  const bytes = 3 * text.length <= scratch.length ? scratch : new Uint8Array(3 * text.length)
  const escapes: Array<number> = []
  let length = 0
  let isCanonical = true
  for (let at = 0; at < text.length; at++) {
    let code = text.codePointAt(at)!
    // Only an escape before a continuation byte can begin a sequence.
    if (isEscape(code) && (text.charCodeAt(at + 1) & 0xffc0) === escapeOffset + 0x80) escapes.push(length)
    if (code <= lastAscii || isEscape(code)) {
      bytes[length++] = code & 0xff
      continue
    }
    if (code > 0xffff) at += 1
    else if (code >= 0xd800 && code <= 0xdfff) [code, isCanonical] = [0xfffd, false]
    const following = code < 0x800 ? 1 : code <= 0xffff ? 2 : 3
    bytes[length++] = ((0xff80 >> following) & 0xff) | (code >> (6 * following))
    for (let i = following - 1; i >= 0; i--) bytes[length++] = 0x80 | ((code >> (6 * i)) & 0x3f)
  }
  const written = bytes.subarray(0, length)
  // Escapes that form a valid sequence would be read as its character.
  isCanonical &&= escapes.every((at) => sequenceLength(written, at) === 0)
  return (last = { text, bytes: written, isCanonical })
}

/** Why `fromBytes` never returns this string; `undefined` if it does. Otherwise two strings could name one key. */
export const problemWith = (text: string): string | undefined =>
  text.isWellFormed() || unescaped(text).isCanonical
    ? undefined
    : "it has half of a surrogate pair: expected well-formed Unicode, or the result of Key.fromBytes"

const nonAscii = /[^\0-\x7f]/

/** One character for each byte, so that `<` and `startsWith` compare bytes. ASCII stays as it is. */
export const toLatin1 = (text: string): string => (nonAscii.test(text) ? stringOf(viewBytes(text)) : text)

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
