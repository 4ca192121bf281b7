/**
 * Tests what the _gateway_ accepts: the dashboard that `effect-raft up` serves from its own process, with
 * buttons that kill and start nodes. The gateway is real. Its only node is a fake HTTP server.
 *
 * The gateway cannot check a user itself, so it asks a node. Most tests here are about who is let in while no
 * node answers (see `GatewayAccess.ts`). The gateway identifies a client by its `Authorization` header.
 */
import { expect, it } from "@effect/vitest"
import * as Kv from "@effect-raft/kv/Kv"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import * as Dashboard from "../src/Dashboard.ts"

/** The gateway's status for a fault that it has injected. */
const accepted = 204
/** The gateway's status for a client that no node can check. */
const unavailable = 503

/** The headers of one client. Requests without them come from another, anonymous client. */
const ann = { authorization: "Bearer ann" }

/**
 * Starts a gateway in front of one fake node. `postFault` sends the request of a "Kill" or "Start" button,
 * and returns the HTTP status.
 */
const startGateway = Effect.gen(function* () {
  const node = {
    /** If true, the node authorizes everybody. Otherwise it responds with 500, which decides nothing. */
    answers: true,
    /** Whether the gateway takes the node's process for ended, and so does not ask it. */
    isDown: false
  }
  const server = Http.createServer((_, response) => response.writeHead(node.answers ? 200 : 500).end())
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => {
      server.listen(0, "127.0.0.1", () => resume(Effect.void))
    }),
    () => Effect.sync(() => server.close().closeAllConnections())
  )
  const gateway = Dashboard.layerGateway({
    nodes: () => [{ id: "n1", url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }],
    stateOf: () => (node.isDown ? "down" : undefined),
    cut: () => [],
    cause: ({ _tag }) =>
      Effect.sync(() => {
        node.isDown = _tag === "Kill"
      })
  })
  const layer = Layer.provideMerge(gateway, NodeHttp.layerServer({ listen: "127.0.0.1:0" }))
  const { url } = Context.get(yield* Layer.build(layer), NodeHttp.Server)
  const postFault = (_tag: "Kill" | "Start", clientHeaders: Record<string, string> = {}) =>
    Effect.promise(async () => {
      const headers = { ...clientHeaders, "content-type": "application/json" }
      const body = JSON.stringify({ _tag, node: "n1" })
      return (await fetch(`${url}/faults`, { method: "POST", headers, body })).status
    })
  return { node, url, postFault }
})

it.live(
  "the gateway does not start if a node uses TLS, because it would not check that node's certificate role",
  () =>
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

it.live("while no node answers, a client is rejected, even one that was authorized earlier", () =>
  Effect.gen(function* () {
    const { node, postFault } = yield* startGateway
    node.answers = false
    expect(yield* postFault("Kill")).toBe(unavailable)

    // The node authorizes the client once.
    node.answers = true
    expect(yield* postFault("Start")).toBe(accepted)

    // That does not help the client later, whether the node fails to answer or has crashed.
    node.answers = false
    expect(yield* postFault("Kill")).toBe(unavailable)
    node.isDown = true
    expect(yield* postFault("Start")).toBe(unavailable)
  })
)

it.live("only the client that has killed the last node can start it again", () =>
  Effect.gen(function* () {
    const { postFault } = yield* startGateway
    expect(yield* postFault("Kill", ann)).toBe(accepted)
    expect(yield* postFault("Start")).toBe(unavailable)
    expect(yield* postFault("Start", ann)).toBe(accepted)
  })
)

it.live("after the last node has crashed, only a client with an open page can start it again", () =>
  Effect.gen(function* () {
    const { node, postFault, url } = yield* startGateway
    // Ann opens the page's event stream while the node can still authorize her.
    const page = yield* Effect.promise(() => fetch(`${url}/events`, { headers: ann }))
    const events = page.body!.getReader()
    yield* Effect.addFinalizer(() => Effect.promise(() => events.cancel()))
    yield* Effect.promise(() => events.read())

    node.isDown = true
    expect(yield* postFault("Start")).toBe(unavailable)
    expect(yield* postFault("Start", ann)).toBe(accepted)
  })
)

it.live("the gateway has the same limit on a body as the nodes of `effect-raft up`", () =>
  Effect.gen(function* () {
    const { url } = yield* startGateway
    const put = (bytes: number) =>
      Effect.promise(async () => {
        const response = await fetch(`${url}/kv/a`, { method: "PUT", body: new Uint8Array(bytes) })
        return response.text()
      })
    // The fake node never reports its state, so the gateway finds no node to forward to. That error shows
    // that it has accepted the body.
    expect(yield* put(Kv.maxCommandBytes)).toContain("No member of the cluster is responding")
    expect(yield* put(Kv.maxCommandBytes + 1)).toContain("BodyTooLarge")
  })
)
