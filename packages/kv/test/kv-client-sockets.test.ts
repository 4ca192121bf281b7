/** The client over real sockets, with each HTTP client that it may be given. */
import * as Net from "node:net"
import { fromReason, NoLeader, OutcomeUnknown } from "@effect-raft/core/RaftError"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import { getText, Kv, putText } from "../src/Kv.ts"
import * as KvHttp from "../src/KvHttp.ts"
import { KvMachine } from "../src/KvMachine.ts"
import { created } from "./records.ts"
import * as FakeRaft from "./support/FakeRaft.ts"
import * as Fixture from "./support/Fixture.ts"

describe.each([
  ["fetch", FetchHttpClient.layer],
  ["undici", NodeHttpClient.layerUndici],
  ["node:http", NodeHttpClient.layerNodeHttp]
] as const)("over sockets, with %s", (_, httpClient) => {
  const withCluster = <A, E>(
    test: (context: { readonly raft: FakeRaft.FakeRaft }) => Effect.Effect<A, E, Kv>
  ) => {
    const raft = FakeRaft.make()
    const server = KvHttp.layer.pipe(
      Layer.provide(Kv.layer),
      Layer.provideMerge(NodeHttp.layer(KvMachine.Node, { listen: "127.0.0.1:0" })),
      Layer.provide(raft.layer)
    )
    const client = Layer.unwrap(
      Effect.gen(function* () {
        const { port } = yield* NodeHttp.Server
        const closed = yield* closedPort
        return Fixture.overHttp({
          endpoints: [`http://127.0.0.1:${closed}`, `http://127.0.0.1:${port}`]
        })
      })
    )
    return test({ raft }).pipe(Effect.provide(client.pipe(Layer.provide(httpClient), Layer.provide(server))))
  }

  it.live("a write skips a node that is down, and all bytes and unusual keys arrive unchanged", () =>
    withCluster(({ raft }) =>
      Effect.gen(function* () {
        const kv = yield* Kv
        const everyByte = Uint8Array.from({ length: 256 }, (_, byte) => byte)
        assert.strictEqual(yield* kv.put("a/b?c#d%2F e", everyByte), 1)
        assert.deepStrictEqual(
          yield* kv.get("a/b?c#d%2F e"),
          Option.some(created("a/b?c#d%2F e", everyByte, 1))
        )
        assert.strictEqual(yield* putText("empty", ""), 2)
        assert.deepStrictEqual(yield* getText("empty", { consistency: "stale" }), Option.some(""))
        assert.deepStrictEqual(yield* getText("empty", { consistency: "lease" }), Option.some(""))
        yield* kv.range("empty", { consistency: "stale" })
        assert.deepStrictEqual(raft.reads, ["linearizable", "stale", "lease", "stale"])
        assert.deepStrictEqual(yield* kv.compareAndSet("empty", { expected: 2, value: everyByte }), {
          swapped: true,
          revision: 3
        })
        assert.isTrue(yield* kv.delete("empty", { ifMatch: 3 }))
        assert.isFalse(yield* kv.delete("empty"))
      })
    )
  )

  it.live("a watch gets changes, and continues when the node has a leader again", () =>
    withCluster(({ raft }) =>
      Effect.gen(function* () {
        const kv = yield* Kv
        yield* kv.put("a/1", new Uint8Array(100_000))
        const listed = yield* Stream.runCollect(kv.entries({ prefix: "a/" }))
        assert.deepStrictEqual(listed, [created("a/1", new Uint8Array(100_000), 1)])
        raft.failWith = fromReason(new NoLeader({ waitedMillis: 1 }))
        const watching = yield* kv
          .watch({ prefix: "a/" }, { after: 1 })
          .pipe(Stream.take(2), Stream.runCollect, Effect.forkChild({ startImmediately: true }))
        yield* Effect.sleep("20 millis")
        raft.failWith = undefined
        yield* kv.put("a/2", new Uint8Array(1))
        yield* kv.delete("a/1")
        assert.deepStrictEqual(yield* Fiber.join(watching), [
          {
            _tag: "Changes",
            revision: 2,
            changes: [{ _tag: "Put", entry: created("a/2", new Uint8Array(1), 2) }]
          },
          { _tag: "Changes", revision: 3, changes: [{ _tag: "Delete", key: "a/1" }] }
        ])
      })
    )
  )

  it.live("the caller receives the node's error for a failed write", () =>
    withCluster(({ raft }) =>
      Effect.gen(function* () {
        const kv = yield* Kv
        raft.failWith = fromReason(new OutcomeUnknown({ detail: "the leader was lost" }))
        const unknown = yield* Effect.flip(kv.put("a", new Uint8Array()))
        assert.strictEqual(unknown.outcome, "unknown")
        assert.strictEqual(unknown.message, "The outcome is unknown: the leader was lost")
        raft.failWith = undefined
        yield* kv.put("a", new Uint8Array())
        const condition = yield* Effect.flip(kv.put("a", new Uint8Array(), { ifAbsent: true }))
        assert.strictEqual(condition.reason._tag, "ConditionFailed")
      })
    )
  )

  it.live("a write succeeds when the cluster has a leader again", () =>
    withCluster(({ raft }) =>
      Effect.gen(function* () {
        const kv = yield* Kv
        raft.failWith = fromReason(new NoLeader({ waitedMillis: 1 }))
        const writing = yield* Effect.forkChild(kv.put("a", new Uint8Array()))
        yield* Effect.forkChild(
          Effect.sync(() => {
            raft.failWith = undefined
          }).pipe(Effect.delay("20 millis"))
        )
        assert.strictEqual(yield* Fiber.join(writing), 1)
        assert.deepStrictEqual(raft.commands, ["Put a"])
      })
    )
  )
})

it.live("a port that fetch refuses fails with outcome none, and the error names the port", () =>
  Effect.gen(function* () {
    const error = yield* Kv.use((kv) => kv.put("a", new Uint8Array())).pipe(
      Effect.provide(
        Fixture.overHttp({ endpoints: ["http://127.0.0.1:6667"], timeout: 100 }).pipe(
          Layer.provide(FetchHttpClient.layer)
        )
      ),
      Effect.flip
    )
    assert.include(error.message, "http://127.0.0.1:6667: fetch does not connect to this port")
    assert.strictEqual(error._tag === "KvError" ? error.outcome : undefined, "none")
  })
)

/** A port on which no process listens. */
const closedPort: Effect.Effect<number> = Effect.callback((resume) => {
  const server = Net.createServer().listen(0, "127.0.0.1", () => {
    const address = server.address()
    const port = typeof address === "object" && address !== null ? address.port : 0
    server.close(() => resume(Effect.succeed(port)))
  })
})
