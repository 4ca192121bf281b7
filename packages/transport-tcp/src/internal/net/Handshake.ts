/** The steps that the handshakes of peers and of clients have in common. */
import { steppedTimeout } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type { FrameReader } from "../frames/FrameReader.ts"
import * as Preamble from "../frames/Preamble.ts"
import { type ConnectionLost, NotAPeer, Refused } from "../tls/PeerError.ts"
import * as Connection from "./Connection.ts"

/** Largest body of a frame during a handshake. */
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

/** Tells the other end why it is refused, and fails with that reason. */
export const refuse = (
  connection: Connection.Connection,
  protocol: Preamble.Protocol,
  detail: string
): Effect.Effect<never, Refused> =>
  Effect.andThen(
    connection.writeLast(Preamble.encodeRefuse(protocol, detail)),
    Effect.fail(new Refused({ detail }))
  )

/** Limits the time of a listener's handshake, including TLS. */
export const timeout = (millis: number) =>
  steppedTimeout(millis, () =>
    Effect.fail(new NotAPeer({ detail: `it did not complete the handshake in ${millis} ms` }))
  )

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
