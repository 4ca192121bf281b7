/**
 * Subscribers of the live query `Notes`, each on its own WebSocket. They speak the protocol of `MachineAtoms`
 * directly and send no pings: thousands of whole clients would take the CPU from the servers.
 */
import * as Patches from "@effect-raft/web/internal/Patches"
import * as Rpcs from "@effect-raft/web/internal/Rpcs"
import * as Effect from "effect/Effect"
import type { FromServerEncoded } from "effect/rpc/RpcMessage"
import * as Schedule from "effect/Schedule"
import { WebSocket } from "ws"
import { BenchFailed } from "../Scenario.ts"
import type * as Api from "./Api.ts"
import type * as Stack from "./Stack.ts"
import * as Waiting from "./Waiting.ts"

export interface Subscriber {
  readonly app: Stack.App
  readonly owner: number
  /** Gets the version in each answer. */
  readonly onVersion?: (version: number) => void
}

/** A set of sockets, which close with the scope. */
export const make = Effect.gen(function* () {
  const sockets = new Set<WebSocket>()
  let failures = 0

  const closeAll = Effect.sync(() => {
    for (const socket of sockets) socket.terminate()
    sockets.clear()
  })
  yield* Effect.addFinalizer(() => closeAll)

  /** Completes with the first answer. */
  const subscribe = ({ app, onVersion, owner }: Subscriber) =>
    Effect.callback<void, BenchFailed>((resume) => {
      const socket = new WebSocket(`ws://${app.clientAddress}/bench`, { perMessageDeflate: false })
      sockets.add(socket)
      let answer: unknown
      const send = (message: object) => socket.send(JSON.stringify(message))
      const fail = (message: string) => {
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
        send({ _tag: "Request", id: 0, tag: Rpcs.states, payload: { after: 0 } })
        send({ _tag: "Request", id: 1, tag: "Notes", payload: { id: 1, input: { owner } } })
      })
      socket.on("message", (frame: Buffer) => {
        const message = JSON.parse(frame.toString()) as FromServerEncoded
        if (message._tag !== "Chunk") return fail(frame.toString())
        for (const result of (message.values as ReadonlyArray<Rpcs.State>).flatMap(
          ({ results }) => results
        )) {
          if ("error" in result) return fail(frame.toString())
          answer = Patches.apply(answer, "patch" in result ? result.patch : result)
          onVersion?.((answer as ReadonlyArray<Api.Note>)[0]!.version)
        }
        send({ _tag: "Ack", requestId: message.requestId })
        resume(Effect.void)
      })
    })

  /** Waits until each subscriber has an answer. One that is refused tries again, as a page does. */
  const open = (subscribers: ReadonlyArray<Subscriber>, concurrency = 64) =>
    Waiting.limit(
      `the first answers of ${subscribers.length} subscribers`,
      Effect.forEach(
        subscribers,
        (one) =>
          Effect.retry(subscribe(one), { schedule: Schedule.jittered(Schedule.spaced(1000)), times: 20 }),
        { concurrency, discard: true }
      )
    )

  /** The sockets that were refused, or that a server has ended. */
  const countFailures = () => failures

  return { open, closeAll, countFailures }
})
