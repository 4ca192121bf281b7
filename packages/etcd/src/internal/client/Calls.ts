/**
 * Makes the calls of `EtcdClient` with grpc-js, and turns its callbacks and streams into Effects and Streams.
 * A failure becomes an `EtcdError` with the call's gRPC status.
 *
 * grpc-js sees the messages only as objects. Their types follow from the method's name, which selects the
 * codecs.
 */
import * as NodeStream from "@effect/platform-node/NodeStream"
import type * as Grpc from "@grpc/grpc-js"
import type { NonEmptyReadonlyArray } from "effect/Array"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Writable } from "node:stream"
import { codes, EtcdError } from "../protocol/EtcdError.ts"
import * as Methods from "../protocol/Methods.ts"
import type { LoadedTlsFiles } from "./Connection.ts"

/** What the calls of one `EtcdClient` share. */
export interface Caller {
  readonly grpc: typeof Grpc
  /** Returns the client for a new call, after replacing the connection if the TLS files have changed. */
  readonly refreshClient: () => Grpc.Client
  /** The deadline for each unary call. */
  readonly timeoutMillis: number
  readonly tlsFiles: LoadedTlsFiles | undefined
}

type Metadata = Readonly<Record<string, string | undefined>>

export const unary = <Name extends Methods.NameOf<"Unary">>(
  { grpc, refreshClient, timeoutMillis }: Caller,
  name: Name,
  request: Methods.RequestInit<Name>,
  metadata: Metadata | undefined
): Effect.Effect<Methods.Response<Name>, EtcdError> =>
  Effect.callback((resume) => {
    const deadline = Date.now() + timeoutMillis
    const call = refreshClient().makeUnaryRequest(
      ...pathAndCodecOf(name),
      request as object,
      toGrpcMetadata(grpc, metadata),
      { deadline },
      (error, response) =>
        resume(error === null ? Effect.succeed(response as never) : Effect.fail(toEtcdError(error)))
    )
    return Effect.sync(() => call.cancel())
  })

export const stream = <Name extends Methods.NameOf<"Stream" | "Duplex">>(
  { grpc, refreshClient, tlsFiles }: Caller,
  name: Name,
  requests: Stream.Stream<Methods.RequestInit<Name>>,
  metadata: Metadata | undefined
): Stream.Stream<Methods.Response<Name>, EtcdError> =>
  Stream.unwrap(
    Effect.gen(function* () {
      // A method with a single request looks the same on the wire, so this call serves for it too.
      const call = yield* Effect.acquireRelease(
        Effect.sync(() =>
          refreshClient().makeBidiStreamRequest(...pathAndCodecOf(name), toGrpcMetadata(grpc, metadata))
        ),
        // Cancelling emits an error that nobody reads any more. Without a listener, it would be thrown.
        (opened) => Effect.sync(() => opened.on("error", () => undefined).cancel())
      )
      yield* Stream.runForEachArray(requests, (messages) => writeAndWait(call, messages)).pipe(
        Effect.andThen(Effect.sync(() => call.end())),
        Effect.forkScoped
      )
      return NodeStream.fromReadable<never, EtcdError>({
        evaluate: () => call,
        onError: toEtcdError,
        // The release above ends the call.
        closeOnDone: false
      }).pipe(Stream.interruptWhen(failWhenCasChange(tlsFiles)))
    })
  )

/**
 * Checks once a second whether the CA file has changed since this Effect started, and fails when it has.
 * Without TLS files, it waits forever. A stream stays on the connection on which it was opened, so without
 * this it could keep reading from a server that is no longer trusted.
 */
const failWhenCasChange = (tlsFiles: LoadedTlsFiles | undefined): Effect.Effect<never, EtcdError> =>
  Effect.suspend(() => {
    if (tlsFiles === undefined) return Effect.never
    const trustedCas = tlsFiles.pem().ca
    const hasChanged = Effect.sync(() => tlsFiles.pem().ca !== trustedCas).pipe(Effect.delay("1 second"))
    const message = "the trusted CAs have changed; reopen the stream"
    return Effect.andThen(
      Effect.repeat(hasChanged, { until: (changed) => changed }),
      Effect.fail(new EtcdError({ code: codes.Unavailable, message }))
    )
  })

/** The headers of HTTP/1 that HTTP/2 does not allow. */
const forbiddenHeader = /^((proxy-)?connection|keep-alive|te|transfer-encoding|upgrade|http2-settings)$/i

/**
 * Converts the metadata of a call, and throws if HTTP/2 forbids one of its names. Such a call would fail
 * before it was sent, so grpc-js would consider it safe to repeat, and would repeat it without end.
 */
const toGrpcMetadata = (grpc: typeof Grpc, fields: Metadata = {}): Grpc.Metadata => {
  const metadata = new grpc.Metadata()
  const invalid = Object.keys(fields).find((name) => forbiddenHeader.test(name))
  if (invalid !== undefined) throw new Error(`HTTP/2 forbids the header ${invalid}; leave it out`)
  for (const [name, value] of Object.entries(fields)) if (value !== undefined) metadata.set(name, value)
  return metadata
}

/**
 * The first three arguments of a call in grpc-js: the path, the request's encoder, and the response's
 * decoder.
 */
const pathAndCodecOf = (name: Methods.Name) => {
  const { request, response } = Methods.any(name)
  return [
    Methods.pathOf(name),
    (message: object) => toBuffer(request().encode(message)),
    response().decode
  ] as const
}

const toBuffer = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)

/**
 * Writes the messages, and waits until the last one has been sent. Node's own backpressure is not enough,
 * because a stream of objects buffers sixteen of them, however large they are.
 */
const writeAndWait = (call: Writable, messages: NonEmptyReadonlyArray<unknown>): Effect.Effect<void> =>
  Effect.callback((resume) => {
    for (const message of messages.slice(0, -1)) call.write(message)
    call.write(messages.at(-1), () => resume(Effect.void))
  })

const toEtcdError = (error: unknown): EtcdError => {
  const { code = codes.Unknown, details = String(error) } = error as Partial<Grpc.ServiceError>
  // When it cannot connect, grpc-js appends this label even if it has no note to add.
  return new EtcdError({ code, message: details.replace(/\. Resolution note: $/, "") })
}
