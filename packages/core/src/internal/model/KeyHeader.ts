/**
 * The bytes between the `CallerHeader`, if there is one, and a command that has an idempotency key. Little-endian:
 *
 * | bytes | what |
 * | --- | --- |
 * | 4 | a marker, in the place of the hash that names a method |
 * | 1 | the length of the key |
 * | 8 | the digest of the call (float64) |
 * | … | the key in ASCII |
 */
import * as Bytes from "effect/Bytes"
import * as Hex from "effect/encoding/Hex"
import * as Redacted from "effect/Redacted"
import type { Caller } from "../../Caller.ts"
import * as CallerHeader from "./CallerHeader.ts"
import * as StateDigest from "./StateDigest.ts"

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

const markerBytes = encoder.encode("#ik#")
export const marker = new DataView(markerBytes.buffer).getUint32(0, true)

/** Lets the path of every call rule out a header without calling a function. */
export const firstByte = markerBytes[0]!

/** By the first byte of a command: whether {@link find} may find a key in it. */
export const mayHaveKey: ReadonlyArray<boolean> = Array.from(
  { length: 256 },
  (_, byte) => byte === firstByte || byte === CallerHeader.firstByte
)

const digestStart = 5
const keyStart = 13

export const keyPattern = /^[ -~]{1,255}$/
export const expectedKey = "an idempotency key of 1 to 255 printable ASCII characters"
const randomUuid = /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/i

export interface KeyedCall {
  /** The caller's kind and id. Each owner has its own keys and its own quota. */
  readonly owner: string
  readonly isAnonymous: boolean
  readonly key: string
  readonly digest: number
}

/**
 * The digest of a call. `input` has no constructor defaults yet, because a default such as a new id differs for each retry. It
 * need not be cryptographic: with a collision, a caller only gets an earlier reply of its own.
 *
 * `Redacted` values are left out. The digest is in the log and in backups, and would let their readers try millions of passwords.
 */
export const digestCall = (machine: string, method: string, input: object = {}): number =>
  StateDigest.ofBytes(encoder.encode(JSON.stringify([machine, method, toCanonical(input)])))

/** JSON that tells values apart, but does not depend on the order of fields, or on fields that are `undefined`. */
const toCanonical = (value: unknown): unknown => {
  if (typeof value !== "object" || value === null) return `${typeof value} ${String(value)}`
  if (value instanceof Uint8Array) return `bytes ${Hex.encode(value)}`
  if (value instanceof RegExp) return `pattern ${String(value)}`
  if (Redacted.isRedacted(value)) return "redacted"
  if (Array.isArray(value) || value instanceof Map || value instanceof Set)
    return Array.from(value as Iterable<unknown>, toCanonical)
  const { toJSON } = value as { readonly toJSON?: () => unknown }
  const json = typeof toJSON === "function" ? toJSON.call(value) : value
  if (json !== value) return toCanonical(json)
  const fields = Object.entries(value).filter(([, field]) => field !== undefined)
  fields.sort(([a], [b]) => (a < b ? -1 : 1))
  return Object.fromEntries(fields.map(([name, field]) => [name, toCanonical(field)]))
}

/** A copy of `command` after a header. The key must match {@link keyPattern}. */
export const prepend = (key: string, digest: number, command: Uint8Array): Uint8Array => {
  const head = new Uint8Array(keyStart)
  head.set([...markerBytes, key.length])
  new DataView(head.buffer).setFloat64(digestStart, digest, true)
  return Bytes.concat([head, encoder.encode(key), command])
}

/** The length that the header at `offset` declares, which may exceed `bytes`; 0 if there is no header. */
export const lengthAt = (bytes: Uint8Array, offset: number): number => {
  for (let at = 0; at < markerBytes.byteLength; at++) if (bytes[offset + at] !== markerBytes[at]) return 0
  return keyStart + (bytes[offset + 4] ?? 0)
}

/** The key of a command that can be decoded. `sender` is its caller, if the command does not name that yet. */
export const find = (command: Uint8Array, sender?: Caller): KeyedCall | undefined => {
  const start = CallerHeader.lengthAt(command, 0) ?? 0
  const length = command[start] === firstByte ? lengthAt(command, start) : 0
  if (length === 0) return undefined
  const caller = sender ?? CallerHeader.split(command)?.caller
  const id = caller?.id ?? null
  return {
    // A client keeps its keys when it becomes an operator, or stops being one.
    owner: JSON.stringify([caller?.kind === "web" ? "web" : "client", id]),
    isAnonymous: id === null,
    key: decoder.decode(command.subarray(start + keyStart, start + length)),
    digest: new DataView(command.buffer, command.byteOffset).getFloat64(start + digestStart, true)
  }
}

/** Why a key is invalid, or `undefined`. Anonymous callers share their keys, so only one that cannot be guessed is private. */
export const validate = ({ digest, isAnonymous, key }: KeyedCall): string | undefined => {
  if (!keyPattern.test(key) || !Number.isSafeInteger(digest) || digest < 0)
    return `expected ${expectedKey}, and a digest`
  return isAnonymous && !randomUuid.test(key)
    ? "the idempotency key of an anonymous caller must be a random UUID (version 4). Use crypto.randomUUID()"
    : undefined
}
