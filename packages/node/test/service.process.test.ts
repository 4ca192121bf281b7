/**
 * Tests `NodeRaft.layerService`, which starts a node without state machines. Instead, the application's own
 * _service_ takes the committed entries from the queue `applyCh` of `Raft`, and an entry counts as applied
 * once it has been taken. Here the tests play that service, on a cluster of one node with real files and
 * sockets.
 */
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

/** The options of the only member of a new cluster, with an HTTP server on a free port. */
const makeOptions = Effect.gen(function* () {
  const directory = join(yield* temporaryDirectory, "n1")
  const { n1 } = yield* addresses
  return { nodeId: "n1", members: { n1 }, directory, http: "127.0.0.1:0", config: LongTimeouts.soleConfig }
})

/** Sends a GET request to the node's HTTP server. */
const get = (path: string) => NodeHttp.Server.use(({ url }) => Http.request("GET", url + path))

/** Requests each path in turn, and returns the HTTP statuses. */
const statusesOf = (...paths: ReadonlyArray<string>) =>
  Effect.forEach(paths, (path) => Effect.map(get(path), ({ status }) => status))

it.live(
  "a node is ready only when its service has taken all committed entries, and alive until it fails",
  () =>
    Effect.flatMap(makeOptions, (options) =>
      Effect.gen(function* () {
        const raft = yield* Raft
        const { url } = yield* NodeHttp.Server

        // `readIndex` waits until the node leads, and has committed its first entry. The service has yet to
        // take that entry.
        yield* raft.readIndex
        assert.deepEqual(yield* statusesOf("/livez", "/readyz"), [200, 503])
        yield* Queue.take(raft.applyCh)
        yield* Http.awaitReady(url)
        assert.deepEqual(yield* statusesOf("/livez", "/health"), [200, 200])

        // Commit a command. Again, the node is not ready until the service has taken it.
        const { index } = yield* raft.start(new Uint8Array(1))
        yield* Effect.repeat(raft.readIndex, { until: (committed) => committed >= index })
        assert.deepEqual(yield* statusesOf("/livez", "/readyz"), [200, 503])
        yield* Queue.take(raft.applyCh)
        yield* Http.awaitReady(url)
        assert.match((yield* get("/metrics")).text, new RegExp(`^raft_applied_index{.*} ${index}$`, "m"))

        // Make the node fail. Without its lock file, its store refuses all further writes.
        rmSync(join(options.directory, "store.lock"))
        yield* raft.start(new Uint8Array(1))
        yield* Effect.flip(raft.failure)
        assert.deepEqual(yield* statusesOf("/readyz", "/health", "/livez"), [503, 503, 503])
      }).pipe(Effect.provide(NodeRaft.layerService(options)))
    )
)

it.live("with TLS, a reader gets the status, and only an operator transfers the leadership", () =>
  Effect.gen(function* () {
    const ca = new Authority()
    const directory = yield* temporaryDirectory
    const tls = ca.issue(directory, { name: "n1", role: "node" })
    yield* Effect.gen(function* () {
      const { url } = yield* NodeHttp.Server
      // Wait until the node leads.
      yield* Raft.use((raft) => raft.readIndex)
      /** Runs `use` with an admin client whose certificate has this role. */
      const callAs = <A, E>(role: "reader" | "operator", use: (admin: Admin.Admin) => Effect.Effect<A, E>) =>
        Admin.make({ endpoints: [url], timeout: LongTimeouts.client.timeout }).pipe(
          Effect.flatMap(use),
          Effect.provide(NodeHttp.layerClient(ca.issue(directory, { name: role, role })))
        )

      const { machines } = yield* callAs("reader", (admin) => admin.status)
      assert.deepEqual(machines, [])

      const transfer = (admin: Admin.Admin) => admin.transferLeadership({ to: "n1" })
      const refusal = yield* Effect.flip(callAs("reader", transfer))
      assert.include(refusal.message, "operator")
      assert.strictEqual(yield* callAs("operator", transfer), "n1")
    }).pipe(Effect.provide(NodeRaft.layerService({ ...(yield* makeOptions), tls })))
  })
)

it.live("launch fails when the service's apply loop fails", () =>
  Effect.gen(function* () {
    const applyLoop = Raft.use((raft) => Effect.andThen(Queue.take(raft.applyCh), Effect.fail("broken")))
    const node = NodeRaft.layerService(yield* makeOptions)
    const error = yield* Effect.flip(NodeRaft.launch(node, applyLoop))
    assert.strictEqual(error, "broken")
  })
)

it.live("the option clients is refused, because remote clients can only call state machines", () =>
  Effect.gen(function* () {
    const options = { ...(yield* makeOptions), clients: "127.0.0.1:0" }
    const { message } = yield* Effect.flip(Layer.build(NodeRaft.layerService(options)))
    assert.match(message, /clients.*unknown option/)
  })
)
