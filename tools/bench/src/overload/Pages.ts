/**
 * Simulates a web page that sends commands over its WebSocket, for the overload benchmark.
 *
 * A real page uses `MachineAtoms`, which speaks Effect's RPC protocol. This file speaks that protocol
 * directly, without pings and retries, because hundreds of complete clients would take CPU time away from the
 * servers.
 */
import type { ApiError } from "@effect-raft/web/ApiError"
import * as Fragments from "@effect-raft/web/internal/Fragments"
import * as Effect from "effect/Effect"
import type { FromServerEncoded } from "effect/rpc/RpcMessage"
import { WebSocket } from "ws"
import type { Failure } from "./Callers.ts"

type Resume = (result: Effect.Effect<void, Failure>) => void

/** Converts the server's reply to a command. Errors with the status 429 or 503 count as refusals. */
const toResult = (message: FromServerEncoded & { readonly _tag: "Exit" }): Effect.Effect<void, Failure> => {
  if (message.exit._tag === "Success") return Effect.void
  const [reason] = message.exit.cause
  const status = reason?._tag === "Fail" ? (reason.error as ApiError).status : undefined
  return Effect.fail({
    outcome: status === 429 || status === 503 ? "refused" : "failed",
    message: JSON.stringify(reason)
  })
}

/** Opens a WebSocket in the name of `user`. If it fails or closes, all commands in flight fail. */
const open = (url: string, user: string) => {
  const socket = new WebSocket(url, { perMessageDeflate: false, headers: { user } })
  // The commands in flight, by request id.
  const pending = new Map<string, Resume>()
  // The messages that wait for the socket to open.
  const unsent: Array<string> = []
  const joinFragments = Fragments.makeJoiner()
  const failAll = (message: string) => {
    for (const resume of pending.values()) resume(Effect.fail({ outcome: "failed", message }))
    pending.clear()
  }
  socket.on("open", () => unsent.splice(0).forEach((text) => socket.send(text)))
  socket.on("error", ({ message }) => failAll(message))
  socket.on("close", (code) => failAll(`The socket was closed with code ${code}`))
  socket.on("message", (frame: Buffer) => {
    // The server splits a large message into several frames. `text` is `undefined` until the last one.
    const text = joinFragments(frame.toString())
    if (text === undefined) return
    const message = JSON.parse(text) as FromServerEncoded
    // This page sends only commands, so it expects nothing but their replies.
    if (message._tag !== "Exit") return failAll(text)
    pending.get(`${message.requestId}`)?.(toResult(message))
    pending.delete(`${message.requestId}`)
  })
  const send = (message: object) => {
    if (socket.readyState === WebSocket.CONNECTING) unsent.push(JSON.stringify(message))
    else socket.send(JSON.stringify(message))
  }
  return { socket, pending, send }
}

const isClosingOrClosed = (socket: WebSocket) => socket.readyState > WebSocket.OPEN

/**
 * Creates a page, and returns a function that sends the command named `tag`. The page connects on its first
 * command, and again on the first command after its socket has closed. Interrupting a command sends
 * `Interrupt` to the server.
 */
export const make = Effect.fnUntraced(function* (url: string, user: string) {
  let connection: ReturnType<typeof open> | undefined
  let lastRequestId = 0
  yield* Effect.addFinalizer(() => Effect.sync(() => connection?.socket.terminate()))
  return (tag: string, input: object) =>
    Effect.callback<void, Failure>((resume) => {
      if (connection === undefined || isClosingOrClosed(connection.socket)) connection = open(url, user)
      const { pending, send } = connection
      lastRequestId += 1
      const id = `${lastRequestId}`
      pending.set(id, resume)
      // `key` is the command's idempotency key.
      send({ _tag: "Request", id, tag, payload: { key: crypto.randomUUID(), input } })
      return Effect.sync(() => {
        pending.delete(id)
        send({ _tag: "Interrupt", requestId: id })
      })
    })
})
