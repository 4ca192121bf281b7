/**
 * Builds sample requests, and sends them to a node with a client's certificate, over HTTPS or the native
 * protocol. The tests of roles use these to see whether the node refuses a request.
 */
import * as NodeFs from "node:fs"
import type * as NodeHttp from "node:http"
import * as NodeHttps from "node:https"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import { ClusterName, defaultGroup, NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as SessionRecord from "@effect-raft/core/internal/machines/sessions/SessionRecord"
import {
  type ClientAnswer,
  type ClientRequest,
  RaftClientTransport
} from "@effect-raft/core/internal/service/ports/RaftClientTransport"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import type { Files } from "@effect-raft/test-certificates/Authority"
import * as ClientFrame from "@effect-raft/transport-tcp/internal/clients/ClientFrame"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"

const readTlsFiles = ({ caFile, certFile, keyFile }: Files) => ({
  cert: NodeFs.readFileSync(certFile),
  key: NodeFs.readFileSync(keyFile),
  ca: NodeFs.readFileSync(caFile)
})

// --- HTTP ------------------------------------------------------------------------------------------------

/** An HTTP request. */
export interface HttpQuestion {
  readonly method: string
  readonly path: string
  /** The content type of the body. */
  readonly type?: string
  readonly body?: Uint8Array | string
}

/**
 * A sample request for a route such as `GET /kv/:key`. Parameters that allow only certain values get one of
 * those, and any other one gets the key `k`. The body of a POST is an empty object, which is enough because
 * the node checks the caller before it reads the body.
 */
export const toQuestion = (route: string): HttpQuestion => {
  const [method = "", pattern = ""] = route.split(" ")
  const path = pattern
    .replace(":file", "main.js")
    .replace("schedule/:operation", "schedule/retry")
    .replace(":operation", "membership")
    .replace(/:\w+/, "k")
    .replace("/history", "/history?key=k")
  if (method === "POST") return { method, path, type: "application/json", body: "{}" }
  if (method === "PUT") return { method, path, type: "application/octet-stream", body: "new" }
  return { method, path }
}

export interface HttpAnswer {
  readonly status: number
  /**
   * The body. A stream may never end, so for a stream of etcd's JSON gateway this is only the beginning, and
   * for other streams and for binary data it is empty.
   */
  readonly text: string
}

/** Reads a response as `HttpAnswer` describes. If it does not read to the end, it closes the connection. */
const readAnswer = (
  request: NodeHttp.ClientRequest,
  response: NodeHttp.IncomingMessage,
  onAnswer: (answer: HttpAnswer) => void
) => {
  const status = response.statusCode ?? 0
  let text = ""
  const finishEarly = () => {
    onAnswer({ status, text })
    request.destroy()
  }
  response.setEncoding("utf8").on("data", (chunk: string) => {
    text += chunk
    // The gateway sends its streams as ordinary JSON, so only their first message reveals them.
    if (text.startsWith('{"result":')) finishEarly()
  })
  const isStreamOrBinary = /event-stream|ndjson|octet-stream/.test(response.headers["content-type"] ?? "")
  if (isStreamOrBinary) finishEarly()
  else response.on("end", () => onAnswer({ status, text }))
}

/**
 * Returns a function that sends a request to this port over HTTPS, with the certificate in `files`. It dies
 * if a new connection fails.
 */
export const makeHttp = (port: number, files: Files) => {
  const agent = new NodeHttps.Agent({ keepAlive: true, ...readTlsFiles(files) })
  const ask = (question: HttpQuestion): Effect.Effect<HttpAnswer> =>
    Effect.callback((resume) => {
      const { body, method, path, type } = question
      const headers = {
        ...(type !== undefined && { "content-type": type }),
        // By itself, Node sends the body of a DELETE without its length. The server would then take the body
        // for a malformed second request.
        ...(body !== undefined && { "content-length": Buffer.byteLength(body) })
      }
      const request = NodeHttps.request({ host: "127.0.0.1", port, method, path, headers, agent })
      request.once("response", (response) =>
        readAnswer(request, response, (answer) => resume(Effect.succeed(answer)))
      )
      // The server may close an idle connection just as it is used again. The request is then repeated.
      request.on("error", ({ message }) =>
        resume(request.reusedSocket ? ask(question) : Effect.die(new Error(`${method} ${path}: ${message}`)))
      )
      request.end(body)
    })
  return ask
}

// --- the native protocol -----------------------------------------------------------------------------------

// Flags that can be added to the number for a kind of request. They are private in `ClientFrame.ts`. With the
// second, the body begins with the caller's tracing span.
const failFastFlag = 64
const traceParentFlag = 128
const flagCombinations = [0, failFastFlag, traceParentFlag, failFastFlag + traceParentFlag]

const traceParent = Buffer.from(`00-${"1".repeat(32)}-${"2".repeat(16)}-01`)

const { command, query } = KvMachine.internals.machine
const put = { _tag: "Put", key: "k", value: new Uint8Array(1) }
/** A command, a query, the end of a session, and a node's id. Each comes with and without a span. */
const bodies = [
  command.encode(put),
  query.encode({ _tag: "Revision" }),
  SessionRecord.encode({ _tag: "Close", session: { index: LogIndex.make(1), term: Term.make(1) } }),
  Buffer.from("n2")
].flatMap((body) => [body, Buffer.concat([traceParent, body])])

/**
 * Sample requests of one of the `ClientFrame.requestKinds`, with ids from 0. They have every combination of
 * flags and body that the node can decode for this kind.
 */
export const nativeRequests = (kind: number): ReadonlyArray<ClientRequest> => {
  const requests = flagCombinations.flatMap((flags) =>
    bodies.flatMap((body) => decodeIfValid(kind + flags, body))
  )
  if (requests.length === 0) throw new Error(`Add a body that a request of the kind ${kind} accepts`)
  return requests.map((request, id) => ({ ...request, id }))
}

/** Returns the one request that has this kind and body, or none if they don't fit together. */
const decodeIfValid = (kind: number, body: Uint8Array): ReadonlyArray<ClientRequest> => {
  try {
    return [ClientFrame.toRequest(0, kind, body)]
  } catch {
    return []
  }
}

/**
 * Sends requests on one connection, and returns the answers that the node gives at once, which include its
 * refusals. Some kinds of requests are never answered, so this cannot wait for all answers. Instead, it sends
 * one more request, and stops when that is answered or the connection is lost.
 */
export const sendNative = (port: number, tls: Files, requests: ReadonlyArray<ClientRequest>) =>
  Effect.gen(function* () {
    const answers: Array<ClientAnswer> = []
    // The leader is n1, so the node need not wait to answer this.
    const endMarker = { _tag: "AwaitLeader", id: requests.length, otherThan: NodeId.make("n2") } as const
    const ended = yield* Latch.make()
    const { connect } = yield* RaftClientTransport
    const { send } = yield* connect({
      endpoint: `127.0.0.1:${port}`,
      clusterName: ClusterName.make("effect-raft"),
      clusterId: null,
      groupId: defaultGroup,
      machineName: KvMachine.key,
      handler: {
        onAnswers: (batch) => {
          answers.push(...batch.filter(({ id }) => id !== endMarker.id))
          if (batch.some(({ id }) => id === endMarker.id)) ended.openUnsafe()
        },
        onLost: () => {
          ended.openUnsafe()
        }
      }
    })
    for (const request of [...requests, endMarker]) send(request)
    yield* ended.await
    return answers
  }).pipe(Effect.scoped, Effect.provide(TcpClientTransport.layer({ tls })))
