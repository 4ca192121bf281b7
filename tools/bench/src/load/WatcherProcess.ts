/**
 * The watchers of the scenario `watches`, in a process of their own: `clients` connections with `watches` watches each, every one of a prefix of
 * its own. Says `ready` when each of them has received something.
 */
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"

const [endpoint = "", clients = "1", watches = "1", prefix = ""] = process.argv.slice(2)
const total = Number(clients) * Number(watches)
let begun = 0

/** Reads one watch for ever. The first event is a progress notice. */
const read = (number: number) => {
  let received = 0
  return Stream.runForEachArray(
    Stream.unwrap(
      Kv.useSync((kv) => kv.watch({ prefix: `${prefix}${number}/` }, { after: 1, progress: true }))
    ),
    () =>
      Effect.sync(() => {
        if (received++ > 0) return
        begun += 1
        if (begun === total) process.stdout.write("ready\n")
      })
  )
}

const readAll = (first: number) =>
  Effect.forEach(
    Array.from({ length: Number(watches) }, (_, at) => first + at),
    read,
    { concurrency: "unbounded" }
  ).pipe(
    Effect.provide(
      Layer.provide(Kv.layer, KvMachine.layerClient({ endpoints: [endpoint], connectTimeout: "10 seconds" })),
      {
        local: true
      }
    )
  )

await Effect.runPromise(
  Effect.forEach(
    Array.from({ length: Number(clients) }, (_, at) => at * Number(watches)),
    readAll,
    { concurrency: "unbounded" }
  ).pipe(Effect.provide(TcpClientTransport.layer()))
)
