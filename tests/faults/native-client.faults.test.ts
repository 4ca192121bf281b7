/**
 * Tests that a remote client with sessions (`exactlyOnce`) hides the death of the leader from its callers. It
 * is a _native_ client, which uses the library's own protocol over TCP. The nodes are real processes.
 */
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

/** The value of every key. It contains each possible byte. */
const value = Uint8Array.from({ length: 256 }, (_, index) => index)

const writeCount = 640
/** The leader is killed when the write with this index is acknowledged, while others are in flight. */
const killAfterWrite = writeCount / 4

/** Starts a node that listens for native clients too. */
const serve = Effect.fnUntraced(function* (spec: Serving.NodeSpec) {
  const address = `127.0.0.1:${spec.clientsPort}`
  const running = yield* Command.start(["serve", ...spec.flags, "--clients", address])
  yield* running.waitForOutput(new RegExp(`^node ${spec.id} ready: .*, clients at ${address}$`, "m"))
  return { ...running, spec, address }
})

/** Asks the first node who leads, and returns that node. */
const leaderOf = Effect.fnUntraced(function* (
  nodes: ReadonlyArray<Effect.Success<ReturnType<typeof serve>>>
) {
  const answer = yield* InProcess.run(["status", "--json", "-e", nodes[0]!.spec.url])
  const [{ status }] = JSON.parse(answer.outputLines.join("\n")) as [{ status: { leader: string } }]
  return nodes.find(({ spec }) => spec.id === status.leader)!
})

scenario("with sessions, every write is acknowledged and kept although the leader is killed", () =>
  Effect.gen(function* () {
    const nodes = yield* Effect.forEach(yield* Serving.nodeSpecsWithDefaults(3), serve, { concurrency: 3 })
    const endpoints = nodes.map(({ address }) => address)
    const client = yield* Layer.build(
      Layer.provide(Kv.layer, KvMachine.layerClient({ endpoints, exactlyOnce: true })).pipe(
        Layer.provide(TcpClientTransport.layer())
      )
    )
    const kv = Context.get(client, Kv)
    // Once a write has succeeded, there is a leader.
    yield* kv.put("first", value)
    const leader = yield* leaderOf(nodes)

    // The test fails if any of these writes does.
    const keys = Array.from({ length: writeCount }, (_, index) => `key-${index}`)
    const write = (key: string, index: number) =>
      Effect.tap(kv.put(key, value), () =>
        Effect.sync(() => {
          if (index === killAfterWrite) leader.kill("SIGKILL")
        })
      )
    yield* Effect.forEach(keys, write, { concurrency: 16 })
    for (const key of keys) expect((yield* kv.get(key))._tag).toBe("Some")
  })
)
