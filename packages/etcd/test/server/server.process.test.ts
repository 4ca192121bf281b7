/** The port: the JSON gateway, certificates and options. */
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as EtcdClient from "../../src/EtcdClient.ts"
import * as EtcdServer from "../../src/EtcdServer.ts"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Nodes from "../support/Nodes.ts"
import { bytes } from "../support/Nodes.ts"

const post = (url: string, body: string, headers: Record<string, string> = {}) =>
  Effect.promise(async () => {
    const response = await fetch(url, { method: "POST", body, headers })
    return { status: response.status, json: (await response.json()) as Record<string, unknown> }
  })

it.live(
  "the gateway takes JSON as etcd's does, with ids of 64 bits as numbers and names in either case",
  () =>
    Effect.gen(function* () {
      const { url } = yield* Nodes.one()
      const granted = yield* post(`${url}/v3/lease/grant`, '{"TTL":60,"ID":9007199254740993}')
      assert.strictEqual(granted.json["ID"], "9007199254740993")
      yield* post(`${url}/v3/kv/put`, '{"key":"YQ==","value":"_w","lease":"9007199254740993"}')
      const { json } = yield* post(
        `${url}/v3beta/kv/range`,
        '{"key":"YQ==","rangeEnd":"Yg==","sort_order":"DESCEND"}'
      )
      assert.deepInclude((json["kvs"] as Array<object>)[0]!, {
        key: "YQ==",
        value: "/w==",
        version: "1",
        lease: "9007199254740993"
      })
      assert.strictEqual(json["count"], "1")
    })
)

it.live("the gateway refuses bad requests and web pages, and changes nothing", () =>
  Effect.gen(function* () {
    const { kv, url } = yield* Nodes.one()
    const put = `${url}/v3/kv/put`
    const refusals = [
      [post(put, "{"), 400, "JSON"],
      [post(put, "[]"), 400, "expected an object"],
      [post(put, '{"key":"a b"}'), 400, "invalid key: expected base64"],
      [post(put, '{"key":"YQ==","lease":"x"}'), 400, "lease"],
      [post(put, ""), 400, "etcdserver: key is not provided"],
      [post(put, '{"key":"YQ=="}', { origin: "https://example.org" }), 403, "web pages"],
      [post(`${url}/v3/kv/nothing`, "{}"), 404, "Not Found"]
    ] as const
    for (const [request, status, message] of refusals) {
      const answer = yield* request
      assert.include(answer.json["message"], message)
      assert.strictEqual(answer.status, status, message)
    }
    assert.strictEqual((yield* kv.range({ prefix: "" })).count, 0)
  })
)

it.live("the gateway streams a watch as lines", () =>
  Effect.gen(function* () {
    const { kv, url } = yield* Nodes.one()
    const signal = yield* Effect.abortSignal
    const response = yield* Effect.promise(() =>
      fetch(`${url}/v3/watch`, { method: "POST", body: '{"create_request":{"key":"YQ=="}}', signal })
    )
    const reader = response.body!.getReader()
    const line = Effect.promise(async () => Nodes.text((await reader.read()).value as Uint8Array))
    assert.match(yield* line, /^\{"result":.*"created":true\}\}\n$/)
    yield* kv.put("a", bytes("1"))
    assert.include(yield* line, '"events":[{"kv":{"key":"YQ=="')
  })
)

it.live("with TLS, the role of a client's certificate limits it, and a stranger is refused", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const authority = new Authority()
    const { url } = yield* Nodes.one({ tlsOf: (name) => authority.issue(directory, { name, role: "node" }) })
    const as = (role: "reader" | "writer") =>
      EtcdClient.make({ endpoint: url, tls: authority.issue(directory, { name: role, role }) })
    const [reader, writer] = yield* Effect.all([as("reader"), as("writer")])
    const key = bytes("a")

    yield* writer.call("Put", { key })
    assert.isTrue(
      (yield* reader.call("Txn", { success: [{ request: { _tag: "request_range", value: { key } } }] }))
        .succeeded
    )
    const refused = [
      reader.call("Put", { key }),
      reader.call("Txn", {
        failure: [
          {
            request: {
              _tag: "request_txn",
              value: { success: [{ request: { _tag: "request_delete_range", value: { key } } }] }
            }
          }
        ]
      }),
      writer.call("MemberRemove", { ID: 1n })
    ]
    for (const call of refused)
      assert.strictEqual((yield* Effect.flip<unknown, EtcdClient.EtcdError, never>(call)).code, 7)

    const foreign = new Authority("another").issue(yield* temporaryDirectory, {
      name: "stranger",
      role: "operator"
    })
    const { caFile } = authority.issue(directory, { name: "any", role: "reader" })
    const stranger = yield* EtcdClient.make({ endpoint: url, tls: { ...foreign, caFile } })
    assert.include((yield* Effect.flip(stranger.call("Range", { key }))).message, "this client is refused")
    assert.strictEqual((yield* stranger.call("Check", {})).status, 1)
  })
)

it.live("wrong options and a port in use are typed errors", () =>
  Effect.gen(function* () {
    const { context, url } = yield* Nodes.one()
    const mistakes = [
      [{ listen: "2379" }, 'listen: invalid value "2379"'],
      [{ listen: "10.0.0.1:2379" }, "Set tls, or insecure"],
      [{ listen: "0.0.0.0:2379", insecure: true }, "url: missing; expected the URL"],
      [{ listen: "127.0.0.1:0", progress: 1 }, "progress: unknown option"],
      [{ listen: new URL(url).host }, "the address is in use"]
    ] as const
    for (const [options, message] of mistakes) {
      const error = yield* Effect.flip(Effect.provideContext(Layer.build(EtcdServer.layer(options)), context))
      assert.include(error.message, message)
    }
  })
)
