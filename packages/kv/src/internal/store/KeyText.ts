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
  let text = ""
  for (let at = 0; at < bytes.byteLength;) {
    const length = sequenceLength(bytes, at)
    if (length > 1) text += decoder.decode(bytes.subarray(at, at + length))
    else text += String.fromCharCode(bytes[at]! + (length === 0 ? escapeOffset : 0))
    at += Math.max(1, length)
  }
  return text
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

/** The bytes of a string. */
export const toBytes = (text: string): Uint8Array => {
  if (text.isWellFormed()) return encoder.encode(text)
  const bytes = new Uint8Array(3 * text.length + 4)
  let length = 0
  for (const character of text) {
    const code = character.codePointAt(0)!
    if (code <= lastAscii || isEscape(code)) bytes[length++] = code & 0xff
    else length += encoder.encodeInto(character, bytes.subarray(length)).written
  }
  return bytes.slice(0, length)
}

/** Why `fromBytes` never returns this string; `undefined` if it does. Otherwise two strings could name one key. */
export const problemWith = (text: string): string | undefined =>
  text.isWellFormed() || fromBytes(toBytes(text)) === text
    ? undefined
    : "it has half of a surrogate pair: expected well-formed Unicode, or the result of Key.fromBytes"

const nonAscii = /[^\0-\x7f]/

/** One character for each byte, so that `<` and `startsWith` compare bytes. ASCII stays as it is. */
export const toLatin1 = (text: string): string =>
  nonAscii.test(text) ? Array.from(toBytes(text), (byte) => String.fromCharCode(byte)).join("") : text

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
