/**
 * An HTTP client for tests of how a server on 127.0.0.1 treats unusual or malformed requests. Unlike `fetch`,
 * it does not normalize the path or decompress the answer, and adds only the headers that HTTP itself needs,
 * such as `Host`.
 */
import * as Effect from "effect/Effect"
import * as Http from "node:http"
import * as Net from "node:net"

export interface Answer {
  readonly status: number
  readonly headers: Http.IncomingHttpHeaders
  readonly bytes: Buffer
  readonly text: string
  /** The body as JSON. It is parsed on access, so other answers throw only if a test reads this field. */
  readonly json: unknown
}

/** A request to send. */
export interface ProbeRequest {
  readonly port: number
  /** Default: GET. */
  readonly method?: string
  readonly path: string
  readonly headers?: Record<string, string>
  readonly body?: Uint8Array | string
  /** Sends the body in chunked encoding, so that the server doesn't know its length in advance. */
  readonly chunked?: boolean
}

/** Sends one request on a new connection, and reads the whole answer. Dies if the request fails. */
export const send = (question: ProbeRequest): Effect.Effect<Answer> =>
  Effect.callback((resume) => {
    const request = Http.request(
      {
        host: "127.0.0.1",
        port: question.port,
        method: question.method ?? "GET",
        path: question.path,
        headers: {
          ...question.headers,
          ...(question.chunked === true ? { "transfer-encoding": "chunked" } : {})
        },
        agent: false
      },
      (response) => {
        const chunks: Array<Buffer> = []
        response.on("data", (chunk: Buffer) => chunks.push(chunk))
        response.on("end", () => {
          const bytes = Buffer.concat(chunks)
          const text = bytes.toString("utf8")
          resume(
            Effect.succeed({
              status: response.statusCode!,
              headers: response.headers,
              bytes,
              text,
              get json(): unknown {
                return JSON.parse(text) as unknown
              }
            })
          )
        })
      }
    )
    request.on("error", (error) => resume(Effect.die(error)))
    request.end(question.body)
    return Effect.sync(() => request.destroy())
  })

/** Sends raw bytes on a connection. Returns everything that is received until the connection is closed. */
export const sendRaw = (port: number, bytes: Uint8Array | string): Effect.Effect<string> =>
  Effect.callback((resume) => {
    const socket = Net.connect({ host: "127.0.0.1", port })
    let received = ""
    socket.on("data", (chunk) => {
      received += chunk.toString("latin1")
    })
    // The server may reset the connection. "close" follows every error, and returns what has arrived.
    socket.on("error", () => undefined)
    socket.on("close", () => resume(Effect.succeed(received)))
    socket.write(bytes)
    return Effect.sync(() => socket.destroy())
  })
