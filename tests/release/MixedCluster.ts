/** Three processes of the application in `upgrade`, each of which runs from the checkout of some release. */
import * as Admin from "@effect-raft/node/Admin"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as Layer from "effect/Layer"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import { machines, Memory, Sql } from "./upgrade/Machines.ts"

const nodeIds = ["n1", "n2", "n3"] as const
type Id = (typeof nodeIds)[number]

export const sessionTimeoutMillis = 4_000

const config = {
  ...LongTimeouts.config,
  consistencyCheckInterval: 100,
  sessionTimeout: sessionTimeoutMillis,
  diskQuotaBytes: 1_000_000
}

export type MixedCluster = Effect.Success<ReturnType<typeof make>>

export const make = Effect.fnUntraced(function* (checkouts: Readonly<Record<Id, string>>) {
  const root = yield* Command.temporaryDirectory
  const { addresses } = Command
  const [members, clients, http] = yield* Effect.all([addresses, addresses, addresses])
  const urlOf = (nodeId: Id) => `http://${http[nodeId]}`
  const running = new Map<Id, Command.Running>()
  const stopped = yield* Deferred.make<never, Error>()

  const start = Effect.fnUntraced(function* (nodeId: Id, checkout: string, more?: object) {
    const own = { directory: NodePath.join(root, nodeId), clients: clients[nodeId], http: http[nodeId] }
    const options = { nodeId, members, ...own, config: { ...config, ...more } }
    const node = yield* Command.start([nodeId, JSON.stringify(options)], "", {
      program: NodePath.join(checkout, "tests/release/upgrade/node.ts"),
      env: { NODE_COMPILE_CACHE: NodePath.join(checkout, "node_modules/.cache/compiled") }
    })
    running.set(nodeId, node)
    const report = (code: number | string) =>
      running.get(nodeId) === node
        ? Deferred.fail(stopped, new Error(`${nodeId} has stopped with ${code}`))
        : Effect.void
    yield* Effect.forkScoped(Effect.flatMap(node.ended, report))
    const ready = Effect.andThen(Http.awaitListening(urlOf(nodeId)), Http.awaitReady(urlOf(nodeId)))
    yield* Effect.raceFirst(ready, Deferred.await(stopped))
  })

  const stop = (nodeId: Id, signal: NodeJS.Signals) =>
    Effect.suspend(() => {
      const node = running.get(nodeId)!
      running.delete(nodeId)
      node.kill(signal)
      return node.ended
    })

  yield* Effect.forEach(nodeIds, (nodeId) => start(nodeId, checkouts[nodeId]), { concurrency: 3 })
  const admin = yield* Effect.provide(Admin.make({ endpoints: nodeIds.map(urlOf) }), FetchHttpClient.layer)
  const clientOptions = { endpoints: Object.values(clients), ...LongTimeouts.client }
  const services = yield* Layer.build(NodeRaft.layerClient(machines, clientOptions))
  const kv = Context.get(services, KvMachine)

  /** A node records its digests whenever a majority has the same ones. */
  const readConfirmedIndex = (nodeId: Id): number => {
    const identity = NodeFs.readFileSync(NodePath.join(root, nodeId, "store.identity"), "utf8")
    return (JSON.parse(identity) as { digests?: { index: number } }).digests?.index ?? 0
  }

  return {
    admin,
    clientOptions,
    kv,
    memory: Context.get(services, Memory),
    sql: Context.get(services, Sql),
    /** Fails when a node stops that the test has not stopped. */
    stopped: Deferred.await(stopped),
    /** Restarts a node on its directory. It checks its replay against the digests of its last run. */
    deploy: Effect.fnUntraced(function* (nodeId: Id, checkout: string, more?: object) {
      expect(yield* stop(nodeId, "SIGTERM")).toBe(0)
      yield* start(nodeId, checkout, more)
    }),
    crash: (nodeId: Id, checkout: string) => Effect.andThen(stop(nodeId, "SIGKILL"), start(nodeId, checkout)),
    /**
     * Waits until a majority has confirmed each node's digests of the state as it is now. One node is alone
     * with its release, so only the other release can confirm it.
     */
    compareDigests: Effect.gen(function* () {
      // Digests are computed only at entries. This one is in no session, so it acknowledges no reply.
      const write = kv.Put({ key: "tick", value: new Uint8Array() }, { exactlyOnce: false })
      const index = yield* write
      const isConfirmed = () => nodeIds.every((nodeId) => readConfirmedIndex(nodeId) >= index)
      yield* Command.until(Effect.map(write, isConfirmed))
    })
  }
})
