/**
 * Uploads objects for `S3Store`: a small one with a single request, and a large one in parts.
 *
 * An existing object must be kept, so the request that creates an object is a _conditional write_: it has the
 * header `If-None-Match: *`, with which the server refuses a key that exists. The condition protects a stored
 * backup or segment from a second upload, whose bytes may differ, and could come from a damaged node. It is
 * not a lock, because `put` succeeds whether or not the key existed.
 *
 * Some servers, such as Backblaze's, refuse the header. There we look for the object before we write it. That
 * protects every object except one that appears between these two requests. Its two writers then upload the
 * same entries or the same state, because the key names them, and either could have been the first.
 */
import { hash } from "node:crypto"
import type { CompletedPart, S3 } from "@aws-sdk/client-s3"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import type { Bucket } from "./S3Bucket.ts"
import { codeOf, isNotImplemented, statusOf, unavailable } from "./S3Errors.ts"
import type { Service } from "./Service.ts"

/**
 * The size of each part of a multipart upload, except the last. It is fixed, because some servers require
 * parts of equal size. S3 accepts at most 10,000 parts, so an object can have up to 78 GiB.
 */
const partBytes = 8 * 1024 * 1024

/** The time limit for joining the parts of an object, for which S3 may need several minutes. */
const completionMinutes = 15

/**
 * The fields for the bytes of an upload. Amazon requires a checksum if the bucket has a default retention of
 * Object Lock, and MD5 is the one that other servers accept too. If Node refuses to compute it, as in FIPS
 * mode, it is left out, so that the other buckets still work.
 */
const withChecksum = (Body: Uint8Array) => ({
  Body,
  ContentMD5: Result.getOrUndefined(Result.try(() => hash("md5", Body, "base64")))
})

/** The request that makes an object appear under its key. */
interface Write {
  readonly key: string
  readonly sizeBytes: number
  readonly timeoutMinutes?: number
  readonly request: (
    client: S3,
    condition: { readonly IfNoneMatch?: "*" },
    options: { readonly abortSignal: AbortSignal }
  ) => Promise<{ readonly ETag?: string | undefined }>
}

/** Makes the store's `put`. */
export const make = ({ locate, send, url }: Bucket): Service["put"] => {
  /** Cleared once the server has refused a conditional write, and has accepted it without the condition. */
  let hasConditionalWrites = true

  /** Returns the object's metadata, or `undefined` if there is no such object. */
  const findObject = (key: string) =>
    send(key, (client, options) =>
      client
        .headObject(locate(key), options)
        .catch((cause: unknown) => (statusOf(cause) === 404 ? undefined : Promise.reject(cause)))
    )

  const writeWithCondition = ({ key, request, timeoutMinutes }: Write) =>
    send(
      key,
      (client, options) =>
        request(client, { IfNoneMatch: "*" }, options).catch((cause: unknown) => {
          // The code counts too, because a completion can report this error after it has sent the status 200.
          if (statusOf(cause) === 412 || codeOf(cause) === "PreconditionFailed") return "Exists" as const
          return isNotImplemented(cause) ? ("Unsupported" as const) : Promise.reject(cause)
        }),
      timeoutMinutes
    )

  const writeAfterLooking = Effect.fnUntraced(function* ({ key, request, timeoutMinutes }: Write) {
    if ((yield* findObject(key)) !== undefined) return "Exists" as const
    const answer = yield* send(key, (client, options) => request(client, {}, options), timeoutMinutes)
    const isNews = hasConditionalWrites
    hasConditionalWrites = false
    if (isNews)
      yield* Effect.logInfo(
        `The archive ${url} has no conditional writes (If-None-Match), so each upload first checks that its key is free`
      )
    return answer
  })

  /**
   * Sends `write` unless its key exists, and succeeds only if the key then has an object. Returns whether it
   * is certain that this very request has created the object.
   */
  const create = Effect.fnUntraced(function* (write: Write) {
    const first = hasConditionalWrites ? yield* writeWithCondition(write) : "Unsupported"
    const answer = first === "Unsupported" ? yield* writeAfterLooking(write) : first
    if (answer === "Exists") return false
    if (answer.ETag) return true
    // The status 200 proves nothing. S3 sends it before it has joined the parts, and may then send an error
    // or break off, which the library doesn't always notice. Without the new object's ETag, we have to look.
    if ((yield* findObject(write.key))?.ContentLength === write.sizeBytes) return false
    return yield* unavailable(url, `it has answered the upload of ${write.key}, but has not stored it`)
  })

  /**
   * Starts a multipart upload. Unless it has become the object, it is aborted when the Scope closes, because
   * its parts would otherwise stay in the bucket. That includes an upload that finds its key taken.
   */
  const startUpload = Effect.fnUntraced(function* (key: string) {
    const { UploadId } = yield* send(key, (client, options) =>
      client.createMultipartUpload(locate(key), options)
    )
    if (!UploadId) return yield* unavailable(url, `it has not started the upload of ${key}`)
    const upload = { ...locate(key), UploadId }
    const Parts: Array<CompletedPart> = []
    let sizeBytes = 0
    /** Whether this very upload is known to have become the object. */
    let isStored = false

    const abort = send(key, (client, options) =>
      client
        .abortMultipartUpload(upload, options)
        // An upload that the server doesn't know has no parts left.
        .catch((cause: unknown) => (codeOf(cause) === "NoSuchUpload" ? undefined : Promise.reject(cause)))
    ).pipe(
      // A finalizer can't be interrupted, so it waits only briefly for a server that may be hanging.
      Effect.timeout("2 seconds"),
      Effect.catch(() =>
        Effect.logWarning(
          `Parts of ${key} may remain in ${url}. A lifecycle rule of the bucket can remove them.`
        )
      )
    )
    yield* Effect.addFinalizer(() => (isStored ? Effect.void : abort))

    const append = Effect.fnUntraced(function* (bytes: Uint8Array) {
      const PartNumber = Parts.length + 1
      const part = { ...upload, PartNumber, ...withChecksum(bytes) }
      const { ETag } = yield* send(key, (client, options) => client.uploadPart(part, options))
      Parts.push({ ETag, PartNumber })
      sizeBytes += bytes.byteLength
    })
    const complete = Effect.gen(function* () {
      isStored = yield* create({
        key,
        sizeBytes,
        timeoutMinutes: completionMinutes,
        request: (client, condition, options) =>
          client.completeMultipartUpload({ ...upload, MultipartUpload: { Parts }, ...condition }, options)
      })
    })
    return { append, complete }
  })

  const putWhole = (key: string, bytes: Uint8Array) => {
    const object = { ...locate(key), ...withChecksum(bytes) }
    return create({
      key,
      sizeBytes: bytes.byteLength,
      request: (client, condition, options) => client.putObject({ ...object, ...condition }, options)
    })
  }

  /**
   * Uploads content of up to `partBytes` with a single request, and larger content in parts. The size is not
   * known in advance, so the content is buffered until it exceeds one part.
   */
  const put = Effect.fnUntraced(function* <E>(key: string, content: Stream.Stream<Uint8Array, E>) {
    /** The multipart upload, once the content has turned out to need one. */
    let upload: Effect.Success<ReturnType<typeof startUpload>> | undefined
    /** The bytes that have not been sent yet, and their number, which is at most `partBytes`. */
    let pending: Array<Uint8Array> = []
    let pendingBytes = 0
    const addChunk = Effect.fnUntraced(function* (chunk: Uint8Array) {
      let rest = chunk
      // A full part is sent only when more bytes follow it, so the last part is never empty.
      while (pendingBytes + rest.byteLength > partBytes) {
        // `concat` cuts its result off at `partBytes`.
        const part = Buffer.concat([...pending, rest], partBytes)
        rest = rest.subarray(partBytes - pendingBytes)
        pending = []
        pendingBytes = 0
        upload ??= yield* startUpload(key)
        yield* upload.append(part)
      }
      // Keep a copy, because `content` may reuse its buffer for the next chunk.
      pending.push(new Uint8Array(rest))
      pendingBytes += rest.byteLength
    })
    yield* Stream.runForEach(content, addChunk)
    const lastBytes = Buffer.concat(pending)
    if (upload === undefined) yield* putWhole(key, lastBytes)
    else yield* Effect.andThen(upload.append(lastBytes), upload.complete)
  })

  return (key, content) => Effect.scoped(put(key, content))
}
