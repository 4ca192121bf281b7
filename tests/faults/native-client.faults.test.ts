/** A client of the native protocol while the leader is killed. */
import { expect } from "@effect/vitest"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Command from "../support/Command.ts"
import { scenario } from "../support/Command.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Serving from "../support/Serving.ts"

const bytes = Uint8Array.from({ length: 256 }, (_, at) => at)

/** Starts a node that listens for native clients too. */
const serve = Effect.fnUntraced(function* (place: Serving.NodeSpec) {
  const address = `127.0.0.1:${place.clientsPort}`
  const running = yield* Command.start(["serve", ...place.flags, "--clients", address])
  yield* running.waitForOutput(new RegExp(`^node ${place.id} ready: .*, clients at ${address}$`, "m"))
  return { ...running, place, address }
})

scenario("with sessions every write is acknowledged and kept although the leader is killed", () =>
  Effect.gen(function* () {
    const nodes = yield* Effect.forEach(yield* Serving.nodeSpecsWithDefaults(3), serve, { concurrency: 3 })
    const endpoints = nodes.map(({ address }) => address)
    const client = yield* Layer.build(
      Layer.provide(Kv.layer, KvMachine.layerClient({ endpoints, exactlyOnce: true })).pipe(
        Layer.provide(TcpClientTransport.layer())
      )
    )
    const kv = Context.get(client, Kv)
    yield* kv.put("first", bytes)
    const leader = yield* leaderOf(nodes)
    const keys = Array.from({ length: 640 }, (_, at) => `key-${at}`)
    const write = (key: string, at: number) =>
      Effect.tap(kv.put(key, bytes), () =>
        Effect.sync(() => {
          if (at === 160) leader.kill("SIGKILL")
        })
      )
    yield* Effect.forEach(keys, write, { concurrency: 16 })
    for (const key of keys) expect((yield* kv.get(key))._tag).toBe("Some")
  })
)

const leaderOf = Effect.fnUntraced(function* (
  nodes: ReadonlyArray<Effect.Success<ReturnType<typeof serve>>>
) {
  const answer = yield* InProcess.run(["status", "--json", "-e", nodes[0]!.place.url])
  const [{ status }] = JSON.parse(answer.outputLines.join("\n")) as [{ status: { leader: string } }]
  return nodes.find(({ place }) => place.id === status.leader)!
})
