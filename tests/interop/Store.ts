/**
 * Starts a cluster of our key-value store for the tests of etcd's clients. Its three nodes are real processes
 * that serve etcd's API, and a test can kill and restart each of them.
 */
import type { EtcdClient } from "@effect-raft/etcd/EtcdClient"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Serving from "../support/Serving.ts"
import * as Programs from "./Programs.ts"

const mebibyte = 1024 * 1024

/**
 * The size of each node's change history: the recent changes that it keeps for watches and for reads at past
 * revisions.
 */
export const historyBytes = (Programs.isShort ? 8 : 64) * mebibyte

/** Starts the process of one node, with etcd's API and a change history of {@link historyBytes}. */
export const serve = (spec: Serving.NodeSpec) =>
  Serving.serveWith(spec, [
    ...["--etcd", `127.0.0.1:${spec.etcdPort}`],
    ...["--history", `${historyBytes / mebibyte}`]
  ])

/**
 * Starts a node, and waits until it serves linearizable reads, for which it needs a majority to be running.
 */
const startNode = Effect.fnUntraced(function* (spec: Serving.NodeSpec) {
  // The node's current process. `restart` replaces it.
  let running = yield* serve(spec)
  const url = Programs.etcdUrlOf(spec)
  const client = yield* Programs.connect(url)
  return {
    /** The node's id, directory and ports. */
    spec,
    /** The URL of its etcd API. `spec.url` is that of its HTTP API. */
    url,
    client,
    /** Kills the process, and waits until it has ended. */
    kill: Effect.suspend(() => {
      running.kill("SIGKILL")
      return running.ended
    }),
    /** Starts the killed node on its old directory, and waits until it serves linearizable reads. */
    restart: Effect.gen(function* () {
      running = yield* serve(spec)
      yield* Programs.eventually(client.call("Range", { key: Uint8Array.of(0) }))
    })
  }
})

/** Starts a new cluster, and waits until all of its nodes serve linearizable reads. */
export const start = Effect.gen(function* () {
  const nodes = yield* Effect.forEach(yield* Serving.nodeSpecs(3), startNode, { concurrency: "unbounded" })
  /** The nodes that answer, and say that they are the leader. */
  const leaders = Effect.filter(nodes, ({ client }) =>
    Effect.match(client.call("Status", {}), {
      onFailure: () => false,
      onSuccess: ({ header, leader }) => leader === header!.member_id
    })
  )
  return {
    nodes,
    /** The URLs of all nodes, separated by commas, as etcdctl and Kubernetes take them. */
    endpoints: nodes.map(({ url }) => url).join(","),
    /** Waits until exactly one node says that it is the leader, and returns that node. */
    leader: Effect.map(
      Programs.eventually(leaders, ({ length }) => length === 1),
      ([leader]) => leader!
    )
  }
})

export type Store = Effect.Success<typeof start>

const putsPerTransaction = 100

/**
 * Makes `changes` writes to keys under `noise/`, which no client under test cares about. Tests use this to
 * fill the change history.
 */
export const writeNoise = (client: EtcdClient, changes: number, valueBytes = 64) => {
  const puts = Arr.makeBy(putsPerTransaction, (index) => ({
    request: {
      _tag: "request_put" as const,
      value: { key: Buffer.from(`noise/${index}`), value: Buffer.alloc(valueBytes) }
    }
  }))
  // A transaction without conditions always runs its `success` branch.
  const transaction = client.call("Txn", { success: puts })
  return Effect.replicateEffect(transaction, changes / putsPerTransaction, { concurrency: 4, discard: true })
}
