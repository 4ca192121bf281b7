/** Three nodes with the etcd API, which a test can kill and restart. */
import type { EtcdClient } from "@effect-raft/etcd/EtcdClient"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Serving from "../support/Serving.ts"
import * as Programs from "./Programs.ts"

const mebibyte = 1024 * 1024
export const historyBytes = (Programs.isShort ? 8 : 64) * mebibyte

export const serve = (place: Serving.NodeSpec) =>
  Serving.serveWith(place, [
    ...["--etcd", `127.0.0.1:${place.etcdPort}`],
    ...["--history", `${historyBytes / mebibyte}`]
  ])

const startNode = Effect.fnUntraced(function* (place: Serving.NodeSpec) {
  let running = yield* serve(place)
  const url = Programs.urlOf(place)
  const client = yield* Programs.connect(url)
  return {
    place,
    url,
    client,
    kill: Effect.suspend(() => {
      running.kill("SIGKILL")
      return running.ended
    }),
    restart: Effect.gen(function* () {
      running = yield* serve(place)
      yield* Programs.eventually(client.call("Range", { key: Uint8Array.of(0) }))
    })
  }
})

export const start = Effect.gen(function* () {
  const nodes = yield* Effect.forEach(yield* Serving.nodeSpecs(3), startNode, { concurrency: "unbounded" })
  const leaders = Effect.filter(nodes, ({ client }) =>
    Effect.match(client.call("Status", {}), {
      onFailure: () => false,
      onSuccess: ({ header, leader }) => leader === header!.member_id
    })
  )
  return {
    nodes,
    endpoints: nodes.map(({ url }) => url).join(","),
    leader: Effect.map(
      Programs.eventually(leaders, ({ length }) => length === 1),
      ([leader]) => leader!
    )
  }
})

export type Store = Effect.Success<typeof start>

/** Changes keys that no client cares about, 100 in each transaction. */
export const writeNoise = (client: EtcdClient, changes: number, valueBytes = 64) => {
  const success = Arr.makeBy(100, (at) => ({
    request: {
      _tag: "request_put" as const,
      value: { key: Buffer.from(`noise/${at}`), value: Buffer.alloc(valueBytes) }
    }
  }))
  const write = client.call("Txn", { success })
  return Effect.replicateEffect(write, changes / 100, { concurrency: 4, discard: true })
}
