/**
 * The clients with which the fuzzers reach real nodes: `send` for any HTTP request, and native clients of the
 * key-value store for the transactions that `Extremes.ts` draws.
 */
import { Kv } from "@effect-raft/kv/Kv"
import * as Txn from "@effect-raft/kv/Txn"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as NodeHttp from "node:http"
import type { NodeSpec } from "../../support/Serving.ts"
import type { Operation } from "./Extremes.ts"
import { KvMachine } from "@effect-raft/kv/KvMachine"

/**
 * What the answer to a write claims: that it was applied, that it had no effect, or that either may be so.
 */
export type Outcome = "applied" | "none" | "unknown"

/** One way to send a transaction. `txn` never fails, but returns what the answer claims. */
export interface Api {
  readonly name: string
  readonly txn: (operations: ReadonlyArray<Operation>) => Effect.Effect<Outcome>
}

/** An HTTP request. `query` is the query string, without the question mark. */
export interface Request {
  readonly method: string
  readonly path: string
  readonly query?: string
  readonly headers?: Readonly<Record<string, string>>
  /** The content type of the body. */
  readonly type?: string
  readonly body?: string | Uint8Array
}

/**
 * Sends a request on a new connection. It never fails: if no answer arrives, the status is 0. `text` is only
 * the beginning of the body. `reads` says how much of the answer this client reads:
 *
 * - "all": the whole body.
 * - "head": only the status if that is 200, because the body may be an endless stream. Otherwise, as "all".
 * - "nothing": it plays a client that hangs. It waits until it is interrupted or the connection breaks.
 */
export const send = (
  url: string,
  { body, headers, method, path, query, type }: Request,
  reads: "all" | "head" | "nothing" = "all"
) =>
  Effect.callback<{ readonly status: number; readonly text: string }>((resume) => {
    const request = NodeHttp.request(`${url}${path}${query ? `?${query}` : ""}`, {
      method,
      headers: { "raft-request": "1", ...headers, ...(type !== undefined && { "content-type": type }) },
      agent: false
    })
    const noAnswer = () => resume(Effect.succeed({ status: 0, text: "" }))
    request.on("error", noAnswer).on("response", (response) => {
      response.on("error", noAnswer)
      if (reads === "nothing") return
      if (reads === "head" && response.statusCode === 200) {
        resume(Effect.succeed({ status: 200, text: "" }))
        request.destroy()
        return
      }
      let text = ""
      // Keep only the beginning of the first chunk. Only the texts of errors matter, and they are short.
      response.on("data", (chunk: Buffer) => {
        text ||= chunk.toString("utf8", 0, 4096)
      })
      response.on("end", () => resume(Effect.succeed({ status: response.statusCode!, text })))
    })
    request.end(body)
    return Effect.sync(() => request.destroy())
  })

const toTxn = (operation: Operation): Txn.Operation => {
  switch (operation._tag) {
    case "Put":
      return Txn.put(operation.key, new Uint8Array(operation.bytes), { previous: operation.previous })
    case "Get":
      return Txn.range(operation.range)
    case "Delete":
      return Txn.delete(operation.range)
    case "Txn":
      return Txn.txn({ if: [Txn.isMissing(operation.compared)], then: operation.then.map(toTxn) })
  }
}

const toApi = (name: string, kv: Kv["Service"]): Api => ({
  name,
  txn: (operations) =>
    Effect.match(kv.txn({ then: operations.map(toTxn) }), {
      onSuccess: () => "applied" as const,
      onFailure: ({ outcome }) => outcome
    })
})

/** Connects a native client of the key-value store to these nodes. With `exactlyOnce`, it uses a session. */
export const nativeClient = (
  specs: ReadonlyArray<NodeSpec>,
  options: { readonly exactlyOnce: boolean; readonly queryAt?: "leader" | "any" }
) => {
  const { exactlyOnce, queryAt = "leader" } = options
  const endpoints = specs.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`)
  const layer = Kv.layer.pipe(
    Layer.provide(KvMachine.layerClient({ endpoints, exactlyOnce, queryAt })),
    Layer.provide(TcpClientTransport.layer())
  )
  return Effect.map(Layer.build(layer), (context) => Context.get(context, Kv))
}

/** Connects one client without a session and one with. Returns them both as `Api`s and as they are. */
export const connect = Effect.fnUntraced(function* (specs: ReadonlyArray<NodeSpec>) {
  const clients = {
    native: yield* nativeClient(specs, { exactlyOnce: false }),
    "native with a session": yield* nativeClient(specs, { exactlyOnce: true })
  }
  const apis = Object.entries(clients).map(([name, kv]) => toApi(name, kv))
  return { apis, clients: Object.values(clients) }
})
