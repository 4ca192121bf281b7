/**
 * A cluster whose nodes run different releases of the library, for `upgrade.e2e.test.ts`. Each of its three
 * nodes is a process that runs the application in the folder `upgrade`, from the checkout of some release.
 * The clients are those of this commit.
 *
 * The nodes regularly compare _digests_, which are hashes of their states. A node that is outvoted stops,
 * which is how the test notices that two releases have computed different states.
 */
import * as Admin from "@effect-raft/node/Admin"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { expect } from "@effect/vitest"
import * as Cache from "effect/Cache"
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
import * as Programs from "../support/Programs.ts"
import { machines, Memory, Sql } from "./upgrade/Machines.ts"

const nodeIds = ["n1", "n2", "n3"] as const
type NodeId = (typeof nodeIds)[number]

/** It is short because `Outcomes.ts` waits for a session to expire. */
export const sessionTimeoutMillis = 4_000

const config = {
  ...LongTimeouts.config,
  // The nodes compare their digests often, because the test waits for a comparison after each outcome.
  consistencyCheckInterval: 100,
  sessionTimeout: sessionTimeoutMillis,
  // A few commands fill the database.
  diskQuotaBytes: 1_000_000
}

export type MixedCluster = Effect.Success<ReturnType<typeof make>>

/**
 * Starts each node from the directory that `checkouts` names for it, and waits until all are ready. They are
 * killed when the Scope closes. `program` is the file in the folder `upgrade` that they run.
 */
export const make = Effect.fnUntraced(function* (
  checkouts: Readonly<Record<NodeId, string>>,
  program: "node.ts" | "webhook-node.ts" | "workflow-node.ts" = "node.ts"
) {
  const root = yield* Command.temporaryDirectory
  const { addresses } = Command
  const [members, clientAddresses, httpAddresses] = yield* Effect.all([addresses, addresses, addresses])
  const runnerAddresses = yield* addresses
  const urlOf = (nodeId: NodeId) => `http://${httpAddresses[nodeId]}`
  /** The processes that should be running. `stop` removes a process before it sends the signal. */
  const running = new Map<NodeId, Command.Running>()
  /** The bundle of the program from each of the two checkouts. */
  const bundles = yield* Cache.make({
    capacity: 2,
    lookup: (checkout: string) => Programs.bundle(NodePath.join(checkout, "tests/release/upgrade", program))
  })
  const unexpectedStop = yield* Deferred.make<never, Error>()

  /** Starts a node, and waits until it is ready. Fails if any node stops unexpectedly in the meantime. */
  const start = Effect.fnUntraced(function* (nodeId: NodeId, checkout: string, extraConfig?: object) {
    const options = {
      nodeId,
      members,
      directory: NodePath.join(root, nodeId),
      clients: clientAddresses[nodeId],
      http: httpAddresses[nodeId],
      config: { ...config, ...extraConfig }
    }
    const node = yield* Command.start([nodeId, JSON.stringify(options), runnerAddresses[nodeId]], "", {
      program: yield* Cache.get(bundles, checkout)
    })
    running.set(nodeId, node)
    const reportIfUnexpected = (code: number | string) =>
      running.get(nodeId) === node
        ? Deferred.fail(unexpectedStop, new Error(`${nodeId} has stopped with ${code}`))
        : Effect.void
    yield* Effect.forkScoped(Effect.flatMap(node.ended, reportIfUnexpected))
    const ready = Effect.andThen(Http.awaitListening(urlOf(nodeId)), Http.awaitReady(urlOf(nodeId)))
    yield* Effect.raceFirst(ready, Deferred.await(unexpectedStop))
  })

  /** Sends the signal, waits until the process has ended, and returns its exit code or signal. */
  const stop = (nodeId: NodeId, signal: NodeJS.Signals) =>
    Effect.suspend(() => {
      const node = running.get(nodeId)!
      running.delete(nodeId)
      node.kill(signal)
      return node.ended
    })

  yield* Effect.forEach(nodeIds, (nodeId) => start(nodeId, checkouts[nodeId]), { concurrency: 3 })
  const admin = yield* Effect.provide(Admin.make({ endpoints: nodeIds.map(urlOf) }), FetchHttpClient.layer)
  const clientOptions = { endpoints: Object.values(clientAddresses), ...LongTimeouts.client }
  const services = yield* Layer.build(NodeRaft.layerClient(machines, clientOptions))
  const kv = Context.get(services, KvMachine)

  /**
   * The last log index at which a majority is known to have had the same digests as this node. The node
   * records that in its data directory.
   */
  const readConfirmedIndex = (nodeId: NodeId): number => {
    const identity = NodeFs.readFileSync(NodePath.join(root, nodeId, "store.identity"), "utf8")
    return (JSON.parse(identity) as { digests?: { index: number } }).digests?.index ?? 0
  }

  return {
    /** The folder that contains the data directories. */
    root,
    urlOf,
    admin,
    clientOptions,
    kv,
    memory: Context.get(services, Memory),
    sql: Context.get(services, Sql),
    /** Fails when a node stops that the test has not stopped. */
    stopped: Deferred.await(unexpectedStop),
    /**
     * Stops a node cleanly, and starts it from `checkout` with the same data directory. The new process
     * replays the log, and compares the result with the digests that the old one has recorded.
     */
    deploy: Effect.fnUntraced(function* (nodeId: NodeId, checkout: string, extraConfig?: object) {
      expect(yield* stop(nodeId, "SIGTERM")).toBe(0)
      yield* start(nodeId, checkout, extraConfig)
    }),
    /** Kills a node, and starts it from `checkout` with the same data directory. */
    crash: (nodeId: NodeId, checkout: string) =>
      Effect.andThen(stop(nodeId, "SIGKILL"), start(nodeId, checkout)),
    /**
     * Waits until a majority has confirmed each node's digests of the state as it is now. One of the three is
     * the only node with its release, so its majority must include a node of the other release.
     */
    awaitConfirmedDigests: Effect.gen(function* () {
      // Digests are computed only at log entries, so this keeps writing. The write uses no session, because
      // it would otherwise acknowledge earlier replies, which the nodes would drop before comparing them.
      const write = kv.Put({ key: "tick", value: new Uint8Array() }, { exactlyOnce: false })
      const index = yield* write
      const isConfirmed = () => nodeIds.every((nodeId) => readConfirmedIndex(nodeId) >= index)
      yield* Command.until(Effect.map(write, isConfirmed))
    })
  }
})
