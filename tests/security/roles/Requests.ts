/**
 * Every request that a node can get, over HTTP and over the native protocol. They are made from the node's
 * own routes and kinds of requests, so a new one is among them.
 */
import * as NodeFs from "node:fs"
import * as NodeHttps from "node:https"
import { RaftStorage, RaftTransport } from "@effect-raft/core"
import type { ClientRequest } from "@effect-raft/core/RaftClientTransport"
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import * as KvHttp from "@effect-raft/kv/KvHttp"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Admin from "@effect-raft/node/Admin"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import type { Files } from "@effect-raft/test-certificates/Authority"
import * as ClientFrame from "@effect-raft/transport-tcp/internal/clients/ClientFrame"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as HttpApi from "effect/http-api/HttpApi"

const certificateOf = ({ authorityFile, certificateFile, keyFile }: Files) => ({
  cert: NodeFs.readFileSync(certificateFile),
  key: NodeFs.readFileSync(keyFile),
  ca: NodeFs.readFileSync(authorityFile)
})

// --- HTTP ------------------------------------------------------------------------------------------------

/** The paths of all routes of a node: those of its APIs, and those that the dashboard adds. */
const paths = Effect.gen(function* () {
  const found = [Admin.api, KvHttp.api].flatMap((api) =>
    Object.values((api as unknown as HttpApi.Top).groups).flatMap(({ endpoints }) =>
      Object.values(endpoints).map(({ path }) => path)
    )
  )
  const recording = Layer.effect(
    NodeHttp.Server,
    Effect.map(NodeHttp.Server, (server) => ({
      ...server,
      addRoute: ({ path }) => Effect.sync(() => void found.push(path))
    }))
  )
  yield* Layer.build(
    Dashboard.layer.pipe(
      Layer.provide(recording),
      Layer.provide(NodeHttp.layer({ listen: "127.0.0.1:0" })),
      Layer.provide(KvMachine.layer({ nodeId: "n1", members: { n1: "memory:1" } })),
      Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory])
    )
  )
  return [...found, "/docs", "/openapi.json"]
}).pipe(Effect.scoped)

const methods = ["GET", "HEAD", "OPTIONS", "POST", "PUT", "DELETE", "PATCH"] as const

export interface HttpQuestion {
  readonly method: string
  readonly path: string
  readonly type?: string
  readonly body?: Uint8Array | string
}

const command = { _tag: "Put", key: "k", value: new Uint8Array(1) }
const put = KvMachine.internals.machine.command.encode(command)

const json = (body: unknown) => ({ type: "application/json", body: JSON.stringify(body) })

/** Bodies that the routes accept. */
const bodies = [
  json({ _tag: "Remove", nodeId: "n2" }),
  json({}),
  json({ name: KvMachine.key, id: "1" }),
  { type: "application/octet-stream", body: put }
]

/** Every method on every path, a POST with every body. */
export const httpQuestions: Effect.Effect<ReadonlyArray<HttpQuestion>> = Effect.map(
  Effect.orDie(paths),
  (all) =>
    all
      .flatMap((path) => ["membership", "leadership"].map((name) => path.replace(":operation", name)))
      .map((path) =>
        path
          .replace(/:file\(.*\)$/, "main.js")
          .replace(/:\w+/, "k")
          .replace("/history", "/history?key=k")
      )
      .filter((path, at, filled) => filled.indexOf(path) === at)
      .flatMap((path) =>
        methods.flatMap((method): ReadonlyArray<HttpQuestion> =>
          method === "GET" || method === "HEAD" || method === "OPTIONS"
            ? [{ method, path }]
            : bodies.slice(method === "POST" ? 0 : -1).map((body) => ({ method, path, ...body }))
        )
      )
)

export interface HttpAnswer {
  readonly status: number
  /** Empty if the answer has no end. */
  readonly text: string
}

/** Sends requests with a certificate. */
export const makeHttp = (port: number, files: Files) => {
  const agent = new NodeHttps.Agent({ keepAlive: true, ...certificateOf(files) })
  const ask = (question: HttpQuestion): Effect.Effect<HttpAnswer> =>
    Effect.callback((resume) => {
      const { body, method, path, type } = question
      const headers = {
        ...(type !== undefined && { "content-type": type }),
        // Node sends the body of a DELETE without its length, and the server would take it for a malformed
        // second request.
        ...(body !== undefined && { "content-length": Buffer.byteLength(body) })
      }
      const request = NodeHttps.request(
        { host: "127.0.0.1", port, method, path, headers, agent },
        (response) => {
          const { statusCode: status = 0 } = response
          let text = ""
          const done = () => resume(Effect.succeed({ status, text }))
          response.setEncoding("utf8").on("data", (chunk: string) => (text += chunk))
          // Some answers have no end.
          if (/event-stream|ndjson|octet-stream/.test(response.headers["content-type"] ?? "")) {
            done()
            request.destroy()
          } else response.on("end", done)
        }
      )
      // The server may close an idle connection in the moment in which it is used again.
      request.on("error", ({ message }) =>
        resume(request.reusedSocket ? ask(question) : Effect.die(new Error(`${method} ${path}: ${message}`)))
      )
      request.end(body)
    })
  return ask
}

// --- the native protocol -----------------------------------------------------------------------------------

const traceParent = `00-${"1".repeat(32)}-${"2".repeat(16)}-01`

/** Every kind of request with each of these bodies that it accepts, also with the span of a caller. */
export const nativeRequests = (record: Uint8Array): ReadonlyArray<ClientRequest> => {
  const traced = Buffer.concat([Buffer.from(traceParent), put])
  const bodies = [put, record, traced, Buffer.concat([Buffer.from(traceParent), record]), Buffer.from("n1")]
  const requests = Object.entries(ClientFrame.requestKinds).flatMap(([name, kind]) => {
    const accepted = [kind, kind + 128].flatMap((kind) => bodies.flatMap((bytes) => toRequest(kind, bytes)))
    if (accepted.length === 0) throw new Error(`Add a body that a request of the kind ${name} accepts`)
    return accepted
  })
  return requests.map((request, id) => ({ ...request, id }))
}

const toRequest = (kind: number, bytes: Uint8Array): ReadonlyArray<ClientRequest> => {
  try {
    return [ClientFrame.toRequest(0, kind, bytes)]
  } catch {
    return []
  }
}
