/** What the server and the client need to pass messages to Node's streams. */
import type { NonEmptyReadonlyArray } from "effect/Array"
import * as Effect from "effect/Effect"
import type { Writable } from "node:stream"

export const toBuffer = (bytes: Uint8Array): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)

/** Writes, and waits until all is sent. A stream of objects would buffer sixteen, of any size. */
export const write = (stream: Writable, chunks: NonEmptyReadonlyArray<unknown>): Effect.Effect<void> =>
  Effect.callback((resume) => {
    for (const chunk of chunks.slice(0, -1)) stream.write(chunk)
    stream.write(chunks.at(-1), () => resume(Effect.void))
  })
