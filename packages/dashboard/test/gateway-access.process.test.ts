/** Whom the gateway of `effect-raft up` authorizes while no node can check a user. */
import { expect, it } from "@effect/vitest"
import * as Kv from "@effect-raft/kv/Kv"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import * as Dashboard from "../src/Dashboard.ts"

/** A gateway before one node, which authorizes everybody while it answers. */
const start = Effect.gen(function* () {
  const node = { answers: true, isDown: false }
  const server = Http.createServer((_, response) => response.writeHead(node.answers ? 200 : 500).end())
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void))),
    () => Effect.sync(() => server.close().closeAllConnections())
  )
  const gateway = Dashboard.layerGateway({
    nodes: () => [{ id: "n1", url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }],
    stateOf: () => (node.isDown ? "down" : undefined),
    cut: () => [],
    cause: ({ _tag }) => Effect.sync(() => (node.isDown = _tag === "Kill"))
  })
  const layer = Layer.provideMerge(gateway, NodeHttp.layerServer({ listen: "127.0.0.1:0" }))
  const { url } = Context.get(yield* Layer.build(layer), NodeHttp.Server)
  const cause = (_tag: "Kill" | "Start", as: Record<string, string> = {}) =>
    Effect.promise(async () => {
      const headers = { ...as, "content-type": "application/json" }
      const body = JSON.stringify({ _tag, node: "n1" })
      return (await fetch(`${url}/faults`, { method: "POST", headers, body })).status
    })
  return { node, url, cause }
})

it.live("a node with TLS is refused, because the gateway would not check its role", () =>
  Effect.gen(function* () {
    const nodes = () => [{ id: "n1", url: "https://127.0.0.1:7101" }]
    const { message } = yield* Dashboard.layerGateway({ nodes, stateOf: () => undefined }).pipe(
      Layer.provide(NodeHttp.layerServer({ listen: "127.0.0.1:0" })),
      Layer.build,
      Effect.flip
    )
    expect(message).toContain('nodes: invalid URL "https://127.0.0.1:7101"')
  })
)

const ann = { authorization: "Bearer ann" }

it.live("while no node answers, a client is rejected, also one that was authorized earlier", () =>
  Effect.gen(function* () {
    const { cause, node } = yield* start
    node.answers = false
    expect(yield* cause("Kill")).toBe(503)
    node.answers = true
    expect(yield* cause("Start")).toBe(204)
    node.answers = false
    expect(yield* cause("Kill")).toBe(503)
    node.isDown = true
    expect(yield* cause("Start")).toBe(503)
  })
)

it.live("only the client that has killed the last node can start it again", () =>
  Effect.gen(function* () {
    const { cause } = yield* start
    expect([yield* cause("Kill", ann), yield* cause("Start"), yield* cause("Start", ann)]).toEqual([
      204, 503, 204
    ])
  })
)

it.live("a client with an open page can start a node that has crashed", () =>
  Effect.gen(function* () {
    const { cause, node, url } = yield* start
    const page = yield* Effect.promise(() => fetch(`${url}/events`, { headers: ann }))
    const events = page.body!.getReader()
    yield* Effect.addFinalizer(() => Effect.promise(() => events.cancel()))
    yield* Effect.promise(() => events.read())
    node.isDown = true
    expect([yield* cause("Start"), yield* cause("Start", ann)]).toEqual([503, 204])
  })
)

it.live("the gateway refuses a body only if it is larger than what the nodes of the command accept", () =>
  Effect.gen(function* () {
    const { url } = yield* start
    const put = (bytes: number) =>
      Effect.promise(async () => {
        const response = await fetch(`${url}/kv/a`, { method: "PUT", body: new Uint8Array(bytes) })
        return response.text()
      })
    // The node sends no reports, so the gateway has no target for a body that it has accepted.
    expect(yield* put(Kv.maxCommandBytes)).toContain("No node is responding")
    expect(yield* put(Kv.maxCommandBytes + 1)).toContain("BodyTooLarge")
  })
)
