import { type AddressInfo, createServer } from "node:net"
import { Context, Effect, Layer } from "effect"
import { RaftStorage, RaftTransport } from "@effect-raft/core"
import { RaftTransportContract } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Counter } from "./Counter.ts"
import * as WebSocketTransport from "./WebSocketTransport.ts"

/** Makes a _site_: a transport on a free port, and the address at which peers reach it. */
const makeSite = Effect.callback<RaftTransportContract.Site>((resume) => {
  // Listen on port 0, so that the system picks a free port, and then release that port for the transport.
  const probe = createServer().listen(0, "127.0.0.1", () => {
    const { port } = probe.address() as AddressInfo
    const transport = WebSocketTransport.make("127.0.0.1", port)
    probe.close(() => resume(Effect.succeed({ transport, address: `127.0.0.1:${port}` })))
  })
})

for (const { name, run } of RaftTransportContract.cases(Effect.succeed(makeSite))) it.live(name, () => run)

it.live("three nodes form a cluster", () =>
  Effect.gen(function* () {
    const sites = yield* Effect.all({ n1: makeSite, n2: makeSite, n3: makeSite })
    const members = { n1: sites.n1.address, n2: sites.n2.address, n3: sites.n3.address }
    const [n1, n2] = yield* Effect.forEach(Object.entries(sites), ([nodeId, { transport }]) =>
      Counter.layer({ nodeId, members }).pipe(
        Layer.provide([Layer.succeed(RaftTransport.RaftTransport, transport), RaftStorage.layerMemory]),
        Layer.build,
        Effect.map(Context.get(Counter))
      )
    )
    yield* n1!.Increment({ by: 2 })
    assert.strictEqual(yield* n2!.state(), 2)
  })
)
