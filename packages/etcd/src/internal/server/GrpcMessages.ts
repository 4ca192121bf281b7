/** gRPC's messages in the bytes of an HTTP/2 stream: each follows a flag for compression and its length. */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import type { Readable } from "node:stream"
import * as EtcdError from "../protocol/EtcdError.ts"
import { maxRequestBytes } from "./Handlers.ts"
import type { Account } from "./Memory.ts"

const prefixBytes = 5
/** What a message in a queue takes besides its bytes. */
const overheadBytes = 256
/** A stream is paused when this much waits for its handler. */
const maxQueuedBytes = 64 * 1024
/** What Node still accepts for a paused stream: its own buffer, and the window of HTTP/2. */
const pausedBytes = 128 * 1024

/** A compressed message could grow a thousandfold before it is counted. */
const compressed = EtcdError.own(
  "Unimplemented",
  "compressed requests are not supported (turn compression off)"
)
const notOneMessage = EtcdError.own("Internal", "expected exactly one complete request message")
const truncated = EtcdError.own("Internal", "the stream ended in the middle of a request message")

/** Joins messages for one write. */
export const frame = (messages: ReadonlyArray<Uint8Array>): Buffer => {
  const bytes = Buffer.allocUnsafe(messages.reduce((sum, { length }) => sum + prefixBytes + length, 0))
  let offset = 0
  for (const message of messages) {
    bytes[offset] = 0
    offset = bytes.writeUInt32BE(message.length, offset + 1)
    bytes.set(message, offset)
    offset += message.length
  }
  return bytes
}

/** The prefix of a message whose chunks are written one by one. */
export const makePrefix = (length: number): Buffer => {
  const prefix = Buffer.alloc(prefixBytes)
  prefix.writeUInt32BE(length, 1)
  return prefix
}

/**
 * Collects messages from chunks. It copies them, because a chunk keeps the whole read buffer of its socket
 * alive.
 */
class Parser {
  private readonly account: Account
  private readonly maxBytes: number
  /** How many bytes of the current message have arrived, with its prefix. */
  private received = 0
  private length = 0
  private message: Buffer | undefined

  constructor(account: Account, maxBytes: number) {
    this.account = account
    this.maxBytes = maxBytes
  }

  get isWithinMessage(): boolean {
    return this.received > 0
  }

  /**
   * Adds each message to the account as soon as its length is known. After an error the parser is unusable.
   */
  push(chunk: Buffer, onMessage: (message: Buffer) => void): EtcdError.EtcdError | undefined {
    for (let offset = 0; offset < chunk.length;) {
      if (this.message === undefined) {
        const byte = chunk[offset++]!
        if (this.received === 0 && byte !== 0) return compressed
        this.length = this.length * 256 + byte
        if (++this.received < prefixBytes) continue
        if (this.length > this.maxBytes) return tooLarge(this.length)
        this.account.add(this.length)
        this.message = Buffer.allocUnsafeSlow(this.length)
      }
      const { message } = this
      const copied = chunk.copy(message, this.received - prefixBytes, offset)
      offset += copied
      this.received += copied
      if (this.received < prefixBytes + message.length) continue
      this.message = undefined
      this.received = this.length = 0
      onMessage(message)
    }
    return undefined
  }
}

/** Go's clients and Kubernetes recognize the first text. */
const tooLarge = (bytes: number): EtcdError.EtcdError =>
  bytes > maxRequestBytes
    ? EtcdError.make(
        "ResourceExhausted",
        `grpc: received message larger than max (${bytes} vs. ${maxRequestBytes})`
      )
    : EtcdError.requestTooLarge

/**
 * Reads a request that has one message, which stays in the account. The result waits for its end. The reading
 * begins at once, because Node would otherwise buffer the bytes of a call that has not started, where no
 * account counts them.
 */
export const readOne = (
  source: Readable,
  account: Account,
  maxBytes: number
): Effect.Effect<Buffer, EtcdError.EtcdError> => {
  const parser = new Parser(account, maxBytes)
  const messages: Array<Buffer> = []
  const result = Deferred.makeUnsafe<Buffer, EtcdError.EtcdError>()
  const finish = (outcome: Effect.Effect<Buffer, EtcdError.EtcdError>) => {
    source.off("data", onData).off("end", onEnd)
    Deferred.doneUnsafe(result, outcome)
  }
  const onData = (chunk: Buffer) => {
    const error = parser.push(chunk, (message) => messages.push(message))
    if (error !== undefined || messages.length > 1) finish(Effect.fail(error ?? notOneMessage))
  }
  const onEnd = () =>
    finish(
      messages[0] === undefined || parser.isWithinMessage
        ? Effect.fail(notOneMessage)
        : Effect.succeed(messages[0])
    )
  source.on("data", onData).on("end", onEnd)
  return Deferred.await(result)
}

/** Reads until the scope closes. The client gets backpressure while the messages are not taken. */
export const readAll = Effect.fnUntraced(function* (source: Readable, account: Account, maxBytes: number) {
  const queue = yield* Queue.unbounded<Buffer, EtcdError.EtcdError | Cause.Done>()
  const parser = new Parser(account, maxBytes)
  let queuedBytes = 0

  const onMessage = (message: Buffer) => {
    account.add(overheadBytes)
    queuedBytes += overheadBytes + message.length
    Queue.offerUnsafe(queue, message)
  }
  const fail = (error: EtcdError.EtcdError) => {
    source.off("data", onData)
    Queue.failCauseUnsafe(queue, Cause.fail(error))
  }
  const onData = (chunk: Buffer) => {
    const error = parser.push(chunk, onMessage)
    if (error !== undefined) return fail(error)
    if (queuedBytes <= maxQueuedBytes || source.isPaused()) return
    source.pause()
    account.add(pausedBytes)
  }
  const onTaken = (message: Buffer) => {
    account.add(-overheadBytes - message.length)
    queuedBytes -= overheadBytes + message.length
    if (queuedBytes > 0 || !source.isPaused()) return message
    account.add(-pausedBytes)
    source.resume()
    return message
  }
  source
    .on("data", onData)
    .on("end", () => (parser.isWithinMessage ? fail(truncated) : Queue.endUnsafe(queue)))
  // Node closes a stream only when it has been read to its end.
  yield* Effect.addFinalizer(() => Effect.sync(() => source.off("data", onData).resume()))
  return Stream.fromEffectRepeat(Effect.map(Queue.take(queue), onTaken))
})
