/**
 * Turns the result of a command, its _reply_, into bytes and back. A reply begins with a byte that says what
 * follows (see `replyKinds`). A `Format` encodes the rest, unless the method has hand-written `codecs` for
 * its success.
 *
 * Replies are sent to clients, and sessions and idempotency keys store them for retries, so their layout must
 * not change. A codec throws if a value or its bytes are invalid.
 */
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as BinaryCodec from "../../../BinaryCodec.ts"
import {
  AccessDenied,
  CommandFailed,
  fromReason,
  IdempotencyKeyReused,
  Overloaded,
  QuotaExceeded,
  RaftError,
  specificOf
} from "../../../RaftError.ts"
import { messageOf } from "../../util/ErrorText.ts"
import type { Exit } from "../model/Handler.ts"
import { type Format, notBytes } from "./Codecs.ts"
import type { AnySchemas } from "./Machine.ts"

/** The first byte of a reply, which says what the remaining bytes are. */
const replyKinds = {
  /** A value of the method's `success`. */
  success: 0,
  /** A value of the method's `error`. */
  error: 1,
  accessDenied: 2,
  quotaExceeded: 3,
  /** A {@link KeyError}. */
  keyError: 4
} as const

const accessDeniedCodec = BinaryCodec.fromSchema(AccessDenied)
const quotaExceededCodec = BinaryCodec.fromSchema(QuotaExceeded)

/** The codec for a `success` or an `error` that the method does not declare. */
const noValue: BinaryCodec.BinaryCodec<unknown> = { encode: () => new Uint8Array(0), decode: () => undefined }

/** The binary format has only a hash of the error's tag, so this message cannot name the error. */
const unknownError = "the node's release declares an error that this client does not know"

/**
 * Returns the codec for the replies of one method. An encoded reply has a buffer of its own, because the
 * session table may keep it for a long time.
 */
export const make = (schemas: AnySchemas, format: Format): BinaryCodec.BinaryCodec<Exit> => {
  const successCodec =
    schemas.codecs?.success ?? (schemas.success ? format.ofReply(schemas.success) : noValue)
  const errorCodec = schemas.error ? format.ofError(schemas.error) : noValue
  // A Schema's decoder copies what it reads. A hand-written one may return views of its input, which would
  // keep the whole buffer of a connection in memory. So that one is given a copy.
  const mayReturnViews = schemas.codecs?.success !== undefined

  const encode = ({ isError, value }: Exit): Uint8Array => {
    // Any method can fail with these two errors, without declaring them.
    if (isError && value instanceof RaftError) {
      const reason = specificOf(value.reason)
      if (reason._tag === "AccessDenied")
        return Uint8Array.of(replyKinds.accessDenied, ...accessDeniedCodec.encode(reason))
      if (reason._tag === "QuotaExceeded")
        return Uint8Array.of(replyKinds.quotaExceeded, ...quotaExceededCodec.encode(reason))
    }
    const body = (isError ? errorCodec : successCodec).encode(value)
    if (!(body instanceof Uint8Array)) throw notBytes("success", body)
    const bytes = new Uint8Array(1 + body.byteLength)
    bytes[0] = isError ? replyKinds.error : replyKinds.success
    bytes.set(body, 1)
    return bytes
  }

  const decode = (bytes: Uint8Array): Exit => {
    const kind = bytes[0]
    if (kind === replyKinds.accessDenied)
      return { isError: true, value: fromReason(accessDeniedCodec.decode(bytes.subarray(1))) }
    if (kind === replyKinds.quotaExceeded)
      return { isError: true, value: fromReason(quotaExceededCodec.decode(bytes.subarray(1))) }
    if (kind === replyKinds.keyError)
      return { isError: true, value: fromReason(decodeKeyError(bytes.subarray(1))) }
    const body = mayReturnViews ? bytes.slice(1) : bytes.subarray(1)
    if (kind !== replyKinds.error) return { isError: false, value: successCodec.decode(body) }
    if (errorCodec === noValue) throw new Error(unknownError)
    try {
      return { isError: true, value: errorCodec.decode(body) }
    } catch (cause) {
      throw new Error(`${unknownError} (the decoder says: ${messageOf(cause)})`, { cause })
    }
  }

  return { encode, decode }
}

// --- what sessions and idempotency keys need to know about a reply ------------------------------------

/** Whether a reply says that its command has succeeded. This can be told without the command's Schemas. */
export const isSuccess = (reply: Uint8Array): boolean => reply[0] === replyKinds.success

/** Whether a reply is an `AccessDenied` or a `QuotaExceeded`, after which the same call may succeed. */
export const isRefusal = (reply: Uint8Array): boolean =>
  reply[0] === replyKinds.accessDenied || reply[0] === replyKinds.quotaExceeded

/**
 * The part of a kept reply that goes into the digest which nodes compare: only the byte that says how the
 * command has ended. The rest may contain text that two releases word differently.
 */
export const outcomeOf = (reply: Uint8Array): Uint8Array => reply.subarray(0, 1)

/** Sessions and idempotency keys keep replies for retries. They always keep a reply of up to this size. */
export const smallReplyBytes = 1024
const smallErrorChargeBytes = 256

/**
 * The size with which a kept reply counts against the limits of sessions and idempotency keys. All small
 * errors count the same. Otherwise a node whose release has reworded an error would reach a limit at a
 * different command than its peers.
 */
export const chargedBytesOf = (reply: Uint8Array): number =>
  isSuccess(reply) || reply.byteLength > smallReplyBytes ? reply.byteLength : smallErrorChargeBytes

// --- replies of the table of idempotency keys ---------------------------------------------------------

/**
 * What `KeyTable` keeps for a command that has run, but whose reply is missing: either the command has failed
 * with a defect, or its reply was too large. It is a `CommandFailed` without `detail`, so that the table
 * stores no text. `decodeKeyError` adds one.
 */
const NoReply = Schema.TaggedStruct("NoReply", Struct.omit(CommandFailed.fields, ["_tag", "detail"]))

/** The errors with which `KeyTable` replies instead of a handler. */
const KeyError = Schema.Union([IdempotencyKeyReused, Overloaded, NoReply])
const keyErrorCodec = BinaryCodec.fromSchema(KeyError)

export const encodeKeyError = (reason: typeof KeyError.Type): Uint8Array =>
  Uint8Array.of(replyKinds.keyError, ...keyErrorCodec.encode(reason))

/** If a reply says that `KeyTable` had no space for the call's key, returns that error. */
export const findKeyRefusal = (reply: Uint8Array): Overloaded | undefined => {
  const reason = reply[0] === replyKinds.keyError ? keyErrorCodec.decode(reply.subarray(1)) : undefined
  return reason instanceof Overloaded ? reason : undefined
}

const decodeKeyError = (bytes: Uint8Array) => {
  const reason = keyErrorCodec.decode(bytes)
  if (reason._tag !== "NoReply") return reason
  const detail =
    reason.isReplyDropped === true
      ? "its reply was too large to be kept for a retry"
      : "see the node's log for the reason"
  return new CommandFailed({ ...Struct.omit(reason, ["_tag"]), detail })
}
