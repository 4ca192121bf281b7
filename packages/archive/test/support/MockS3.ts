/**
 * An S3 server on loopback, with one bucket in memory, for the tests of how the S3 store copes with the ways
 * in which providers differ and fail. It has no listings, and does not verify signatures.
 */
import { hash } from "node:crypto"
import { once } from "node:events"
import { createServer, type IncomingHttpHeaders, type IncomingMessage, type ServerResponse } from "node:http"
import type { AddressInfo } from "node:net"
import { buffer } from "node:stream/consumers"
import { vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as ObjectStore from "../../src/ObjectStore.ts"
import * as Command from "../../../../tests/support/Command.ts"

export interface Answer {
  readonly status: number
  readonly headers?: Record<string, string>
  readonly body?: string | Buffer
}

export interface Call {
  /** The HTTP method, or the step of a multipart upload: "Create", "Part", "Complete" or "Abort". */
  readonly operation: string
  readonly path: string
  readonly headers: IncomingHttpHeaders
  readonly body: Buffer
  readonly response: ServerResponse
  /** Does what Amazon's server would do, and returns its answer without sending it. */
  readonly perform: () => Answer
}

/** Decides each call's answer. It returns `undefined` if it takes care of `response` itself. */
export type Behavior = (call: Call) => Answer | undefined

export const errorXml = (code: string) => `<Error><Code>${code}</Code><Message>secret</Message></Error>`

export const refuse = (status: number, code: string): Answer => ({ status, body: errorXml(code) })

const multipartSteps: Record<string, string> = { PUT: "Part", POST: "Complete", DELETE: "Abort" }

const toOperation = (method: string, query: URLSearchParams): string => {
  if (query.has("uploads")) return "Create"
  return query.has("uploadId") ? multipartSteps[method]! : method
}

const toETag = (bytes: Buffer) => `"${hash("md5", bytes)}"`

const answerRead = (bytes: Buffer | undefined, headers: IncomingHttpHeaders): Answer => {
  if (bytes === undefined) return refuse(404, "NoSuchKey")
  const etag = toETag(bytes)
  if ((headers["if-match"] ?? etag) !== etag) return refuse(412, "PreconditionFailed")
  if (headers.range === undefined) return { status: 200, headers: { etag }, body: bytes }
  const from = Number(/\d+/.exec(headers.range))
  const range = `bytes ${from}-${bytes.length - 1}/${bytes.length}`
  return { status: 206, headers: { etag, "content-range": range }, body: bytes.subarray(from) }
}

/**
 * Gives the client library fixed credentials and an empty directory for its profiles, and keeps it from
 * looking anywhere else, until the Scope closes. Returns that directory.
 */
const isolateEnvironment = Effect.gen(function* () {
  const directory = yield* Command.temporaryDirectory
  yield* Effect.addFinalizer(() => Effect.sync(() => vi.unstubAllEnvs()))
  for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) vi.stubEnv(name, undefined)
  vi.stubEnv("AWS_ACCESS_KEY_ID", "test")
  vi.stubEnv("AWS_SECRET_ACCESS_KEY", "test")
  vi.stubEnv("AWS_EC2_METADATA_DISABLED", "true")
  vi.stubEnv("AWS_CONFIG_FILE", `${directory}/config`)
  vi.stubEnv("AWS_SHARED_CREDENTIALS_FILE", `${directory}/credentials`)
  // The library's own retries would wait in real time.
  vi.stubEnv("AWS_MAX_ATTEMPTS", "1")
  return directory
})

/** Starts a server, which runs until the Scope closes. */
export const start = Effect.fnUntraced(function* (behavior: Behavior = (call) => call.perform()) {
  const profileDirectory = yield* isolateEnvironment
  /** The objects by the last name in their keys. */
  const objects = new Map<string, Buffer>()
  /** The parts of each multipart upload that is neither completed nor aborted, by its id. */
  const uploads = new Map<string, Array<Buffer>>()
  const calls: Array<Call> = []

  const perform = ({ body, headers, operation, path }: Call, uploadId: string | null): Answer => {
    const name = path.split("/").at(-1)!
    const parts = uploads.get(uploadId ?? "")
    if (uploadId !== null && parts === undefined) return refuse(404, "NoSuchUpload")
    if (headers["if-none-match"] === "*" && objects.has(name)) return refuse(412, "PreconditionFailed")
    switch (operation) {
      case "PUT":
        objects.set(name, body)
        return { status: 200, headers: { etag: toETag(body) } }
      case "DELETE":
        objects.delete(name)
        return { status: 204 }
      case "Create": {
        const id = `upload-${calls.length}`
        uploads.set(id, [])
        const result = `<InitiateMultipartUploadResult><UploadId>${id}</UploadId></InitiateMultipartUploadResult>`
        return { status: 200, body: result }
      }
      case "Part":
        parts!.push(body)
        return { status: 200, headers: { etag: toETag(body) } }
      case "Complete": {
        objects.set(name, Buffer.concat(parts!))
        uploads.delete(uploadId!)
        const result = `<CompleteMultipartUploadResult><ETag>"joined"</ETag></CompleteMultipartUploadResult>`
        return { status: 200, body: result }
      }
      case "Abort":
        uploads.delete(uploadId!)
        return { status: 204 }
      default:
        return answerRead(objects.get(name), headers)
    }
  }

  const handle = async (request: IncomingMessage, response: ServerResponse) => {
    const { pathname, searchParams } = new URL(request.url!, "http://mock")
    const call: Call = {
      operation: toOperation(request.method!, searchParams),
      path: pathname,
      headers: request.headers,
      body: await buffer(request),
      response,
      perform: () => perform(call, searchParams.get("uploadId"))
    }
    calls.push(call)
    const answer = behavior(call)
    if (answer === undefined) return
    const { body = "", headers, status } = answer
    response.writeHead(status, { ...headers, "content-length": Buffer.byteLength(body) }).end(body)
  }

  const server = createServer((request, response) => void handle(request, response))
  yield* Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening"))
  yield* Effect.addFinalizer(() =>
    Effect.promise(() => {
      server.close().closeAllConnections()
      return once(server, "close")
    })
  )
  const { port } = server.address() as AddressInfo
  /** Opens a store on the bucket "bucket". `parameters` are appended to its URL. */
  const open = (parameters = "", host = "127.0.0.1") =>
    ObjectStore.open(`s3://bucket/shop?endpoint=http://${host}:${port}${parameters}`)
  return { calls, objects, open, port, profileDirectory, uploads }
})
