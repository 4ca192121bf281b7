/** The APIs of a node, as the fuzzer uses them. */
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

/** What the answer to a write says. */
export type Outcome = "applied" | "none" | "unknown"

export interface Api {
  readonly name: string
  readonly txn: (operations: ReadonlyArray<Operation>) => Effect.Effect<Outcome>
}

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
 * Sends a request. The status is 0 without an answer. Of a successful answer it reads everything, only the
 * head, or nothing: that plays a client which hangs.
 */
export const send = (
  url: string,
  { body, headers, method, path, query, type }: Request,
  reads: "all" | "head" | "nothing" = "all"
) =>
  Effect.callback<{ readonly status: number; readonly text: string }>((resume) => {
    const request = NodeHttp.request(`${url}${path}${query ? `?${query}` : ""}`, {
      method,
      headers: { ...headers, ...(type !== undefined && { "content-type": type }) },
      agent: false
    })
    const noAnswer = () => resume(Effect.succeed({ status: 0, text: "" }))
    request.on("error", noAnswer).on("response", (response) => {
      response.on("error", noAnswer)
      if (reads === "nothing") return
      if (reads === "head" && response.statusCode === 200) {
        resume(Effect.succeed({ status: 200, text: "" }))
        return void request.destroy()
      }
      let text = ""
      // Only errors are read as text, and they are short.
      response.on("data", (chunk: Buffer) => (text ||= chunk.toString("utf8", 0, 4096)))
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

const overClient = (name: string, kv: Kv["Service"]): Api => ({
  name,
  txn: (operations) =>
    Effect.match(kv.txn({ then: operations.map(toTxn) }), {
      onSuccess: () => "applied" as const,
      onFailure: ({ outcome }) => outcome
    })
})

const build = <E>(layer: Layer.Layer<Kv, E>) =>
  Effect.map(Layer.build(layer), (context) => Context.get(context, Kv))

export const nativeClient = (
  places: ReadonlyArray<NodeSpec>,
  exactlyOnce: boolean,
  queryAt: "leader" | "any" = "leader"
) =>
  build(
    Layer.provide(
      Kv.layer,
      KvMachine.layerClient({
        endpoints: places.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`),
        exactlyOnce,
        queryAt
      })
    ).pipe(Layer.provide(TcpClientTransport.layer()))
  )

export const connect = Effect.fnUntraced(function* (places: ReadonlyArray<NodeSpec>) {
  const clients = {
    native: yield* nativeClient(places, false),
    "native with a session": yield* nativeClient(places, true)
  }
  const apis = Object.entries(clients).map(([name, kv]) => overClient(name, kv))
  return { apis, clients: Object.values(clients) }
})
