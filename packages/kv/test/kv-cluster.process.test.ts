/**
 * Tests the key-value store's HTTP API on a cluster of three nodes, which run in this process on the real
 * clock. Each node serves HTTP on a real socket of its own. Their storage and the transport between them are
 * in memory.
 */
import type { RaftConfig } from "@effect-raft/core/RaftConfig"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { RaftTransport } from "@effect-raft/core/RaftTransport"
import * as MemoryStorage from "@effect-raft/core/internal/raft/memory/MemoryStorage"
import * as MemoryTransport from "@effect-raft/core/internal/raft/memory/MemoryTransport"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { Kv } from "../src/Kv.ts"
import * as KvHttp from "../src/KvHttp.ts"
import { KvMachine } from "../src/KvMachine.ts"
import * as HttpProbe from "../../../tests/support/HttpProbe.ts"

const members = { n1: "n1", n2: "n2", n3: "n3" }

interface Node {
  readonly name: string
  readonly port: number
  readonly raft: RaftNode["Service"]
  /** Stops the node and its HTTP API. */
  readonly stop: Effect.Effect<void>
}

/** One node with its HTTP API. */
const nodeLayer = (name: string, transport: RaftTransport["Service"], config: RaftConfig) =>
  KvHttp.layer.pipe(
    Layer.provide(Kv.layer),
    Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
    Layer.provideMerge(
      KvMachine.layer({
        exactlyOnce: false,
        nodeId: name,
        members,
        config
      })
    ),
    Layer.provide([Layer.succeed(RaftTransport, transport), MemoryStorage.layer])
  )

/** Starts a node in a Scope of its own, so that a test can stop it while the others keep running. */
const startNode = (name: string, transport: RaftTransport["Service"], config: RaftConfig) =>
  Effect.gen(function* () {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const context = yield* Layer.buildWithScope(Layer.fresh(nodeLayer(name, transport, config)), scope)
    const { port } = Context.get(context, NodeHttp.Server)
    const raft = Context.get(context, RaftNode)
    return { name, port, raft, stop: Scope.close(scope, Exit.void) } satisfies Node
  })

/** Starts the three nodes, and waits until each of them knows a leader. */
const startCluster = Effect.fnUntraced(function* (config: RaftConfig = LongTimeouts.config) {
  const transport = yield* MemoryTransport.make
  const nodes: ReadonlyArray<Node> = yield* Effect.forEach(Object.keys(members), (name) =>
    startNode(name, transport, config)
  )
  yield* Effect.forEach(nodes, ({ raft }) => awaitLeader(raft), { discard: true })
  return nodes
})

/** Waits until this node knows a leader, and returns its id. */
const awaitLeader = (raft: Node["raft"]) =>
  raft.statusChanges.pipe(
    Stream.map(({ leader }) => leader),
    Stream.filter((leader) => leader !== null),
    Stream.runHead,
    Effect.map(Option.getOrThrow)
  )

describe("a cluster", () => {
  it.live("accepts a PUT at any node, and then returns its value and ETag at every node", () =>
    Effect.gen(function* () {
      const nodes = yield* startCluster()
      for (const { name, port } of nodes) {
        const put = yield* HttpProbe.send({ port, method: "PUT", path: "/kv/written-by", body: name })
        assert.strictEqual(put.status, 200)
        for (const reader of nodes) {
          const got = yield* HttpProbe.send({ port: reader.port, path: "/kv/written-by" })
          assert.deepStrictEqual([got.text, got.headers.etag], [name, put.headers.etag])
        }
      }
    }).pipe(Effect.scoped)
  )

  it.live("names its leader in /metrics", () =>
    Effect.gen(function* () {
      const [node] = yield* startCluster()
      const leader = yield* awaitLeader(node!.raft)
      const { text } = yield* HttpProbe.send({ port: node!.port, path: "/metrics" })
      // The nodes share this process's metrics, so any node reports the leader's role. The pattern matches a
      // line such as `raft_role{node="n1",role="Leader"} 1`, with the labels in any order.
      assert.match(text, new RegExp(`^raft_role\\{(?=.*role="Leader")(?=.*node="${leader}").*\\} 1$`, "m"))
    }).pipe(Effect.scoped)
  )

  it.live("without a majority fails writes, reads and its health check, but serves stale reads", () =>
    Effect.gen(function* () {
      // The calls that fail for lack of a majority wait for the request timeout, so it is shortened.
      const [survivor, second, third] = yield* startCluster({
        ...LongTimeouts.config,
        requestTimeout: LongTimeouts.config.electionTimeout
      })
      const { port } = survivor!

      // Write a value. The read makes sure that the survivor has applied it before the others stop.
      yield* HttpProbe.send({ port, method: "PUT", path: "/kv/a", body: "kept" })
      yield* HttpProbe.send({ port, path: "/kv/a" })
      yield* second!.stop
      yield* third!.stop

      // The status is 503 if the write had no effect, and 504 if its outcome is unknown. Which one it is
      // depends on timing, and on whether the survivor was the leader.
      const write = yield* HttpProbe.send({ port, method: "PUT", path: "/kv/a", body: "lost" })
      assert.oneOf(write.status, [503, 504])
      assert.strictEqual((yield* HttpProbe.send({ port, path: "/kv/a" })).status, 503)
      const stale = yield* HttpProbe.send({ port, path: "/kv/a?consistency=stale" })
      assert.strictEqual(stale.text, "kept")
      assert.strictEqual((yield* HttpProbe.send({ port, path: "/health" })).status, 503)
    }).pipe(Effect.scoped)
  )
})
