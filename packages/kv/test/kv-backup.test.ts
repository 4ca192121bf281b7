/** `GET /backup` over a real loopback socket: its contents, and that no client can block it for ever. */
import { createServer } from "node:http"
import * as Backup from "@effect-raft/core/Backup"
import { fromReason, NoLeader } from "@effect-raft/core/RaftError"
import * as Machine from "@effect-raft/core/internal/model/Machine"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Digest from "effect/crypto/Digest"
import * as HttpServer from "effect/http/HttpServer"
import type * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as TestClock from "effect/testing/TestClock"
import { Kv } from "../src/Kv.ts"
import * as Backups from "../src/internal/http/Backups.ts"
import * as KvServer from "../src/internal/http/KvServer.ts"
import { KvMachine } from "../src/KvMachine.ts"
import * as FakeRaft from "./support/FakeRaft.ts"
import * as HttpProbe from "./support/HttpProbe.ts"
import * as Fixture from "./support/Fixture.ts"

const serving = (raft: FakeRaft.FakeRaft) =>
  KvServer.layer().pipe(
    Layer.provideMerge(Kv.layer),
    Layer.provide(raft.layer),
    Layer.provideMerge(NodeHttpServer.layer(createServer, { host: "127.0.0.1", port: 0 }))
  )

const port = Effect.map(HttpServer.HttpServer, ({ address }) => ("port" in address ? address.port : 0))

const ask = (path: string, method = "GET", headers = {}) =>
  Effect.flatMap(port, (port) => HttpProbe.ask({ port, path, method, headers }))

/** The machine that a backup restores. */
const restored = (bytes: Stream.Stream<Uint8Array, unknown>) =>
  Effect.gen(function* () {
    const backup = yield* Backup.open(bytes)
    const instance = Fixture.make()
    Machine.restoreFrom(instance, yield* Stream.runCollect(backup.contents))
    return { header: backup.header, view: instance.view() }
  }).pipe(Effect.scoped, Effect.provide(Digest.layerWebCrypto))

describe("GET /backup", () => {
  it.live("returns all keys, values and revisions, with the name of the cluster", () => {
    const raft = FakeRaft.make()
    return Effect.gen(function* () {
      const kv = yield* Kv
      const large = new Uint8Array(700_000).fill(7)
      yield* kv.put("large", large)
      const revision = yield* kv.put("small", Uint8Array.of(1, 2))
      const answer = yield* ask("/backup")
      assert.strictEqual(answer.status, 200)
      assert.strictEqual(answer.headers["content-type"], "application/vnd.effect-raft.backup")
      const { header, view } = yield* restored(Stream.succeed(answer.bytes))
      assert.strictEqual(header.clusterName, "test")
      assert.strictEqual(header.machine, "effect-raft/kv/KvMachine")
      assert.strictEqual(header.snapshot.lastIndex, revision)
      assert.strictEqual(view.size, 2)
      assert.deepStrictEqual(Uint8Array.from(view.get("large")?.value ?? []), large)
      assert.strictEqual(view.get("small")?.revision, revision)
    }).pipe(Effect.provide(serving(raft)))
  })

  it.live("is refused while the node cannot read linearizably, and succeeds afterwards", () => {
    const raft = FakeRaft.make()
    return Effect.gen(function* () {
      raft.failWith = fromReason(new NoLeader({ waitedMillis: 3_000 }))
      const refused = yield* ask("/backup")
      assert.strictEqual(refused.status, 503)
      assert.propertyVal(refused.json, "reason", "NoLeader")
      raft.failWith = undefined
      assert.strictEqual((yield* ask("/backup")).status, 200)
    }).pipe(Effect.provide(serving(raft)))
  })

  it.live("is refused to a page of another site, which could keep others from making one", () =>
    Effect.gen(function* () {
      const { json, status } = yield* ask("/backup", "GET", { "sec-fetch-site": "cross-site" })
      assert.strictEqual(status, 403)
      assert.propertyVal(json, "error", "CrossSiteRequest")
    }).pipe(Effect.provide(serving(FakeRaft.make())))
  )

  it.live("is possible after a HEAD request, which reads no body", () =>
    Effect.gen(function* () {
      assert.strictEqual((yield* ask("/backup", "HEAD")).status, 200)
      assert.strictEqual((yield* ask("/backup")).status, 200)
    }).pipe(Effect.provide(serving(FakeRaft.make())))
  )
})

describe("backups of a node", () => {
  const bodyOf = (response: HttpServerResponse.HttpServerResponse) =>
    response.body._tag === "Stream" ? response.body.stream : assert.fail("no stream")

  const withBackups = <A, E>(
    use: (backups: Backups.KvBackups, kv: Kv["Service"]) => Effect.Effect<A, E, Scope.Scope>
  ) =>
    Effect.gen(function* () {
      return yield* use(Backups.make(yield* KvMachine.Node), yield* Kv)
    }).pipe(Effect.scoped, Effect.provide(Layer.provideMerge(Kv.layer, FakeRaft.make().layer)))

  it.effect("are taken one at a time, and the next one after the current one has ended", () =>
    withBackups((backups) =>
      Effect.gen(function* () {
        yield* Effect.scoped(
          Effect.gen(function* () {
            yield* Stream.runDrain(bodyOf(yield* backups.take))
            const refused = yield* Effect.flip(backups.take)
            assert.include(refused.message, "this node is making another backup")
          })
        )
        yield* backups.take
      })
    )
  )

  it.effect("have the state of the time at which they were taken, however late they are read", () =>
    withBackups((backups, kv) =>
      Effect.gen(function* () {
        yield* kv.put("key", Uint8Array.of(1))
        const taken = yield* backups.take
        yield* kv.put("key", Uint8Array.of(2))
        yield* kv.put("new", Uint8Array.of(3))
        const { view } = yield* restored(bodyOf(taken))
        assert.strictEqual(view.size, 1)
        assert.deepStrictEqual(Uint8Array.from(view.get("key")?.value ?? []), Uint8Array.of(1))
      })
    )
  )

  it.effect("are abandoned if their reader stops reading, and then fail instead of ending early", () =>
    withBackups((backups, kv) =>
      Effect.gen(function* () {
        yield* kv.put("key", new Uint8Array(600_000))
        const abandoned = yield* backups.take
        yield* TestClock.adjust(Backups.patienceMillis)
        yield* backups.take
        const failure = yield* Effect.flip(Stream.runDrain(bodyOf(abandoned)))
        assert.propertyVal(failure, "_tag", "ReaderTooSlow")
      })
    )
  )

  it.effect("are not abandoned while their reader still reads pieces", () =>
    withBackups((backups, kv) =>
      Effect.gen(function* () {
        yield* kv.put("key", new Uint8Array(600_000))
        const pull = yield* Stream.toPull(bodyOf(yield* backups.take))
        for (let pieces = 0; pieces < 3; pieces++) {
          yield* pull
          yield* TestClock.adjust(Backups.patienceMillis - 1)
        }
        yield* Effect.flip(backups.take)
      })
    )
  )
})
