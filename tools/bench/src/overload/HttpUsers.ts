/**
 * Users who post commands over HTTP/1.1. They write to their sockets directly, and understand only responses
 * with a `content-length`. With `node:http`, a user who gives up costs the load generator so much that it may
 * not keep its rate.
 */
import * as Effect from "effect/Effect"
import * as Net from "node:net"
import type { Failure } from "./Callers.ts"

type Outcome = Effect.Effect<void, Failure>

interface Connection {
  readonly socket: Net.Socket
  /** `undefined` while the connection is idle. */
  resume: ((outcome: Outcome) => void) | undefined
}

/**
 * As in Node's own client. Without a limit, one spike would leave all the connections that the next one
 * needs.
 */
const maxIdleConnections = 256

const fail = (message: string): Outcome => Effect.fail({ outcome: "failed", message })

/** Returns `undefined` while the response is incomplete. */
const parseResponse = (text: string): Outcome | undefined => {
  const headEnd = text.indexOf("\r\n\r\n")
  if (headEnd === -1) return undefined
  const [head, body] = [text.slice(0, headEnd), text.slice(headEnd + 4)]
  const [, status, length] = /^HTTP\/1\.1 (\d+).*\ncontent-length: (\d+)/is.exec(head) ?? []
  if (length === undefined) return fail(`Expected a response with a content-length, but got: ${head}`)
  if (body.length < Number(length)) return undefined
  if (status === "200") return Effect.void
  const outcome = status === "429" || status === "503" ? "refused" : "failed"
  return Effect.fail({ outcome, message: `status ${status}: ${body}` })
}

/**
 * Returns a function that posts JSON on an idle connection, or on a new one. An interrupted request closes
 * its connection.
 */
export const make = Effect.fnUntraced(function* (address: string) {
  const { hostname, port } = new URL(`http://${address}`)
  const idle: Array<Connection> = []
  yield* Effect.addFinalizer(() => Effect.sync(() => idle.forEach(({ socket }) => socket.destroy())))

  const open = (): Connection => {
    const socket = Net.connect({ host: hostname, port: Number(port), noDelay: true })
    const connection: Connection = { socket, resume: undefined }
    const end = (outcome: Outcome) => {
      const { resume } = connection
      connection.resume = undefined
      resume?.(outcome)
    }
    let received = ""
    socket.on("data", (chunk: Buffer) => {
      const outcome = parseResponse((received += chunk.toString("latin1")))
      if (outcome === undefined) return
      received = ""
      if (idle.length < maxIdleConnections) idle.push(connection)
      else socket.destroy()
      end(outcome)
    })
    socket.on("error", ({ message }) => end(fail(message)))
    socket.on("close", () => end(fail("The server has closed the connection")))
    return connection
  }

  const takeConnection = (): Connection => {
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
