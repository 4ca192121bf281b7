/**
 * Tests the cases in which a web server's process runs, but its `/readyz` must answer 503, so that a proxy
 * sends it no more requests. The nodes run in this process, with real files, TCP and time.
 */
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

/** Starts a web server on this node or remote client, and returns its URL. */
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

const readyzStatus = (url: string) => Effect.map(Http.request("GET", `${url}/readyz`), ({ status }) => status)

// The _declared_ members are those that the cluster should have. The autopilot reads them from its member
// source, and replaces the others.
scenario(
  "a member that is no longer declared is not ready on its web server and admin API, but still answers",
  () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const { n1, n2, n3 } = yield* addresses
      const adminAddresses = yield* addresses
      const members = { n1, n2 }
      let declared: Record<string, string> = members
      const source = Layer.succeed(Autopilot.MemberSource, { read: Effect.sync(() => declared) })
      const start = (nodeId: "n1" | "n2") =>
        serve(
          NodeRaft.layer(Counter, {
            nodeId,
            members,
            directory: `${directory}/${nodeId}`,
            http: adminAddresses[nodeId],
            // A member counts as undeclared only after ten election timeouts, so keep them short.
            config: { ...LongTimeouts.config, electionTimeout: 1_000 },
            autopilot: { source }
          })
        )
      const [staying, leaving] = yield* Effect.all([start("n1"), start("n2")], { concurrency: 2 })
      yield* Effect.forEach([staying, leaving, `http://${adminAddresses.n2}`], Http.awaitReady)

      // n3 is to replace n2. It never starts, so n2 stays a voter.
      declared = { n1, n3 }
      yield* until(Effect.map(readyzStatus(leaving), (status) => status === 503))
      expect(yield* readyzStatus(`http://${adminAddresses.n2}`)).toBe(503)
      expect((yield* Http.request("GET", `${leaving}/counter/Total`)).text).toBe("0")
      yield* Http.awaitReady(staying)
    })
)

scenario(
  "after its cluster is replaced, a separate web process is not ready, and its pages mark their data as stale",
  () =>
    Effect.gen(function* () {
      const { n1, n2: clients } = yield* addresses
      /**
       * Each cluster has the same addresses, but a new directory. Like a restored cluster, it therefore has a
       * new id, and refuses the clients of the previous one.
       */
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

      // Start the first cluster, and a web server that is its remote client.
      const firstClusterScope = yield* Scope.fork(yield* Effect.scope)
      const firstCluster = yield* Scope.provide(createCluster, firstClusterScope)
      yield* Caller.asServer(Context.get(firstCluster, Counter).Increment())
      const startWeb = serve(NodeRaft.layerClient(Counter, { ...LongTimeouts.client, endpoints: [clients] }))
      const url = yield* startWeb
      yield* Http.awaitReady(url)

      // A page and an event stream follow the total.
      const registry = Context.get(yield* Layer.build(AtomRegistry.layer), AtomRegistry.AtomRegistry)
      const page = MachineAtoms.make(contract, { urls: [`${url}/counter`] })
      const total = page.live("Total", {})
      registry.mount(total)
      registry.mount(page.isConnected)
      expect(yield* AtomRegistry.getResult(registry, total)).toBe(1)
      const events = yield* Effect.promise(() => fetch(`${url}/counter/Total/changes`))

      // Replace the cluster. An atom that is `waiting` has a value that may be out of date.
      yield* Scope.close(firstClusterScope, Exit.void)
      yield* createCluster
      yield* until(Effect.sync(() => registry.get(total).waiting && !registry.get(page.isConnected)))
      // `text` returns only once the event stream has ended.
      expect(yield* Effect.promise(() => events.text())).toContain("data: 1\n")
      expect((yield* Http.request("GET", `${url}/counter/Total`)).status).toBe(503)
      expect(yield* readyzStatus(url)).toBe(503)

      // A new web server is accepted. The page, which knows only the old one, stays disconnected.
      yield* Http.awaitReady(yield* startWeb)
      expect(registry.get(total).waiting).toBe(true)
      expect(registry.get(page.isConnected)).toBe(false)
    })
)
