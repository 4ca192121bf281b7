/**
 * The envelope of a call: up to three headers, and then the body. Only this module knows the bytes of the
 * headers.
 *
 * ```text
 * [session] [caller] [key] body
 * ```
 *
 * Each header is added by the layer that knows it, from right to left, so the `body` that is given to
 * {@link encode} may already begin with the later headers. All numbers are little-endian.
 *
 * **Session**, in every entry of the kind `Session` and nowhere else. Only a command has a body.
 *
 * | first byte   | float64 numbers after it                                                              |
 * | ------------ | ------------------------------------------------------------------------------------- |
 * | 0 open       | timeout in ms, largest number of replies, of their bytes, and of the group's sessions |
 * | 1 command    | index and term of the session, sequence, acknowledged below, token                    |
 * | 2 keep alive | index and term of the session, acknowledged below                                     |
 * | 3 close      | index and term of the session                                                         |
 *
 * For a remote client with an id or a certificate's role, or of a machine with `needsCaller`, the node adds
 * 128 to the first byte and inserts that client as the caller. The client then owns the session.
 *
 * **Caller**, also before a query or a request for a stream:
 *
 * | bytes | what                                                                                        |
 * | ----- | ------------------------------------------------------------------------------------------- |
 * | 4     | `~as~`, in the place of the hash that names a method                                        |
 * | 2     | the id's length; 0 if anonymous. The top bit marks a web user, and the next `mayUseReserve` |
 * | …     | the id in UTF-8                                                                             |
 *
 * A client forwards a web user by sending that user's header. The node puts the client's own before it, and
 * the pair counts as one header. Any other second header is part of the body, where it names no method, so a
 * client cannot pass for another one.
 *
 * **Idempotency key:**
 *
 * | bytes | what                             |
 * | ----- | -------------------------------- |
 * | 4     | `#ik#`                           |
 * | 1     | the length of the key            |
 * | 8     | the digest of the call (float64) |
 * | …     | the key in ASCII                 |
 */
import { withoutStack } from "../../util/ErrorText.ts"
import { maxIdBytes } from "../../../Caller.ts"
import { ByteSlab } from "../../util/ByteSlab.ts"
import type { IdempotencyKey } from "./IdempotencyKey.ts"
import type { NewEntry } from "../../raft/model/LogEntry.ts"
import type { LogIndex } from "../../raft/model/LogIndex.ts"
import type { Sender } from "./Sender.ts"
import type { SessionCommand, SessionHeader } from "./SessionHeader.ts"
import type { Term } from "../../raft/model/Term.ts"
import { Kind } from "./EntryKinds.ts"

export interface Envelope<Session extends SessionHeader = SessionCommand> {
  readonly session?: Session | undefined
  readonly caller?: Sender | undefined
  readonly key?: IdempotencyKey | undefined
  /** The encoded method and its payload, or an `EvaluatedCommand`. */
  readonly body: Uint8Array
}

const sessionTags = ["Open", "Command", "KeepAlive", "Close"] as const
const sessionHeaderBytes = { Open: 1 + 4 * 8, Command: 1 + 5 * 8, KeepAlive: 1 + 3 * 8, Close: 1 + 2 * 8 }
const ownedFlag = 0x80

const callerMarker = 0x7e73617e
const idStart = 6
const webFlag = 0x8000
const reserveFlag = 0x4000

const keyMarker = 0x236b6923
const digestStart = 5
const keyStart = 13

/** No method may have one of these hashes. */
export const markers: ReadonlyArray<number> = [callerMarker, keyMarker]

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })
const noBytes = new Uint8Array()
const idTooLong = `a caller's id may have at most ${maxIdBytes} bytes`

export const viewOf = (bytes: Uint8Array): DataView =>
  new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)

// --- encoding -----------------------------------------------------------------------------------------

/** Envelopes are short-lived: the log and a connection keep copies. */
const slab = new ByteSlab()

/** Throws if the id of the caller is too long. A session gets its `owner` only from {@link addOwner}. */
export const encode = ({ body, caller, key, session }: Envelope<SessionHeader>): Uint8Array => {
  const callerHeader = caller === undefined ? noBytes : encodeCaller(caller)
  const keyHeader = key === undefined ? noBytes : encodeKey(key)
  const callerOffset = session === undefined ? 0 : sessionHeaderBytes[session._tag]
  const keyOffset = callerOffset + callerHeader.byteLength
  const bytes = slab.prepend(keyOffset + keyHeader.byteLength, body)
  if (session !== undefined) writeSession(bytes, session)
  bytes.set(callerHeader, callerOffset)
  bytes.set(keyHeader, keyOffset)
  return bytes
}

/**
 * A copy of a session's record that names its sender. One that was invalid, or had an owner already, is
 * invalid afterwards.
 */
export const addOwner = (record: Uint8Array, owner: Sender): Uint8Array => {
  const tag = readSessionTag(record)
  if (tag === undefined || record.byteLength < sessionHeaderBytes[tag]) return record
  const offset = sessionHeaderBytes[tag]
  const header = encodeCaller(owner)
  const bytes = slab.take(header.byteLength + record.byteLength)
  bytes.set(record.subarray(0, offset))
  bytes.set(header, offset)
  bytes.set(record.subarray(offset), offset + header.byteLength)
  bytes[0]! |= ownedFlag
  return bytes
}

const writeSession = (bytes: Uint8Array, header: SessionHeader): void => {
  const view = viewOf(bytes)
  bytes[0] = sessionTags.indexOf(header._tag)
  toNumbers(header).forEach((number, at) => view.setFloat64(1 + at * 8, number, true))
}

const toNumbers = (header: SessionHeader): ReadonlyArray<number> => {
  switch (header._tag) {
    case "Open": {
      const { maxReplies, maxReplyBytes, timeoutMillis } = header.limits
      return [timeoutMillis, maxReplies, maxReplyBytes, header.maxSessions]
    }
    case "Command": {
      const { acknowledgedBelow, sequence, session, token = 0 } = header
      return [session.index, session.term, sequence, acknowledgedBelow, token]
    }
    case "KeepAlive":
      return [header.session.index, header.session.term, header.acknowledgedBelow]
    case "Close":
      return [header.session.index, header.session.term]
  }
}

const encodeCaller = ({ id, kind, mayUseReserve }: Sender): Uint8Array => {
  // A character takes at most three bytes.
  const header = slab.take(idStart + 3 * (id?.length ?? 0))
  const idBytes = id === null ? 0 : encoder.encodeInto(id, header.subarray(idStart)).written
  if (idBytes > maxIdBytes) throw new Error(idTooLong)
  const view = viewOf(header)
  view.setUint32(0, callerMarker, true)
  view.setUint16(4, idBytes | (kind === "web" ? webFlag : mayUseReserve === true ? reserveFlag : 0), true)
  return header.subarray(0, idStart + idBytes)
}

const encodeKey = ({ digest, key }: IdempotencyKey): Uint8Array => {
  const text = encoder.encode(key)
  const header = slab.take(keyStart + text.byteLength)
  const view = viewOf(header)
  view.setUint32(0, keyMarker, true)
  view.setUint8(4, text.byteLength)
  view.setFloat64(digestStart, digest, true)
  header.set(text, keyStart)
  return header
}

// --- parsing ------------------------------------------------------------------------------------------

/** Parses a call without a session. The body is a view of `bytes`. Throws if a header is invalid. */
export const parse = (bytes: Uint8Array): Envelope => {
  let body = bytes
  let caller: Sender | undefined
  let marker = readMarker(body)
  while (marker === callerMarker) {
    const next = readCaller(body)
    if (caller === undefined) caller = next.caller
    else if (caller.kind === "client" && next.caller.kind === "web") caller = { ...next.caller, via: caller }
    else break
    body = next.rest
    marker = readMarker(body)
  }
  if (marker !== keyMarker) return { session: undefined, caller, key: undefined, body }
  const { key, rest } = readKey(body)
  return { session: undefined, caller, key, body: rest }
}

/**
 * Parses the payload of a `Session` entry. The body is a view of it. Throws if it is damaged, or from a newer
 * binary.
 */
export const parseRecord = (
  record: Uint8Array
): Envelope<SessionHeader> & { readonly session: SessionHeader } => {
  const tag = readSessionTag(record)
  if (tag === undefined) throw malformed(`unknown kind of record: ${record[0] ?? "(empty)"}`)
  const headerBytes = sessionHeaderBytes[tag]
  if (record.byteLength < headerBytes)
    throw malformed(`expected ${headerBytes} bytes, got ${record.byteLength}`)
  const session = fromNumbers(tag, readNumbers(record, headerBytes))
  const { body, caller, key } = parse(record.subarray(headerBytes))
  const owner = record[0]! < ownedFlag ? undefined : (caller?.via ?? caller)
  if (record[0]! >= ownedFlag && owner === undefined) throw malformed("expected the owner of the session")
  if (tag !== "Command" && (caller !== owner || key !== undefined || body.byteLength > 0))
    throw malformed(`unexpected bytes at the end of a record of the kind ${tag}`)
  if (owner === undefined) return { session, caller, key, body }
  // A web user who has chosen the id of a client must not own that client's sessions.
  const ownerId = owner.kind === "web" ? JSON.stringify([owner.kind, owner.id]) : owner.id
  return { session: Object.assign(session, { owner: ownerId }), caller, key, body }
}

/** Whether a session's record names its owner, which only a node may add. */
export const hasOwner = (record: Uint8Array): boolean => (record[0] ?? 0) >= ownedFlag

/** What a session's record says that it is, even if the rest is invalid. */
export const readSessionTag = (record: Uint8Array): SessionHeader["_tag"] | undefined =>
  sessionTags[(record[0] ?? -1) & ~ownedFlag]

/**
 * The bytes of a caller's command without the session, as {@link parse} takes them; `undefined` for any other
 * entry.
 */
export const findCommand = ({
  kind,
  payload
}: Pick<NewEntry, "kind" | "payload">): Uint8Array | undefined => {
  if (kind === "Command") return payload
  return kind === Kind.Session && readSessionTag(payload) === "Command"
    ? payload.subarray(sessionHeaderBytes.Command)
    : undefined
}

const malformed = (detail: string) => new Error(`cannot decode a session's record: ${detail}`)

const readMarker = (bytes: Uint8Array): number | undefined =>
  bytes.byteLength < 4 ? undefined : bytes[0]! | (bytes[1]! << 8) | (bytes[2]! << 16) | (bytes[3]! << 24)

const readNumbers = (record: Uint8Array, end: number): ReadonlyArray<number> => {
  const view = viewOf(record)
  const numbers: Array<number> = []
  for (let offset = 1; offset < end; offset += 8) {
    const number = view.getFloat64(offset, true)
    if (!Number.isSafeInteger(number) || number < 0)
      throw malformed(`expected a natural number, got ${number}`)
    numbers.push(number)
  }
  return numbers
}

const fromNumbers = (_tag: SessionHeader["_tag"], numbers: ReadonlyArray<number>): SessionHeader => {
  if (_tag === "Open") {
    const limits = { timeoutMillis: numbers[0]!, maxReplies: numbers[1]!, maxReplyBytes: numbers[2]! }
    return { _tag, limits, maxSessions: numbers[3]! }
  }
  const session = { index: numbers[0] as LogIndex, term: numbers[1] as Term }
  if (_tag === "Close") return { _tag, session }
  if (_tag === "KeepAlive") return { _tag, session, acknowledgedBelow: numbers[2]! }
  const token = numbers[4]!
  return {
    _tag,
    session,
    sequence: numbers[2]!,
    acknowledgedBelow: numbers[3]!,
    ...(token !== 0 && { token })
  }
}

const readCaller = (bytes: Uint8Array): { readonly caller: Sender; readonly rest: Uint8Array } => {
  const field = (bytes[4] ?? 0) | ((bytes[5] ?? 0) << 8)
  const end = idStart + (field % reserveFlag)
  if (end > bytes.byteLength) throw withoutStack(new Error("the caller's id is truncated"))
  if (end > idStart + maxIdBytes) throw withoutStack(new Error(idTooLong))
  const id = end === idStart ? null : decoder.decode(bytes.subarray(idStart, end))
  const rest = bytes.subarray(end)
  if (field >= webFlag) return { caller: { kind: "web", id }, rest }
  return { caller: { kind: "client", id, ...(field >= reserveFlag && { mayUseReserve: true }) }, rest }
}

const readKey = (bytes: Uint8Array): { readonly key: IdempotencyKey; readonly rest: Uint8Array } => {
  const end = keyStart + (bytes[4] ?? 0)
  if (end > bytes.byteLength) throw withoutStack(new Error("the idempotency key is truncated"))
  const digest = viewOf(bytes).getFloat64(digestStart, true)
  return { key: { key: decoder.decode(bytes.subarray(keyStart, end)), digest }, rest: bytes.subarray(end) }
}
