/**
 * The subscribers of the scenario `subscriptions`, in a process of their own: `clients` connections with `streams`
 * subscriptions each. Says `ready` when each of them has received an item.
 */
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Board } from "./Board.ts"

const [endpoint = "", clients = "1", streams = "1"] = process.argv.slice(2)
const total = Number(clients) * Number(streams)
let begun = 0

/** Reads one stream for ever. Its number is the position of its subscriber. */
const read = (client: Board["Service"], subscriber: number) => {
  let received = 0
  return client
    .Items(() => ({ number: subscriber }))
    .pipe(
      Stream.runForEachArray(() =>
        Effect.sync(() => {
          if (received++ > 0) return
          begun += 1
          if (begun === total) process.stdout.write("ready\n")
        })
      )
    )
}

const readAll = (first: number) =>
  Effect.gen(function* () {
    const client = yield* Board
    const numbers = Array.from({ length: Number(streams) }, (_, at) => first + at)
    yield* Effect.forEach(numbers, (number) => read(client, number), { concurrency: "unbounded" })
  }).pipe(Effect.provide(Board.layerClient({ endpoints: [endpoint] })))

const firsts = Array.from({ length: Number(clients) }, (_, at) => at * Number(streams))
await Effect.runPromise(
  Effect.forEach(firsts, readAll, { concurrency: "unbounded" }).pipe(
    Effect.provide(TcpClientTransport.layer())
  )
)
