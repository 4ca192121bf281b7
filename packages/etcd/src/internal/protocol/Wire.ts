/** What the server and the client need to pass messages to Node's streams. */
import * as Effect from "effect/Effect"
import type { Writable } from "node:stream"

export const toBuffer = (bytes: Uint8Array): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)

/** Writes, and waits while the other end does not read. */
export const write = (stream: Writable, chunks: ReadonlyArray<unknown>): Effect.Effect<void> =>
  Effect.callback((resume) => {
    for (const chunk of chunks) stream.write(chunk)
    if (!stream.writableNeedDrain) return resume(Effect.void)
    const drained = () => resume(Effect.void)
    stream.once("drain", drained)
    return Effect.sync(() => stream.off("drain", drained))
  })
