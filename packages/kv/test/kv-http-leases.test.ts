/** Leases over HTTP, as `curl` uses them. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpProbe from "../../node/test/support/HttpProbe.ts"
import { type Serving, serving } from "./support/Serving.ts"

/** The id that the first command gets. */
const id = "7e00000000000001"

const grant = ({ ask }: Serving, ttlMillis: number) =>
  ask("POST", "/leases", {
    body: JSON.stringify({ ttlMillis }),
    headers: { "content-type": "application/json" }
  })

it.live("a key that is written with a lease is deleted when the lease is revoked", () =>
  serving((node) =>
    Effect.gen(function* () {
      const { ask } = node
      assert.deepStrictEqual((yield* grant(node, 60_000)).json, { lease: id })
      assert.deepStrictEqual((yield* ask("PUT", `/kv/worker?lease=${id}`, { body: "x" })).json, {
        revision: 2
      })
      assert.strictEqual((yield* ask("GET", "/kv/worker")).headers["lease"], id)
      assert.deepStrictEqual((yield* ask("GET", "/leases")).json, { leases: [id] })
      assert.deepInclude((yield* ask("GET", `/leases/${id}`)).json as object, {
        lease: id,
        ttlMillis: 60_000,
        keys: ["worker"]
      })
      assert.deepStrictEqual((yield* ask("PUT", `/leases/${id}`)).json, { lease: id })
      assert.deepStrictEqual((yield* ask("DELETE", `/leases/${id}`)).json, { lease: id })
      assert.strictEqual((yield* ask("GET", "/kv/worker")).status, 404)
    })
  )
)

it.live("no GET adds an entry to the log", () =>
  serving((node) =>
    Effect.gen(function* () {
      const { ask, port, raft } = node
      yield* grant(node, 60_000)
      yield* ask("PUT", `/kv/a?lease=${id}`, { body: "x" })
      const { paths } = (yield* ask("GET", "/openapi.json")).json as { paths: Record<string, object> }
      const entries = raft.commands.length
      for (const path of Object.keys(paths).filter((each) => "get" in paths[each]!)) {
        const asked = path.replace("{key}", "a").replace("{lease}", id)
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
        assert.deepInclude(answer.json as object, { error: "LeaseNotFound", lease: "7" })
        assert.match(answer.text, /Request a new one/)
      }
      const tooShort = yield* grant(node, 10)
      assert.strictEqual(tooShort.status, 400)
      assert.match(tooShort.text, /from a second to 285 years/)
    })
  )
)
