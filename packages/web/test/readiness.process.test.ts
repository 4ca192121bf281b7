/** When a web server must get no requests although its process runs. The nodes have files and TCP. */
import { Caller, StateMachine } from "@effect-raft/core"
import * as Autopilot from "@effect-raft/node/Autopilot"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import { Context, Effect, Exit, Layer, Schema, Scope } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import { AtomRegistry } from "effect/reactivity"
import { addresses, scenario, temporaryDirectory, until } from "../../../tests/support/Command.ts"
import * as Http from "../../../tests/support/Http.ts"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as MachineAtoms from "../src/MachineAtoms.ts"
import * as MachineWeb from "../src/MachineWeb.ts"
import * as WebServer from "../src/WebServer.ts"

const contract = { commands: { Increment: {} }, queries: { Total: { success: Schema.Int } } }

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Increment: { allow: () => true, apply: (total) => ({ state: total + 1 }) } },
  queries: { Total: { success: Schema.Int, allow: () => true, read: (total) => total } }
}) {}

/** Returns the URL of a web server on this node or client. */
const serve = <E>(machine: Layer.Layer<Counter, E>) =>
  HttpRouter.serve(
    MachineWeb.layer("counter", contract, Counter, { caller: () => Effect.succeed(Caller.web(null)) }),
    { disableLogger: true, disableListenLog: true }
  ).pipe(
    Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })),
    Layer.provide(machine),
    Layer.build,
    Effect.map((context) => HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address))
  )

const readyz = (url: string) => Effect.map(Http.request("GET", `${url}/readyz`), ({ status }) => status)

scenario("a member that is no longer declared is not ready, on its web server and on its admin API", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const [{ n1, n2, n3 }, http] = [yield* addresses, yield* addresses]
    const members = { n1, n2 }
    let declared: Record<string, string> = members
    const source = Layer.succeed(Autopilot.MemberSource, { read: Effect.sync(() => declared) })
    const start = (nodeId: "n1" | "n2") =>
      serve(
        NodeRaft.layer(Counter, {
          nodeId,
          members,
          directory: `${directory}/${nodeId}`,
          http: http[nodeId],
          // The test waits for ten election timeouts.
          config: { ...LongTimeouts.config, electionTimeout: 1_000 },
          autopilot: { source }
        })
      )
    const [staying, leaving] = yield* Effect.all([start("n1"), start("n2")], { concurrency: 2 })
    yield* Effect.forEach([staying, leaving, `http://${http.n2}`], Http.awaitReady)

    // n2 stays a voter, because its successor never starts.
    declared = { n1, n3 }
    yield* until(Effect.map(readyz(leaving), (status) => status === 503))
    expect(yield* readyz(`http://${http.n2}`)).toBe(503)
    expect((yield* Http.request("GET", `${leaving}/counter/Total`)).text).toBe("0")
    yield* Http.awaitReady(staying)
  })
)

scenario(
  "a separate web process that a new cluster refuses is not ready, and shows no state as current",
  () =>
    Effect.gen(function* () {
      const { n1, n2: clients } = yield* addresses
      /** Like a restored cluster, one that is created in a new directory has a new id. */
      const createCluster = Effect.flatMap(temporaryDirectory, (directory) =>
        Layer.build(
          NodeRaft.layer(Counter, {
            nodeId: "n1",
            members: { n1 },
            directory,
            clients,
            config: LongTimeouts.soleConfig
          })
        )
      )
      const lost = yield* Scope.fork(yield* Effect.scope)
      yield* Context.get(yield* Scope.provide(createCluster, lost), Counter).Increment()
      const startWeb = serve(NodeRaft.layerClient(Counter, { ...LongTimeouts.client, endpoints: [clients] }))
      const url = yield* startWeb
      yield* Http.awaitReady(url)
      const registry = Context.get(yield* Layer.build(AtomRegistry.layer), AtomRegistry.AtomRegistry)
      const page = MachineAtoms.make(contract, { urls: [`${url}/counter`] })
      const total = page.live("Total", {})
      registry.mount(total)
      registry.mount(page.isConnected)
      expect(yield* AtomRegistry.getResult(registry, total)).toBe(1)
      const events = yield* Effect.promise(() => fetch(`${url}/counter/Total/changes`))

      yield* Scope.close(lost, Exit.void)
      yield* createCluster
      yield* until(Effect.sync(() => registry.get(total).waiting && !registry.get(page.isConnected)))
      // The stream of events ends.
      expect(yield* Effect.promise(() => events.text())).toContain("data: 1\n")
      expect((yield* Http.request("GET", `${url}/counter/Total`)).status).toBe(503)
      expect(yield* readyz(url)).toBe(503)
      yield* Http.awaitReady(yield* startWeb)
      expect([registry.get(total).waiting, registry.get(page.isConnected)]).toEqual([true, false])
    })
)
