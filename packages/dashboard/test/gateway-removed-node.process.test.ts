/**
 * Tests that the _gateway_, the dashboard that `effect-raft up` serves from its own process, leaves a removed
 * node alone. The gateway is real. Its nodes are fake HTTP servers, none of which leads: n1 has been removed
 * but still runs, and n2 is a voter. n1 comes first in the gateway's list.
 */
import { expect, it } from "@effect/vitest"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import * as Dashboard from "../src/Dashboard.ts"
import { type Report, reportsPath } from "../src/internal/Report.ts"
import * as moments from "./support/moments.ts"

const reportOf = (id: string): Report => ({
  clusterName: "shop",
  node: { ...moments.frames[0]!.nodes[0]!, id, role: "Follower", leader: null },
  members: ["n2", "n3"].map((member) => ({ id: member, url: null, membership: "voter" })),
  machines: [],
  keys: 0,
  writes: [],
  sent: {},
  notes: []
})

/** Starts a node that streams its report, and answers all other requests with `status` and its id. */
const startNode = Effect.fnUntraced(function* (id: string, status: number) {
  const server = Http.createServer((request, response) => {
    if (request.url !== reportsPath) {
      response.writeHead(status).end(id)
      return
    }
    const report = () => response.write(`${JSON.stringify(reportOf(id))}\n`)
    report()
    const timer = setInterval(report, 200)
    response.on("close", () => clearInterval(timer))
  })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => {
      server.listen(0, "127.0.0.1", () => resume(Effect.void))
    }),
    () => Effect.sync(() => server.close().closeAllConnections())
  )
  return { id, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
})

/**
 * Starts the gateway, and returns its URL. Authentication was enabled after the removal, so n1 lets everybody
 * in, and n2 asks for a password.
 */
const startGateway = Effect.gen(function* () {
  const nodes = [yield* startNode("n1", 200), yield* startNode("n2", 401)]
  const gateway = Dashboard.layerGateway({
    nodes: () => nodes,
    stateOf: () => undefined,
    cause: () => Effect.void
  })
  const layer = Layer.provideMerge(gateway, NodeHttp.layerServer({ listen: "127.0.0.1:0" }))
  return Context.get(yield* Layer.build(layer), NodeHttp.Server).url
})

it.live("without a leader, the gateway forwards reads and writes to a member, not to a removed node", () =>
  Effect.gen(function* () {
    const url = yield* startGateway
    for (const method of ["GET", "DELETE"]) {
      const answeredBy = yield* Effect.promise(async () => (await fetch(`${url}/kv/a`, { method })).text())
      expect(answeredBy).toBe("n2")
    }
  })
)

it.live("the gateway refuses a client that a member refuses, although a removed node would let it in", () =>
  Effect.gen(function* () {
    const url = yield* startGateway
    const { status } = yield* Effect.promise(() =>
      fetch(`${url}/faults`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ _tag: "Kill", node: "n2" })
      })
    )
    expect(status).toBe(401)
  })
)
