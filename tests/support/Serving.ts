/**
 * Starts the nodes of a cluster on this host, each as a real `effect-raft serve` process, so that a test can
 * stop and restart them one by one. {@link nodeSpecs} plans the cluster, and {@link serve} starts one of its
 * nodes. The processes are killed, and their directories removed, when the test's Scope closes.
 *
 * A _native client_ is one that uses the library's own protocol over TCP, and not HTTP or the etcd API.
 */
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

/** The addresses, directory and flags of one node. Serving the same spec again restarts that node. */
export interface NodeSpec {
  readonly id: string
  /** The URL of its HTTP API. */
  readonly url: string
  /** Its data directory. */
  readonly directory: string
  readonly httpPort: number
  /** The port at which the other nodes reach it. */
  readonly peerPort: number
  /** The port for native clients, which is open only if the node is started with {@link clientsFlag}. */
  readonly clientsPort: number
  /** The port for the etcd API, which is open only if the test passes `--etcd` with it. */
  readonly etcdPort: number
  /** The flags of `serve` for the node's id, directory, addresses and timeouts, and for the members. */
  readonly flags: ReadonlyArray<string>
}

/** The flag with which a node listens at its `clientsPort`. */
export const clientsFlag = ({ clientsPort }: NodeSpec) => ["--clients", `127.0.0.1:${clientsPort}`]

/** A native client for the key-value store of a node that was started with {@link clientsFlag}. */
export const connect = ({ clientsPort }: NodeSpec) =>
  Layer.build(
    Layer.provide(
      Kv.layer,
      NodeRaft.layerClient(KvMachine, { endpoints: [`127.0.0.1:${clientsPort}`], ...LongTimeouts.client })
    )
  ).pipe(Effect.map(Context.get(Kv)))

/**
 * Plans the nodes n1, n2, … of a new cluster, with free ports and new directories. It starts nothing. By
 * default their timeouts are so long that a busy host causes no election.
 */
export const nodeSpecs = Effect.fnUntraced(function* (
  count: number,
  timeoutFlags: ReadonlyArray<string> = LongTimeouts.flagsFor(count)
) {
  const root = yield* Command.temporaryDirectory
  // The ports are laid out as for `effect-raft up`: node n has the base port plus n, 100 + n, 200 + n and 300
  // + n.
  const basePort = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, count)))
  const nodeNumbers = Array.from({ length: count }, (_, index) => index + 1)
  const memberFlags = nodeNumbers.flatMap((n) => ["--member", `n${n}=127.0.0.1:${basePort + n}`])
  return nodeNumbers.map((n): NodeSpec => {
    const id = `n${n}`
    const peerPort = basePort + n
    const httpPort = basePort + 100 + n
    const directory = NodePath.join(root, id)
    const identityFlags = ["--node-id", id, "--directory", directory]
    const listenFlags = ["--listen", `127.0.0.1:${peerPort}`, "--http", `127.0.0.1:${httpPort}`]
    return {
      id,
      url: `http://127.0.0.1:${httpPort}`,
      directory,
      httpPort,
      peerPort,
      clientsPort: basePort + 200 + n,
      etcdPort: basePort + 300 + n,
      flags: [...identityFlags, ...listenFlags, ...timeoutFlags, ...memberFlags]
    }
  })
})

/** Like {@link nodeSpecs}, but with the default timeouts that users have. The fault tests use this. */
export const nodeSpecsWithDefaults = (count: number) => nodeSpecs(count, [])

/** Starts a node, and waits until it prints that it is ready. Fails if the process exits before that. */
export const serve = (spec: NodeSpec) => serveWith(spec, [])

/** Like {@link serve}, but with further flags, and with options for the process. */
export const serveWith = Effect.fnUntraced(function* (
  spec: NodeSpec,
  extraFlags: ReadonlyArray<string>,
  options?: Command.StartOptions
) {
  const running = yield* Command.start(["serve", ...spec.flags, ...extraFlags], "", options)
  yield* running.waitForOutput(
    new RegExp(`^node ${spec.id} ready: ${spec.url}, peers at 127.0.0.1:${spec.peerPort}(, .*)?$`, "m")
  )
  return running
})
