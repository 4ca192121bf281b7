/** Sends requests to a node over HTTPS and over the native protocol. */
import * as NodeFs from "node:fs"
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

const certificateOf = ({ caFile, certFile, keyFile }: Files) => ({
  cert: NodeFs.readFileSync(certFile),
  key: NodeFs.readFileSync(keyFile),
  ca: NodeFs.readFileSync(caFile)
})

// --- HTTP ------------------------------------------------------------------------------------------------

export interface HttpQuestion {
  readonly method: string
  readonly path: string
  readonly type?: string
  readonly body?: Uint8Array | string
}

/**
 * A request for a route such as `GET /kv/:key`. A POST is empty, because its body is read after the checks.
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
  return method === "PUT" ? { method, path, type: "application/octet-stream", body: "new" } : { method, path }
}

export interface HttpAnswer {
  readonly status: number
  /** Empty if the answer has no end, except for a stream of etcd, of which it is the beginning. */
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
          response.on("data", () => {
            if (!text.startsWith('{"result":')) return
            done()
            request.destroy()
          })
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

const traceParent = Buffer.from(`00-${"1".repeat(32)}-${"2".repeat(16)}-01`)

const { command, query } = KvMachine.internals.machine
const put = { _tag: "Put", key: "k", value: new Uint8Array(1) }
const bodies = [
  command.encode(put),
  query.encode({ _tag: "Revision" }),
  SessionRecord.encode({ _tag: "Close", session: { index: LogIndex.make(1), term: Term.make(1) } }),
  Buffer.from("n2")
].flatMap((body) => [body, Buffer.concat([traceParent, body])])

/** A kind of request with each of these bodies that it accepts, also with `failFast` and a caller's span. */
export const nativeRequests = (kind: number): ReadonlyArray<ClientRequest> => {
  const requests = [0, 64, 128, 192].flatMap((flags) =>
    bodies.flatMap((body) => toRequest(kind + flags, body))
  )
  if (requests.length === 0) throw new Error(`Add a body that a request of the kind ${kind} accepts`)
  return requests.map((request, id) => ({ ...request, id }))
}

/**
 * Sends requests on one connection, and returns the answers that the node gives at once, as it does with
 * refusals. Some kinds are never answered, so one more request marks the end.
 */
export const sendNative = (port: number, tls: Files, requests: ReadonlyArray<ClientRequest>) =>
  Effect.gen(function* () {
    const answers: Array<ClientAnswer> = []
    const last = { _tag: "AwaitLeader", id: requests.length, otherThan: NodeId.make("n2") } as const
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
          answers.push(...batch.filter(({ id }) => id !== last.id))
          if (batch.some(({ id }) => id === last.id)) ended.openUnsafe()
        },
        onLost: () => void ended.openUnsafe()
      }
    })
    for (const request of [...requests, last]) send(request)
    yield* ended.await
    return answers
  }).pipe(Effect.scoped, Effect.provide(TcpClientTransport.layer({ tls })))

const toRequest = (kind: number, bytes: Uint8Array): ReadonlyArray<ClientRequest> => {
  try {
    return [ClientFrame.toRequest(0, kind, bytes)]
  } catch {
    return []
  }
}
