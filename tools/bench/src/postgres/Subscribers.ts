/**
 * The clients of `Live.ts`. Each _subscriber_ has its own WebSocket to a node, and on it one live query,
 * `Notes`.
 *
 * Thousands of real clients (`MachineAtoms`) would take the CPU from the servers, which run on the same host.
 * So this file speaks their protocol directly, and sends no pings. The protocol is Effect RPC as JSON, with
 * the calls that `Rpcs.ts` of the web package describes.
 */
import * as Fragments from "@effect-raft/web/internal/Fragments"
import * as Patches from "@effect-raft/web/internal/Patches"
import * as Rpcs from "@effect-raft/web/internal/Rpcs"
import * as Effect from "effect/Effect"
import type { FromServerEncoded } from "effect/rpc/RpcMessage"
import * as Schedule from "effect/Schedule"
import { WebSocket } from "ws"
import { BenchFailed } from "../Scenario.ts"
import type * as Api from "./Api.ts"
import type * as Stack from "./Stack.ts"
import * as Waiting from "../Waiting.ts"

export interface Subscriber {
  /** The node to connect to. */
  readonly app: Stack.App
  /** Whose notes the live query reads. */
  readonly owner: number
  /** Called for each answer, with the version of the owner's first note, which is the one that is edited. */
  readonly onVersion?: (version: number) => void
}

/** A subscriber whose socket fails tries again after about a second, as a web page would. */
const retryPolicy = { schedule: Schedule.jittered(Schedule.spaced(1000)), times: 20 }

/** Makes an empty set of sockets. Those that are opened in it close with the scope. */
export const make = Effect.gen(function* () {
  /** The sockets that are connecting or open. */
  const sockets = new Set<WebSocket>()
  let failures = 0

  const closeAll = Effect.sync(() => {
    for (const socket of sockets) socket.terminate()
    sockets.clear()
  })
  yield* Effect.addFinalizer(() => closeAll)

  /**
   * Opens a socket with the subscriber's live query. Completes when the first answer has arrived, and leaves
   * the socket open for later ones. A failure after that is counted, but the socket is not opened again.
   */
  const subscribe = ({ app, onVersion, owner }: Subscriber) =>
    Effect.callback<void, BenchFailed>((resume) => {
      const socket = new WebSocket(`ws://${app.clientAddress}/bench`, { perMessageDeflate: false })
      sockets.add(socket)
      /** The latest answer. The server may send the next one as a patch for it. */
      let answer: unknown
      const joinFragments = Fragments.makeJoiner()
      const send = (message: object) => socket.send(JSON.stringify(message))

      const fail = (message: string) => {
        // Ignore the events of a socket that has already failed, or that `closeAll` has closed.
        if (!sockets.delete(socket)) return
        failures++
        socket.terminate()
        resume(
          Effect.fail(new BenchFailed({ message: `A subscription at ${app.id} has failed: ${message}` }))
        )
      }

      socket.on("error", ({ message }) => fail(message))
      socket.on("close", (code) => fail(`closed with code ${code}`))
      socket.on("open", () => {
        // Open the stream that carries the results of all live queries of this socket, and add our query.
        send({ _tag: "Request", id: 0, tag: Rpcs.states, payload: { after: 0 } })
        send({ _tag: "Request", id: 1, tag: "Notes", payload: { id: 1, input: { owner } } })
      })
      socket.on("message", (frame: Buffer) => {
        const text = joinFragments(frame.toString())
        if (text === undefined) return
        const message = JSON.parse(text) as FromServerEncoded
        // Neither call should ever end, so anything but a chunk of the stream is a failure.
        if (message._tag !== "Chunk") return fail(text)
        const states = message.values as ReadonlyArray<Rpcs.State>
        for (const result of states.flatMap((state) => state.results)) {
          if ("error" in result) return fail(text)
          // A result with a whole `value` is itself a patch, which replaces the previous answer.
          answer = Patches.apply(answer, "patch" in result ? result.patch : result)
          const notes = answer as ReadonlyArray<Api.Note>
          onVersion?.(notes[0]!.version)
        }
        // The server sends the next chunk only when this one is acknowledged.
        send({ _tag: "Ack", requestId: message.requestId })
        // Only the first call of `resume` has an effect.
        resume(Effect.void)
      })
    })

  /** Connects the subscribers, `concurrency` at a time, and waits until each has its first answer. */
  const open = (subscribers: ReadonlyArray<Subscriber>, concurrency = 64) =>
    Waiting.limit(
      `the first answers of ${subscribers.length} subscribers`,
      Effect.forEach(subscribers, (subscriber) => Effect.retry(subscribe(subscriber), retryPolicy), {
        concurrency,
        discard: true
      })
    )

  /** How many sockets have failed so far, for example because a server has refused or closed them. */
  const countFailures = () => failures

  return { open, closeAll, countFailures }
})
