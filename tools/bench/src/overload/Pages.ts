/**
 * A page that sends commands over its WebSocket. It speaks the protocol of `MachineAtoms` directly, without
 * pings and retries: hundreds of whole clients would take the CPU from the servers.
 */
import type { ApiError } from "@effect-raft/web/ApiError"
import * as Fragments from "@effect-raft/web/internal/Fragments"
import * as Effect from "effect/Effect"
import type { FromServerEncoded } from "effect/rpc/RpcMessage"
import { WebSocket } from "ws"
import type { Failure } from "./Callers.ts"

type Resume = (result: Effect.Effect<void, Failure>) => void

const toResult = (message: FromServerEncoded & { readonly _tag: "Exit" }): Effect.Effect<void, Failure> => {
  if (message.exit._tag === "Success") return Effect.void
  const [reason] = message.exit.cause
  const status = reason?._tag === "Fail" ? (reason.error as ApiError).status : undefined
  return Effect.fail({
    outcome: status === 429 || status === 503 ? "refused" : "failed",
    message: JSON.stringify(reason)
  })
}

const open = (url: string, user: string) => {
  const socket = new WebSocket(url, { perMessageDeflate: false, headers: { user } })
  const pending = new Map<string, Resume>()
  const unsent: Array<string> = []
  const join = Fragments.makeJoiner()
  const failAll = (message: string) => {
    for (const resume of pending.values()) resume(Effect.fail({ outcome: "failed", message }))
    pending.clear()
  }
  socket.on("open", () => unsent.splice(0).forEach((text) => socket.send(text)))
  socket.on("error", ({ message }) => failAll(message))
  socket.on("close", (code) => failAll(`The socket was closed with code ${code}`))
  socket.on("message", (frame: Buffer) => {
    const text = join(frame.toString())
    if (text === undefined) return
    const message = JSON.parse(text) as FromServerEncoded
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

/**
 * Returns a function that sends a command, and connects first if it must. An interrupted command sends
 * `Interrupt`.
 */
export const make = Effect.fnUntraced(function* (url: string, user: string) {
  let connection: ReturnType<typeof open> | undefined
  let commands = 0
  yield* Effect.addFinalizer(() => Effect.sync(() => connection?.socket.terminate()))
  return (tag: string, input: object) =>
    Effect.callback<void, Failure>((resume) => {
      if (connection === undefined || connection.socket.readyState > WebSocket.OPEN)
        connection = open(url, user)
      const { pending, send } = connection
      const id = `${++commands}`
      pending.set(id, resume)
      send({ _tag: "Request", id, tag, payload: { key: crypto.randomUUID(), input } })
      return Effect.sync(() => {
        pending.delete(id)
        send({ _tag: "Interrupt", requestId: id })
      })
    })
})
