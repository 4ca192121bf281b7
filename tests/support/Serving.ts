/** Nodes that are started one by one: the `serve` command with the flags of a small cluster. */
import * as NodePath from "node:path"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "./Command.ts"

export interface NodeSpec {
  readonly id: string
  readonly url: string
  readonly directory: string
  readonly httpPort: number
  readonly peerPort: number
  /** The port for native clients, used if `serve` gets the flag for it. */
  readonly clientsPort: number
  /** The port for the etcd API, used if `serve` gets the flag for it. */
  readonly etcdPort: number
  /** The flags of `serve`. */
  readonly flags: ReadonlyArray<string>
}

/** The flag with which a node listens at its `clientsPort`. */
export const clientsFlag = ({ clientsPort }: NodeSpec) => ["--clients", `127.0.0.1:${clientsPort}`]

/** A native client of a node that has {@link clientsFlag}. */
export const connect = ({ clientsPort }: NodeSpec) =>
  Layer.build(
    Layer.provide(
      Kv.layer,
      NodeRaft.layerClient(KvMachine, { endpoints: [`127.0.0.1:${clientsPort}`], ...LongTimeouts.client })
    )
  ).pipe(Effect.map(Context.get(Kv)))

/**
 * Describes the nodes of a new cluster: free ports and new directories. `timing` are the flags for their
 * timeouts.
 */
export const nodeSpecs = Effect.fnUntraced(function* (
  count: number,
  timing: ReadonlyArray<string> = LongTimeouts.flagsFor(count)
) {
  const root = yield* Command.temporaryDirectory
  const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, count)))
  const ids = Array.from({ length: count }, (_, at) => `n${at + 1}`)
  const members = ids.flatMap((id, at) => ["--member", `${id}=127.0.0.1:${base + at + 1}`])
  return ids.map((id, at): NodeSpec => {
    const peerPort = base + at + 1
    const httpPort = base + 101 + at
    const clientsPort = base + 201 + at
    const directory = NodePath.join(root, id)
    const own = ["--node-id", id, "--directory", directory]
    const listen = ["--listen", `127.0.0.1:${peerPort}`, "--http", `127.0.0.1:${httpPort}`]
    return {
      id,
      url: `http://127.0.0.1:${httpPort}`,
      directory,
      httpPort,
      peerPort,
      clientsPort,
      etcdPort: base + 301 + at,
      flags: [...own, ...listen, ...timing, ...members]
    }
  })
})

/** Places whose nodes have the timeouts that users have, for the fault tests. */
export const nodeSpecsWithDefaults = (count: number) => nodeSpecs(count, [])

/** Starts a node and waits until it reports that it is ready. */
export const serve = (place: NodeSpec) => serveWith(place, [])

/** Starts a node with more flags and with options for its process. */
export const serveWith = Effect.fnUntraced(function* (
  place: NodeSpec,
  flags: ReadonlyArray<string>,
  options?: Command.StartOptions
) {
  const running = yield* Command.start(["serve", ...place.flags, ...flags], "", options)
  yield* running.waitForOutput(
    new RegExp(`^node ${place.id} ready: ${place.url}, peers at 127.0.0.1:${place.peerPort}(, .*)?$`, "m")
  )
  return running
})
