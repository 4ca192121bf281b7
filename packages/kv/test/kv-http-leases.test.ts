/** Leases over HTTP, as `curl` uses them. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpProbe from "../../node/test/support/HttpProbe.ts"
import { type Serving, serving } from "./support/Serving.ts"

const grant = ({ ask }: Serving, ttlMillis: number) =>
  ask("POST", "/leases", {
    body: JSON.stringify({ ttlMillis }),
    headers: { "content-type": "application/json" }
  })

it.live("a key that is written with a lease is deleted when the lease is revoked", () =>
  serving((node) =>
    Effect.gen(function* () {
      const { ask } = node
      assert.deepStrictEqual((yield* grant(node, 60_000)).json, { lease: 1 })
      assert.deepStrictEqual((yield* ask("PUT", "/kv/worker?lease=1", { body: "x" })).json, { revision: 2 })
      assert.strictEqual((yield* ask("GET", "/kv/worker")).headers["lease"], "1")
      assert.deepStrictEqual((yield* ask("GET", "/leases")).json, { leases: [1] })
      assert.deepInclude((yield* ask("GET", "/leases/1")).json as object, {
        lease: 1,
        ttlMillis: 60_000,
        keys: ["worker"]
      })
      assert.deepStrictEqual((yield* ask("PUT", "/leases/1")).json, { lease: 1 })
      assert.deepStrictEqual((yield* ask("DELETE", "/leases/1")).json, { lease: 1 })
      assert.strictEqual((yield* ask("GET", "/kv/worker")).status, 404)
    })
  )
)

it.live("no GET adds an entry to the log", () =>
  serving((node) =>
    Effect.gen(function* () {
      const { ask, port, raft } = node
      yield* grant(node, 60_000)
      yield* ask("PUT", "/kv/a?lease=1", { body: "x" })
      const { paths } = (yield* ask("GET", "/openapi.json")).json as { paths: Record<string, object> }
      const entries = raft.commands.length
      for (const path of Object.keys(paths).filter((each) => "get" in paths[each]!)) {
        const asked = path.replace("{key}", "a").replace("{lease}", "1")
        // It has no end.
        if (path === "/watch") yield* HttpProbe.readUntil({ port, path }, /id/)
        else assert.strictEqual((yield* ask("GET", asked)).status, 200, path)
        assert.deepStrictEqual(raft.commands.slice(entries), [], path)
      }
    })
  )
)

it.live("a lease that does not exist answers 404, and a duration that is not allowed 400", () =>
  serving((node) =>
    Effect.gen(function* () {
      const { ask } = node
      const requests = [
        ask("GET", "/leases/7"),
        ask("PUT", "/leases/7"),
        ask("DELETE", "/leases/7"),
        ask("PUT", "/kv/a?lease=7", { body: "x" })
      ]
      for (const answer of yield* Effect.all(requests)) {
        assert.strictEqual(answer.status, 404)
        assert.deepInclude(answer.json as object, { error: "LeaseNotFound", lease: 7 })
        assert.match(answer.text, /Request a new one/)
      }
      const tooShort = yield* grant(node, 10)
      assert.strictEqual(tooShort.status, 400)
      assert.match(tooShort.text, /from a second to a year/)
    })
  )
)
