/**
 * `EtcdServer` on a real node: its gateway, its checks of certificates, and its options.
 *
 * The _gateway_ is etcd's JSON API over HTTP/1. It takes and returns bytes in base64, in which the keys "a"
 * and "b" are "YQ==" and "Yg==".
 */
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, it } from "@effect/vitest"
import { status as GrpcStatus } from "@grpc/grpc-js"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Layer from "effect/Layer"
import * as EtcdClient from "../../src/EtcdClient.ts"
import * as EtcdServer from "../../src/EtcdServer.ts"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Nodes from "../support/Nodes.ts"
import { bytes } from "../support/Nodes.ts"

/** Posts to the gateway, and returns the HTTP status and the parsed body. */
const post = (url: string, body: string | Uint8Array<ArrayBuffer>, headers: Record<string, string> = {}) =>
  Effect.promise(async () => {
    const response = await fetch(url, { method: "POST", body, headers })
    return { status: response.status, json: (await response.json()) as Record<string, unknown> }
  })

it.live("the gateway accepts the same variants of JSON as etcd's", () =>
  Effect.gen(function* () {
    const { url } = yield* Nodes.startOne()
    // A 64-bit id can be a JSON number. This one is 2 ** 53 + 1, which `JSON.parse` would round.
    const leaseId = "9007199254740993"
    const granted = yield* post(`${url}/v3/lease/grant`, `{"TTL":60,"ID":${leaseId}}`)
    assert.strictEqual(granted.json["ID"], leaseId)

    // It can also be a string. Bytes can be in URL-safe base64 without padding: "_w" is the same as "/w==".
    yield* post(`${url}/v3/kv/put`, `{"key":"YQ==","value":"_w","lease":"${leaseId}"}`)

    // The path can have the older prefix `v3beta`, and the name of a field can be in camel case or snake
    // case.
    const { json } = yield* post(
      `${url}/v3beta/kv/range`,
      '{"key":"YQ==","rangeEnd":"Yg==","sort_order":"DESCEND"}'
    )
    const [entry] = json["kvs"] as Array<object>
    assert.deepInclude(entry!, { key: "YQ==", value: "/w==", version: "1", lease: leaseId })
    assert.strictEqual(json["count"], "1")
  })
)

it.live("the gateway refuses invalid requests and those from web pages, and writes nothing", () =>
  Effect.gen(function* () {
    const { kv, url } = yield* Nodes.startOne()
    const putUrl = `${url}/v3/kv/put`
    // Each row has a request, the expected HTTP status, and a part of the expected message.
    const refusals = [
      [post(putUrl, "{"), 400, "JSON"],
      [post(putUrl, "[]"), 400, "expected an object"],
      [post(putUrl, '{"key":"a b"}'), 400, "invalid key: expected base64"],
      [post(putUrl, '{"key":"YQ==","lease":"x"}'), 400, "lease"],
      [post(putUrl, ""), 400, "etcdserver: key is not provided"],
      [post(`${url}/v3/auth/role/add`, Buffer.from('{"name":"José"}', "latin1")), 400, "not UTF-8"],
      [post(putUrl, '{"key":"YQ=="}', { "content-encoding": "gzip" }), 415, "Content-Encoding"],
      // A browser adds this header to a POST from a web page.
      [post(putUrl, '{"key":"YQ=="}', { origin: "https://example.org" }), 403, "web pages"],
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

it.live("the gateway sends each response of a watch as one line of JSON", () =>
  Effect.gen(function* () {
    const { kv, url } = yield* Nodes.startOne()
    const signal = yield* Effect.abortSignal
    const response = yield* Effect.promise(() =>
      fetch(`${url}/v3/watch`, { method: "POST", body: '{"create_request":{"key":"YQ=="}}', signal })
    )
    const reader = response.body!.getReader()
    const nextLine = Effect.promise(async () => Nodes.text((await reader.read()).value as Uint8Array))
    assert.match(yield* nextLine, /^\{"result":.*"created":true\}\}\n$/)
    yield* kv.put("a", bytes("1"))
    assert.include(yield* nextLine, '"events":[{"kv":{"key":"YQ=="')
  })
)

it.live("the gateway creates all watches of a body that has more requests than a stream lets wait", () =>
  Effect.gen(function* () {
    const { url } = yield* Nodes.startOne()
    const signal = yield* Effect.abortSignal
    // A stream lets 64 requests wait (`maxWaitingRequests` in `WatchService.ts`).
    const ids = Array.from({ length: 200 }, (_, at) => `${at + 1}`)
    const body = ids.map((watch_id) => JSON.stringify({ create_request: { key: "YQ==", watch_id } })).join("")
    const response = yield* Effect.promise(() => fetch(`${url}/v3/watch`, { method: "POST", body, signal }))
    const createdIds = yield* Stream.fromReadableStream({
      evaluate: () => response.body!,
      onError: String
    }).pipe(
      Stream.decodeText(),
      Stream.splitLines,
      Stream.map((line) => /"watch_id":"(\d+)","created":true/.exec(line)?.[1]),
      Stream.take(ids.length),
      Stream.runCollect
    )
    assert.deepStrictEqual(createdIds, ids)
  })
)

/** Starts a node with TLS. `issue` writes the files for a client's certificate, from the node's CA. */
const startWithTls = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const ca = new Authority()
  const { url } = yield* Nodes.startOne({ tlsOf: (name) => ca.issue(directory, { name, role: "node" }) })
  const issue = (name: string, role: "reader" | "writer") => ca.issue(directory, { name, role })
  return { url, issue }
})

it.live("with TLS, a client may make only the calls that the role in its certificate allows", () =>
  Effect.gen(function* () {
    const { issue, url } = yield* startWithTls
    const connectAs = (role: "reader" | "writer") =>
      EtcdClient.make({ endpoint: url, tls: issue(role, role) })
    const [reader, writer] = yield* Effect.all([connectAs("reader"), connectAs("writer")])
    const key = bytes("a")
    const read = { request: { _tag: "request_range", value: { key } } } as const
    const deletion = { request: { _tag: "request_delete_range", value: { key } } } as const
    const nestedDeletion = { request: { _tag: "request_txn", value: { success: [deletion] } } } as const

    yield* writer.call("Put", { key })
    assert.isTrue((yield* reader.call("Txn", { success: [read] })).succeeded)

    const forbiddenCalls = [
      reader.call("Put", { key }),
      // A write counts even if it is nested, and in the branch that would not run.
      reader.call("Txn", { failure: [nestedDeletion] }),
      // Only an operator may change the members.
      writer.call("MemberRemove", { ID: 1n })
    ]
    for (const call of forbiddenCalls) {
      const error = yield* Effect.flip<unknown, EtcdClient.EtcdError, never>(call)
      assert.strictEqual(error.code, GrpcStatus.PERMISSION_DENIED)
    }
  })
)

it.live("with TLS, a client with a certificate from another CA is refused, except for health checks", () =>
  Effect.gen(function* () {
    const { issue, url } = yield* startWithTls
    const foreignFiles = new Authority("another").issue(yield* temporaryDirectory, {
      name: "stranger",
      role: "operator"
    })
    // The client trusts the node's CA, so that only the server has a reason to refuse.
    const { caFile } = issue("any", "reader")
    const client = yield* EtcdClient.make({ endpoint: url, tls: { ...foreignFiles, caFile } })

    assert.include(
      (yield* Effect.flip(client.call("Range", { key: bytes("a") }))).message,
      "this client is refused"
    )
    // The status 1 of gRPC's health check is SERVING.
    assert.strictEqual((yield* client.call("Check", {})).status, 1)
  })
)

it.live("with an invalid option or a port that is in use, the server fails to start with a typed error", () =>
  Effect.gen(function* () {
    const { context, url } = yield* Nodes.startOne()
    // Each row has the options of a second server for the node, and a part of the expected message.
    const cases = [
      [{ listen: "2379" }, 'listen: invalid value "2379"'],
      [{ listen: "10.0.0.1:2379" }, "Set tls, or insecure"],
      [{ listen: "0.0.0.0:2379", insecure: true }, "url: missing; expected the URL"],
      [{ listen: "127.0.0.1:0", progress: 1 }, "progress: unknown option"],
      [{ listen: new URL(url).host }, "the address is in use"]
    ] as const
    for (const [options, message] of cases) {
      const error = yield* Effect.flip(Effect.provideContext(Layer.build(EtcdServer.layer(options)), context))
      assert.include(error.message, message)
    }
  })
)
