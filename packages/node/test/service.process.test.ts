/** `NodeRaft.layerService`: its probes, its protection, and `launch` with it. */
import { Raft } from "@effect-raft/core/Raft"
import * as Admin from "@effect-raft/node/Admin"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import { rmSync } from "node:fs"
import { join } from "node:path"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"
import * as Http from "../../../tests/support/Http.ts"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"

const sole = Effect.gen(function* () {
  const directory = join(yield* temporaryDirectory, "n1")
  const { n1 } = yield* addresses
  return { nodeId: "n1", members: { n1 }, directory, http: "127.0.0.1:0", config: LongTimeouts.soleConfig }
})

const get = (path: string) => NodeHttp.Server.use(({ url }) => Http.request("GET", url + path))
const probe = (...paths: ReadonlyArray<string>) =>
  Effect.forEach(paths, (path) => Effect.map(get(path), ({ status }) => status))

it.live("a node is ready only when its service has read what is committed, and alive until it fails", () =>
  Effect.flatMap(sole, (options) =>
    Effect.gen(function* () {
      const raft = yield* Raft
      const { url } = yield* NodeHttp.Server
      yield* raft.readIndex
      assert.deepEqual(yield* probe("/livez", "/readyz"), [200, 503])
      yield* Queue.take(raft.applyCh)
      yield* Http.awaitReady(url)
      assert.deepEqual(yield* probe("/livez", "/health"), [200, 200])

      const { index } = yield* raft.start(new Uint8Array(1))
      yield* Effect.repeat(raft.readIndex, { until: (committed) => committed >= index })
      assert.deepEqual(yield* probe("/livez", "/readyz"), [200, 503])
      yield* Queue.take(raft.applyCh)
      yield* Http.awaitReady(url)
      assert.match((yield* get("/metrics")).text, new RegExp(`^raft_applied_index{.*} ${index}$`, "m"))

      // The store refuses all further writes.
      rmSync(join(options.directory, "store.lock"))
      yield* raft.start(new Uint8Array(1))
      yield* Effect.flip(raft.failure)
      assert.deepEqual(yield* probe("/readyz", "/health", "/livez"), [503, 503, 503])
    }).pipe(Effect.provide(NodeRaft.layerService(options)))
  )
)

it.live("with TLS, a reader gets the status, and only an operator transfers the leadership", () =>
  Effect.gen(function* () {
    const authority = new Authority()
    const directory = yield* temporaryDirectory
    const tls = authority.issue(directory, { name: "n1", role: "node" })
    yield* Effect.gen(function* () {
      const { url } = yield* NodeHttp.Server
      yield* Raft.use((raft) => raft.readIndex)
      const as = <A, E>(role: "reader" | "operator", use: (admin: Admin.Admin) => Effect.Effect<A, E>) =>
        Admin.make({ endpoints: [url], timeout: LongTimeouts.client.timeout }).pipe(
          Effect.flatMap(use),
          Effect.provide(NodeHttp.layerClient(authority.issue(directory, { name: role, role })))
        )
      assert.deepEqual((yield* as("reader", ({ status }) => status)).machines, [])
      const transfer = (admin: Admin.Admin) => admin.transferLeadership({ to: "n1" })
      assert.include((yield* Effect.flip(as("reader", transfer))).message, "operator")
      assert.strictEqual(yield* as("operator", transfer), "n1")
    }).pipe(Effect.provide(NodeRaft.layerService({ ...(yield* sole), tls })))
  })
)

it.live("launch fails when the service's apply loop fails", () =>
  Effect.gen(function* () {
    const loop = Raft.use((raft) => Effect.andThen(Queue.take(raft.applyCh), Effect.fail("broken")))
    assert.strictEqual(
      yield* Effect.flip(NodeRaft.launch(NodeRaft.layerService(yield* sole), loop)),
      "broken"
    )
  })
)

it.live("an option that needs state machines is refused", () =>
  Effect.gen(function* () {
    const options = { ...(yield* sole), clients: "127.0.0.1:0" }
    const { message } = yield* Effect.flip(Layer.build(NodeRaft.layerService(options)))
    assert.match(message, /clients.*unknown option/)
  })
)
