/**
 * The HTTP/1.1 client with which the overload benchmark's callers post commands. It writes to TCP sockets
 * directly, and understands only responses that have a `content-length`.
 *
 * We don't use `node:http`, because abandoning a request costs so much CPU time with it that the callers
 * might not keep up their rate.
 */
import * as Effect from "effect/Effect"
import * as Net from "node:net"
import type { Failure } from "./Callers.ts"

type Outcome = Effect.Effect<void, Failure>

/** A keep-alive connection, which carries one request at a time. */
interface Connection {
  readonly socket: Net.Socket
  /** Completes the request in flight. It is `undefined` while the connection is idle. */
  resume: ((outcome: Outcome) => void) | undefined
}

/**
 * The same limit as in Node's own client. Without a limit, one load spike would leave open all the
 * connections that the next one needs, and the next spike would not pay for opening them.
 */
const maxIdleConnections = 256

const fail = (message: string): Outcome => Effect.fail({ outcome: "failed", message })

/**
 * Parses the text received so far, and returns `undefined` if the response is still incomplete. The statuses
 * 429 and 503 count as refusals. `text` must be decoded as latin1, so that its length is its number of
 * bytes.
 */
const parseResponse = (text: string): Outcome | undefined => {
  const blankLine = "\r\n\r\n"
  const headEnd = text.indexOf(blankLine)
  if (headEnd === -1) return undefined
  const head = text.slice(0, headEnd)
  const body = text.slice(headEnd + blankLine.length)
  const [, status, length] = /^HTTP\/1\.1 (\d+).*\ncontent-length: (\d+)/is.exec(head) ?? []
  if (length === undefined) return fail(`Expected a response with a content-length, but got: ${head}`)
  if (body.length < Number(length)) return undefined
  if (status === "200") return Effect.void
  const outcome = status === "429" || status === "503" ? "refused" : "failed"
  return Effect.fail({ outcome, message: `status ${status}: ${body}` })
}

/**
 * Returns a function that posts JSON to `address` ("host:port") in the name of a user. It reuses an idle
 * connection if there is one, and otherwise opens a new one. Interrupting a request closes its connection.
 */
export const make = Effect.fnUntraced(function* (address: string) {
  const { hostname, port } = new URL(`http://${address}`)
  const idle: Array<Connection> = []
  yield* Effect.addFinalizer(() => Effect.sync(() => idle.forEach(({ socket }) => socket.destroy())))

  const open = (): Connection => {
    const socket = Net.connect({ host: hostname, port: Number(port), noDelay: true })
    const connection: Connection = { socket, resume: undefined }
    const completeRequest = (outcome: Outcome) => {
      const { resume } = connection
      connection.resume = undefined
      resume?.(outcome)
    }
    let received = ""
    socket.on("data", (chunk: Buffer) => {
      received += chunk.toString("latin1")
      const outcome = parseResponse(received)
      if (outcome === undefined) return
      received = ""
      if (idle.length < maxIdleConnections) idle.push(connection)
      else socket.destroy()
      completeRequest(outcome)
    })
    socket.on("error", ({ message }) => completeRequest(fail(message)))
    socket.on("close", () => completeRequest(fail("The server has closed the connection")))
    return connection
  }

  const takeConnection = (): Connection => {
    // The server may have closed a connection while it was idle.
    while (idle.at(-1)?.socket.writable === false) idle.pop()
    return idle.pop() ?? open()
  }

  return (path: string, user: string, json: object) =>
    Effect.callback<void, Failure>((resume) => {
      const connection = takeConnection()
      const body = JSON.stringify(json)
      connection.resume = resume
      connection.socket.write(
        `POST ${path} HTTP/1.1\r\nhost: ${address}\r\nuser: ${user}\r\ncontent-type: application/json\r\n` +
          `content-length: ${Buffer.byteLength(body)}\r\n\r\n${body}`
      )
      return Effect.sync(() => connection.socket.destroy())
    })
})
