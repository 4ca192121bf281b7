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
 * {@link encode} may already begin with the later headers. The functions for whole envelopes come first. Then
 * each header has a section, which begins with its layout. All numbers are little-endian.
 *
 * The headers of a caller and of a key begin with a _marker_, four bytes in the place where a body has the
 * hash that names its method. The session's header has none. Instead, the kind of the log entry tells whether
 * it is there: an entry of the kind `Session` has it, and nothing else does. The payload of such an entry is
 * a record (see `SessionHeader.ts`), which {@link parseRecord} reads. {@link parse} reads all other
 * envelopes.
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

const callerMarker = 0x7e73617e // `~as~`
const keyMarker = 0x236b6923 // `#ik#`
const markerBytes = 4
/** Both markers are followed by a length. */
const lengthOffset = markerBytes

/** No method may have one of these hashes, or its calls would be mistaken for headers. */
export const markers: ReadonlyArray<number> = [callerMarker, keyMarker]

const encoder = new TextEncoder()
/** Keeps a leading byte order mark, so that an id with one does not turn into the id without it. */
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })
const noBytes = new Uint8Array()

export const viewOf = (bytes: Uint8Array): DataView =>
  new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)

/**
 * Allocates the encoded bytes, as slices of larger buffers. A slice is never reused, and starts with
 * arbitrary contents. It keeps its whole buffer in memory, which does no harm here, because envelopes are
 * short-lived: the log and a connection make their own copies.
 */
const slab = new ByteSlab()

// --- whole envelopes ----------------------------------------------------------------------------------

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

/** Parses a call without a session. The body is a view of `bytes`. Throws if a header is invalid. */
export const parse = (bytes: Uint8Array): Envelope => {
  switch (readMarker(bytes)) {
    case callerMarker:
      return parseFromCaller(undefined, bytes)
    case keyMarker:
      return parseFromKey(undefined, bytes)
    default:
      return { session: undefined, caller: undefined, key: undefined, body: bytes }
  }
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
  const session = readSession(record, tag)
  const { body, caller, key } = parse(record.subarray(sessionHeaderBytes[tag]))

  // The owner is the sender of the record, and not a web user on whose behalf it has called.
  const sender = caller?.via ?? caller
  const isOwned = record[0]! >= ownedFlag
  if (isOwned && sender === undefined) throw malformed("expected the owner of the session")
  const owner = isOwned ? sender : undefined

  // Only a command may have anything after its session header and its owner.
  const hasMoreThanOwner = caller !== owner || key !== undefined || body.byteLength > 0
  if (tag !== "Command" && hasMoreThanOwner)
    throw malformed(`unexpected bytes at the end of a record of the kind ${tag}`)

  if (owner === undefined) return { session, caller, key, body }
  // A web user's id is qualified with its kind. Otherwise a user who has chosen the id of a client would own
  // that client's sessions.
  const ownerId = owner.kind === "web" ? JSON.stringify([owner.kind, owner.id]) : owner.id
  return { session: { ...session, owner: ownerId }, caller, key, body }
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

/** The first four bytes as a little-endian number, or `undefined` if there are fewer. */
const readMarker = (bytes: Uint8Array): number | undefined =>
  bytes.byteLength < markerBytes
    ? undefined
    : bytes[0]! | (bytes[1]! << 8) | (bytes[2]! << 16) | (bytes[3]! << 24)

// --- the session's header -----------------------------------------------------------------------------

/**
 * The first byte of the header is the index of its tag in this list. `SessionHeader.ts` explains the fields.
 *
 * | first byte   | float64 numbers after it                                               |
 * | ------------ | ---------------------------------------------------------------------- |
 * | 0 open       | `timeoutMillis`, `maxReplies`, `maxReplyBytes`, `maxSessions`          |
 * | 1 command    | the session's index and term, `sequence`, `acknowledgedBelow`, `token` |
 * | 2 keep alive | the session's index and term, `acknowledgedBelow`                      |
 * | 3 close      | the session's index and term                                           |
 */
const sessionTags = ["Open", "Command", "KeepAlive", "Close"] as const
const sessionHeaderBytes = { Open: 1 + 4 * 8, Command: 1 + 5 * 8, KeepAlive: 1 + 3 * 8, Close: 1 + 2 * 8 }

/**
 * The node that receives a record may add this to the first byte, and insert the sending client as the caller
 * (see {@link addOwner}). That client is then the _owner_ of the session. The node does so if the client has
 * an id or a certificate with a role, or if the state machine has `needsCaller`, but never for the role
 * `node`.
 */
const ownedFlag = 0x80

/** In the header of a command, this number stands for "no fencing token". */
const noToken = 0

/** Whether a session's record names its owner, which only a node may add. */
export const hasOwner = (record: Uint8Array): boolean => (record[0] ?? 0) >= ownedFlag

/**
 * The kind of record according to its first byte, or `undefined` if that is unknown. The rest is not checked.
 */
export const readSessionTag = (record: Uint8Array): SessionHeader["_tag"] | undefined => {
  const firstByte = record[0]
  return firstByte === undefined ? undefined : sessionTags[firstByte & ~ownedFlag]
}

const writeSession = (bytes: Uint8Array, header: SessionHeader): void => {
  bytes[0] = sessionTags.indexOf(header._tag)
  const view = viewOf(bytes)
  const numbers = toNumbers(header)
  for (let index = 0; index < numbers.length; index++) view.setFloat64(1 + index * 8, numbers[index]!, true)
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

/** The inverse of `writeSession`. Throws if the header is truncated, or has a number that is not natural. */
const readSession = (record: Uint8Array, _tag: SessionHeader["_tag"]): SessionHeader => {
  const headerBytes = sessionHeaderBytes[_tag]
  if (record.byteLength < headerBytes)
    throw malformed(`expected ${headerBytes} bytes, got ${record.byteLength}`)
  const view = viewOf(record)
  const numbers: Array<number> = []
  for (let offset = 1; offset < headerBytes; offset += 8) {
    const number = view.getFloat64(offset, true)
    if (!Number.isSafeInteger(number) || number < 0)
      throw malformed(`expected a natural number, got ${number}`)
    numbers.push(number)
  }

  switch (_tag) {
    case "Open": {
      const [timeoutMillis, maxReplies, maxReplyBytes, maxSessions] = numbers as [
        number,
        number,
        number,
        number
      ]
      return { _tag, limits: { timeoutMillis, maxReplies, maxReplyBytes }, maxSessions }
    }
    case "Command": {
      const [index, term, sequence, acknowledgedBelow, token] = numbers as [
        LogIndex,
        Term,
        number,
        number,
        number
      ]
      return {
        _tag,
        session: { index, term },
        sequence,
        acknowledgedBelow,
        ...(token !== noToken && { token })
      }
    }
    case "KeepAlive": {
      const [index, term, acknowledgedBelow] = numbers as [LogIndex, Term, number]
      return { _tag, session: { index, term }, acknowledgedBelow }
    }
    case "Close": {
      const [index, term] = numbers as [LogIndex, Term]
      return { _tag, session: { index, term } }
    }
  }
}

const malformed = (detail: string) => new Error(`cannot decode a session's record: ${detail}`)

// --- the caller's header ------------------------------------------------------------------------------

/**
 * This header can precede a command, a query, or a request for a stream.
 *
 * | bytes | what                                                                               |
 * | ----- | ---------------------------------------------------------------------------------- |
 * | 4     | `~as~`                                                                             |
 * | 2     | the id's length (0 if anonymous), with `webFlag` and `reserveFlag` as its top bits |
 * | …     | the id in UTF-8                                                                    |
 */
const idOffset = 6
/** The caller is a web user, and not a client. */
const webFlag = 0x8000
/** The caller is a client with `mayUseReserve`. */
const reserveFlag = 0x4000
const idLengthMask = 0x3fff

const idTooLong = `a caller's id may have at most ${maxIdBytes} bytes`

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

/**
 * Parses `bytes` that begin with the header of a caller. `earlier` is the caller that the headers before it
 * have named, if there were any.
 *
 * A client, such as a web server, calls on behalf of a web user by sending that user's header. The node puts
 * the client's own header before it, and the pair is parsed as one caller: the user, `via` the client. Any
 * other further header counts as the beginning of the body, where it names no method, so the call is invalid.
 * A client therefore cannot pose as another client.
 */
const parseFromCaller = (earlier: Sender | undefined, bytes: Uint8Array): Envelope => {
  // If the bytes end within this field, the check of `end` below fails.
  const lengthAndFlags = (bytes[lengthOffset] ?? 0) | ((bytes[lengthOffset + 1] ?? 0) << 8)
  const idBytes = lengthAndFlags & idLengthMask
  const end = idOffset + idBytes
  if (end > bytes.byteLength) throw withoutStack(new Error("the caller's id is truncated"))
  if (idBytes > maxIdBytes) throw withoutStack(new Error(idTooLong))
  const isWebUser = (lengthAndFlags & webFlag) !== 0
  const mayUseReserve = (lengthAndFlags & reserveFlag) !== 0

  // A pair has the kind "web", so a third header is never accepted.
  const isAccepted = earlier === undefined || (earlier.kind === "client" && isWebUser)
  if (!isAccepted) return { session: undefined, caller: earlier, key: undefined, body: bytes }

  const id = idBytes === 0 ? null : decoder.decode(bytes.subarray(idOffset, end))
  const caller: Sender = isWebUser
    ? { kind: "web", id, ...(earlier && { via: earlier }) }
    : { kind: "client", id, ...(mayUseReserve && { mayUseReserve }) }

  const rest = bytes.subarray(end)
  switch (readMarker(rest)) {
    case callerMarker:
      return parseFromCaller(caller, rest)
    case keyMarker:
      return parseFromKey(caller, rest)
    default:
      return { session: undefined, caller, key: undefined, body: rest }
  }
}

// --- the idempotency key's header ---------------------------------------------------------------------

/**
 * This is always the last header.
 *
 * | bytes | what                             |
 * | ----- | -------------------------------- |
 * | 4     | `#ik#`                           |
 * | 1     | the length of the key            |
 * | 8     | the digest of the call (float64) |
 * | …     | the key in ASCII                 |
 */
const digestOffset = 5
const keyTextOffset = 13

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

/** Parses `bytes` that begin with the header of a key. Everything after that header is the body. */
const parseFromKey = (caller: Sender | undefined, bytes: Uint8Array): Envelope => {
  // If the bytes end before the length, the check of `end` below fails.
  const end = keyTextOffset + (bytes[lengthOffset] ?? 0)
  if (end > bytes.byteLength) throw withoutStack(new Error("the idempotency key is truncated"))
  const digest = viewOf(bytes).getFloat64(digestOffset, true)
  const key = decoder.decode(bytes.subarray(keyTextOffset, end))
  return { session: undefined, caller, key: { key, digest }, body: bytes.subarray(end) }
}
