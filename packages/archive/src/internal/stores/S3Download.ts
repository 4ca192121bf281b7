/**
 * Downloads objects for `S3Store`. The client library retries a request only until its headers have arrived.
 * So if the body breaks off or stalls, this module asks for the rest.
 *
 * The rest must belong to the bytes that the reader already has, although the object may have been deleted
 * and written again. The _ETag_, which changes with an object's bytes, ensures that. A download that can't be
 * continued with certainty fails with the reason `Unavailable`.
 */
import type { Readable } from "node:stream"
import type { GetObjectCommandOutput } from "@aws-sdk/client-s3"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import { type ObjectStoreError, withTimeout } from "./ObjectStoreError.ts"
import type { Bucket } from "./S3Bucket.ts"
import { statusOf, toError, unavailable } from "./S3Errors.ts"

/** A download fails when this many of its answers in a row have broken off without a new byte. */
const maxFruitlessAnswers = 3

/** Reads the body of an answer, in chunks. */
const openBody = ({ Body }: GetObjectCommandOutput) => {
  const stream = Body as Readable
  const chunks: AsyncIterator<Uint8Array> = stream[Symbol.asyncIterator]()
  return { next: () => chunks.next(), close: () => void stream.destroy() }
}

const start = Effect.fnUntraced(function* ({ locate, send, url }: Bucket, key: string) {
  const first = yield* send(key, (client, options) => client.getObject(locate(key), options))
  const { ContentLength: sizeBytes, ETag } = first
  // A weak ETag, which begins with "W/", may stay the same when the bytes change.
  const isContinuable = sizeBytes !== undefined && ETag !== undefined && !ETag.startsWith("W/")

  /** The body of the latest answer. */
  let body = openBody(first)
  yield* Effect.addFinalizer(() => Effect.sync(() => body.close()))
  /** How many bytes have been passed on to the reader. */
  let offset = 0

  const cannotContinue = (why: string) =>
    unavailable(url, `the download of ${key} has broken off, and ${why}. Try again`)

  const requestRest = Effect.fnUntraced(function* (lastOffset: number) {
    const request = { ...locate(key), Range: `bytes=${offset}-`, IfMatch: ETag }
    const answer = yield* send(key, (client, options) =>
      client
        .getObject(request, options)
        .catch((cause: unknown) => (statusOf(cause) === 412 ? undefined : Promise.reject(cause)))
    )
    if (answer !== undefined) body = openBody(answer)
    // A server or a proxy may ignore either header of the request, so the answer is checked too.
    if (answer === undefined || answer.ETag !== ETag)
      return yield* cannotContinue("the object has changed since")
    if (answer.ContentRange !== `bytes ${offset}-${lastOffset}/${lastOffset + 1}`)
      return yield* cannotContinue("the server does not send the rest")
  })

  const readBody = withTimeout(
    url,
    Effect.tryPromise({ try: () => body.next(), catch: (cause) => toError(url, key, cause) })
  )

  /** Returns the next chunk, or `undefined` at the end of the object. */
  const readChunk = Effect.gen(function* () {
    for (let fruitlessAnswers = 0; ; fruitlessAnswers++) {
      const read = yield* Effect.result(readBody)
      if (Result.isSuccess(read) && read.success.done !== true) {
        offset += read.success.value.byteLength
        return read.success.value
      }
      // If every byte has arrived, it doesn't matter how the connection ends.
      if (offset === sizeBytes || (Result.isSuccess(read) && sizeBytes === undefined)) return undefined
      body.close()
      if (!isContinuable || fruitlessAnswers === maxFruitlessAnswers)
        return yield* Result.isFailure(read) ? read.failure : cannotContinue("its end is missing")
      yield* requestRest(sizeBytes - 1)
    }
  })

  return Stream.paginate(undefined, () =>
    Effect.map(readChunk, (chunk): [Array<Uint8Array>, Option.Option<undefined>] =>
      chunk === undefined ? [[], Option.none()] : [[chunk], Option.some(undefined)]
    )
  )
})

/** Streams an object. Each request has a timeout, and so has the read of each chunk. */
export const download = (bucket: Bucket, key: string): Stream.Stream<Uint8Array, ObjectStoreError> =>
  Stream.unwrap(start(bucket, key))
