/**
 * The steps that the handshakes of peers (`PeerHandshake`) and of clients (`ClientHandshake`) have in common.
 *
 * Each end first sends a _preamble_, which names its protocol and version, and then the two take turns
 * sending frames. An end that won't go on sends the frame `Refuse` with its reason. A step fails with
 * `NotAPeer` if the bytes that arrive don't belong to the protocol, and with `ConnectionLost` if the
 * connection ends.
 */
import { steppedTimeout } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type { FrameReader } from "../frames/FrameReader.ts"
import * as Preamble from "../frames/Preamble.ts"
import { type ConnectionLost, NotAPeer, Refused } from "../tls/PeerError.ts"
import * as Connection from "./Connection.ts"

/**
 * The largest body of a frame during a handshake. Any process can connect, so this is small. Each protocol
 * raises the limit after its handshake.
 */
export const maxBytes = 16 * 1024

/** Waits for the other end's preamble, and returns its version. */
export const receiveVersion = (
  connection: Connection.Connection,
  protocol: Preamble.Protocol
): Effect.Effect<number, NotAPeer | ConnectionLost> =>
  pullUntil(connection, (reader) => Preamble.take(reader, protocol))

/** Waits for the next frame and decodes it. Fails with `Refused` if the other end sends a refusal instead. */
export const receive = Effect.fnUntraced(function* <A>(
  connection: Connection.Connection,
  protocol: Preamble.Protocol,
  decode: (reader: FrameReader) => A
) {
  const frame = yield* pullUntil(connection, (reader) => (reader.next() ? reader : undefined))
  if (frame.type === protocol.refuseType) return yield* new Refused({ detail: Preamble.decodeRefuse(frame) })
  return yield* Connection.parse(() => decode(frame))
})

/** Tells the other end why it is refused, ends the stream, and fails with that reason. */
export const refuse = (
  connection: Connection.Connection,
  protocol: Preamble.Protocol,
  detail: string
): Effect.Effect<never, Refused> =>
  Effect.andThen(
    connection.writeLast(Preamble.encodeRefuse(protocol, detail)),
    Effect.fail(new Refused({ detail }))
  )

/**
 * Makes a handshake fail with `NotAPeer` if it takes longer than `millis`. The listening end applies this
 * twice, with the full time for each: to the TLS handshake, and then to the protocol's own.
 */
export const timeout = (millis: number) =>
  steppedTimeout(millis, () =>
    Effect.fail(new NotAPeer({ detail: `it did not complete the handshake in ${millis} ms` }))
  )

/**
 * Reads from the connection until `take` finds what it needs in the reader, and so returns something other
 * than `undefined`. It tries `take` before the first read, because the bytes may have arrived together with
 * those of the previous step.
 */
const pullUntil = Effect.fnUntraced(function* <A>(
  connection: Connection.Connection,
  take: (reader: FrameReader) => A | undefined
) {
  while (true) {
    const found = yield* Connection.parse(() => take(connection.reader))
    if (found !== undefined) return found
    yield* connection.pull
  }
})
