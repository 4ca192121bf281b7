/**
 * Encodes and parses the _envelope_ of a call: up to three optional headers, and then the body, which is the
 * encoded method and its payload. Only this module knows the bytes of the headers. They are sent by clients
 * and stored in the log, so their format must not change.
 *
 * ```text
 * [session] [caller] [key] body
 * ```
 *
 * Each header is added by the layer that knows it, from right to left, so the `body` that is given to
 * {@link encode} may already begin with the later headers. All numbers are little-endian.
 *
 * **Session.** Every log entry of the kind `Session` begins with this header, and nothing else has it. The
 * payload of such an entry is called a _record_. Only the record of a command has a body. `SessionHeader.ts`
 * explains the fields.
 *
 * | first byte   | float64 numbers after it                                               |
 * | ------------ | ---------------------------------------------------------------------- |
 * | 0 open       | `timeoutMillis`, `maxReplies`, `maxReplyBytes`, `maxSessions`          |
 * | 1 command    | the session's index and term, `sequence`, `acknowledgedBelow`, `token` |
 * | 2 keep alive | the session's index and term, `acknowledgedBelow`                      |
 * | 3 close      | the session's index and term                                           |
 *
 * The node that receives a record may add 128 to the first byte, and insert the sending client as the caller.
 * That client is then the _owner_ of the session. The node does so if the client has an id or a certificate
 * with a role, or if the state machine has `needsCaller`, but never for the role `node`.
 *
 * **Caller.** This header can also precede a query, or a request for a stream.
 *
 * | bytes | what                                                                                        |
 * | ----- | ------------------------------------------------------------------------------------------- |
 * | 4     | `~as~`, in the place of the hash that names a method                                        |
 * | 2     | the id's length; 0 if anonymous. The top bit marks a web user, and the next `mayUseReserve` |
 * | …     | the id in UTF-8                                                                             |
 *
 * A client, such as a web server, calls on behalf of a web user by sending that user's header. The node puts
 * the client's own header before it, and the pair is parsed as one caller: the user, `via` the client. Any
 * other second header counts as the beginning of the body, where it names no method, so the call is invalid.
 * A client therefore cannot pose as another client.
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

/** The position of a tag in this list is the first byte of its header. */
const sessionTags = ["Open", "Command", "KeepAlive", "Close"] as const
const sessionHeaderBytes = { Open: 1 + 4 * 8, Command: 1 + 5 * 8, KeepAlive: 1 + 3 * 8, Close: 1 + 2 * 8 }
/** Set in the first byte of a record if the caller's header that follows names the owner of the session. */
const ownedFlag = 0x80
/** In the header of a command, this number stands for "no fencing token". */
const noToken = 0

/** The headers of a caller and of a key begin with a marker of this size, followed by a length. */
const markerBytes = 4
const lengthOffset = markerBytes

/** `~as~` as a little-endian number. */
const callerMarker = 0x7e73617e
const idOffset = 6
/** These two flags are the top bits of the 16-bit field with the id's length. */
const webFlag = 0x8000
const reserveFlag = 0x4000
const idLengthMask = 0x3fff

/** `#ik#` as a little-endian number. */
const keyMarker = 0x236b6923
const digestOffset = 5
const keyTextOffset = 13

/**
 * A body begins with the hash that names its method. No method may have one of these hashes, or its calls
 * would be mistaken for headers.
 */
export const markers: ReadonlyArray<number> = [callerMarker, keyMarker]

const encoder = new TextEncoder()
/** Keeps a leading byte order mark, so that an id with one does not turn into the id without it. */
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })
const noBytes = new Uint8Array()
const idTooLong = `a caller's id may have at most ${maxIdBytes} bytes`

export const viewOf = (bytes: Uint8Array): DataView =>
  new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)

// --- encoding -----------------------------------------------------------------------------------------

/**
 * A slice keeps the slab's whole buffer in memory. That does no harm here, because envelopes are short-lived:
 * the log and a connection make their own copies.
 */
const slab = new ByteSlab()

/**
 * Puts the given headers before `body`. Throws if the id of the caller is too long. It ignores
 * `session.owner`, which only {@link addOwner} can set.
 */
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
 * Returns a copy of a session's record that names the client who has sent it as the owner. A record whose
 * session header is unknown or truncated is returned as it is, and so stays invalid.
 *
 * If the client has named another client as the owner itself, the copy has two headers of clients, which
 * makes it invalid.
 */
export const addOwner = (record: Uint8Array, owner: Sender): Uint8Array => {
  const tag = readSessionTag(record)
  if (tag === undefined || record.byteLength < sessionHeaderBytes[tag]) return record
  const callerOffset = sessionHeaderBytes[tag]
  const callerHeader = encodeCaller(owner)
  const bytes = slab.take(callerHeader.byteLength + record.byteLength)
  bytes.set(record.subarray(0, callerOffset))
  bytes.set(callerHeader, callerOffset)
  bytes.set(record.subarray(callerOffset), callerOffset + callerHeader.byteLength)
  bytes[0]! |= ownedFlag
  return bytes
}

const writeSession = (bytes: Uint8Array, header: SessionHeader): void => {
  const view = viewOf(bytes)
  bytes[0] = sessionTags.indexOf(header._tag)
  toNumbers(header).forEach((number, index) => view.setFloat64(1 + index * 8, number, true))
}

const toNumbers = (header: SessionHeader): ReadonlyArray<number> => {
  switch (header._tag) {
    case "Open": {
      const { maxReplies, maxReplyBytes, timeoutMillis } = header.limits
      return [timeoutMillis, maxReplies, maxReplyBytes, header.maxSessions]
    }
    case "Command": {
      const { acknowledgedBelow, sequence, session, token = noToken } = header
      return [session.index, session.term, sequence, acknowledgedBelow, token]
    }
    case "KeepAlive":
      return [header.session.index, header.session.term, header.acknowledgedBelow]
    case "Close":
      return [header.session.index, header.session.term]
  }
}

const encodeCaller = ({ id, kind, mayUseReserve }: Sender): Uint8Array => {
  // Each UTF-16 code unit takes at most three bytes in UTF-8.
  const header = slab.take(idOffset + 3 * (id?.length ?? 0))
  const idBytes = id === null ? 0 : encoder.encodeInto(id, header.subarray(idOffset)).written
  if (idBytes > maxIdBytes) throw new Error(idTooLong)
  const view = viewOf(header)
  view.setUint32(0, callerMarker, true)
  let flags = 0
  if (kind === "web") flags = webFlag
  else if (mayUseReserve === true) flags = reserveFlag
  view.setUint16(lengthOffset, idBytes | flags, true)
  return header.subarray(0, idOffset + idBytes)
}

const encodeKey = ({ digest, key }: IdempotencyKey): Uint8Array => {
  const text = encoder.encode(key)
  const header = slab.take(keyTextOffset + text.byteLength)
  const view = viewOf(header)
  view.setUint32(0, keyMarker, true)
  view.setUint8(lengthOffset, text.byteLength)
  view.setFloat64(digestOffset, digest, true)
  header.set(text, keyTextOffset)
  return header
}

// --- parsing ------------------------------------------------------------------------------------------

/** Parses a call without a session. The body is a view of `bytes`. Throws if a header is invalid. */
export const parse = (bytes: Uint8Array): Envelope => {
  let body = bytes
  let caller: Sender | undefined
  let marker = readMarker(body)
  while (marker === callerMarker) {
    const header = readCaller(body)
    if (caller === undefined) {
      caller = header.caller
    } else if (caller.kind === "client" && header.caller.kind === "web") {
      caller = { ...header.caller, via: caller }
    } else {
      // Any other header stays in the body, which then can't be decoded.
      break
    }
    body = header.rest
    marker = readMarker(body)
  }
  if (marker !== keyMarker) return { session: undefined, caller, key: undefined, body }
  const { key, rest } = readKey(body)
  return { session: undefined, caller, key, body: rest }
}

/**
 * Parses the payload of a `Session` entry. The body is a view of `record`. Throws if the record is damaged,
 * or has a format that only a newer binary knows.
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
  const isOwned = record[0]! >= ownedFlag
  // The owner is the sender of the record, and not a web user on whose behalf it has called.
  const owner = isOwned ? (caller?.via ?? caller) : undefined
  if (isOwned && owner === undefined) throw malformed("expected the owner of the session")
  // Only a command may have anything after its session header and its owner.
  if (tag !== "Command" && (caller !== owner || key !== undefined || body.byteLength > 0))
    throw malformed(`unexpected bytes at the end of a record of the kind ${tag}`)
  if (owner === undefined) return { session, caller, key, body }
  // A web user's id is qualified with its kind. Otherwise a user who has chosen the id of a client would own
  // that client's sessions.
  const ownerId = owner.kind === "web" ? JSON.stringify([owner.kind, owner.id]) : owner.id
  return { session: Object.assign(session, { owner: ownerId }), caller, key, body }
}

/** Whether a session's record names its owner, which only a node may add. */
export const hasOwner = (record: Uint8Array): boolean => (record[0] ?? 0) >= ownedFlag

/**
 * The kind of record according to its first byte, or `undefined` if that is unknown. The rest is not checked.
 */
export const readSessionTag = (record: Uint8Array): SessionHeader["_tag"] | undefined =>
  sessionTags[(record[0] ?? -1) & ~ownedFlag]

/**
 * If the entry carries a caller's command, returns its envelope without the session header, which
 * {@link parse} accepts. Returns `undefined` for any other entry.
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

/** The first four bytes as a little-endian number, or `undefined` if there are fewer. */
const readMarker = (bytes: Uint8Array): number | undefined =>
  bytes.byteLength < markerBytes
    ? undefined
    : bytes[0]! | (bytes[1]! << 8) | (bytes[2]! << 16) | (bytes[3]! << 24)

/** Reads the numbers of a session header that ends at `end`. Throws unless all are natural numbers. */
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

/** The inverse of `toNumbers`. */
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
    ...(token !== noToken && { token })
  }
}

const readCaller = (bytes: Uint8Array): { readonly caller: Sender; readonly rest: Uint8Array } => {
  // If the bytes end within this field, the check of `end` below fails.
  const lengthAndFlags = (bytes[lengthOffset] ?? 0) | ((bytes[lengthOffset + 1] ?? 0) << 8)
  const idBytes = lengthAndFlags & idLengthMask
  const end = idOffset + idBytes
  if (end > bytes.byteLength) throw withoutStack(new Error("the caller's id is truncated"))
  if (idBytes > maxIdBytes) throw withoutStack(new Error(idTooLong))
  const id = idBytes === 0 ? null : decoder.decode(bytes.subarray(idOffset, end))
  const rest = bytes.subarray(end)
  if ((lengthAndFlags & webFlag) !== 0) return { caller: { kind: "web", id }, rest }
  const mayUseReserve = (lengthAndFlags & reserveFlag) !== 0
  return { caller: { kind: "client", id, ...(mayUseReserve && { mayUseReserve }) }, rest }
}

const readKey = (bytes: Uint8Array): { readonly key: IdempotencyKey; readonly rest: Uint8Array } => {
  const end = keyTextOffset + (bytes[lengthOffset] ?? 0)
  if (end > bytes.byteLength) throw withoutStack(new Error("the idempotency key is truncated"))
  const digest = viewOf(bytes).getFloat64(digestOffset, true)
  const key = decoder.decode(bytes.subarray(keyTextOffset, end))
  return { key: { key, digest }, rest: bytes.subarray(end) }
}
