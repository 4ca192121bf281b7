/**
 * Reads exact numbers of bytes from the stream of a backup, whose buffers may have any size. `BackupFormat`
 * parses a backup with it.
 */
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Pull from "effect/Pull"
import { BackupError, CutOff } from "./BackupErrors.ts"

export type ByteReader<E> = ReturnType<typeof makeByteReader<E>>

export const makeByteReader = <E>(pull: Pull.Pull<ReadonlyArray<Uint8Array>, E>) => {
  /** The bytes that have been pulled from the stream, but not taken yet. */
  let buffered: Array<Uint8Array> = []
  let bufferedBytes = 0
  let takenBytes = 0

  /** Waits for more bytes and buffers them. Returns `false` at the end of the stream. */
  const readMore: Effect.Effect<boolean, E> = pull.pipe(
    Effect.map((buffers) => {
      buffered = buffered.concat(buffers)
      for (const buffer of buffers) bufferedBytes += buffer.byteLength
      return true
    }),
    Pull.catchDone(() => Effect.succeed(false))
  )

  const takeBuffered = (bytes: number): Uint8Array => {
    const all = buffered.length === 1 ? buffered[0]! : Bytes.concat(buffered)
    buffered = [all.subarray(bytes)]
    bufferedBytes -= bytes
    takenBytes += bytes
    return all.subarray(0, bytes)
  }

  return {
    /** The offset of the next byte that `take` will return. */
    offset: () => takenBytes,
    /** Reads `bytes` bytes; fails with `CutOff` if the stream ends earlier. */
    take: Effect.fnUntraced(function* (bytes: number) {
      while (bufferedBytes < bytes) {
        if (!(yield* readMore)) {
          return yield* new BackupError({ reason: new CutOff({ atByte: takenBytes + bufferedBytes }) })
        }
      }
      return takeBuffered(bytes)
    }),
    hasMore: Effect.gen(function* () {
      while (bufferedBytes === 0) {
        if (!(yield* readMore)) return false
      }
      return true
    })
  }
}
