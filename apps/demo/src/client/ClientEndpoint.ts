/**
 * The clients behind `--endpoint`: HTTP for `http://` and `https://`, the native protocol for `raft://`.
 */
import type * as NodeHttps from "node:https"
import type { Kv } from "@effect-raft/kv/Kv"
import * as KvClient from "@effect-raft/kv/KvClient"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as Address from "@effect-raft/transport-tcp/net/Address"
import * as Credentials from "@effect-raft/transport-tcp/tls/Credentials"
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import type * as HttpClient from "effect/http/HttpClient"
import * as Host from "effect/net/Host"
import { type CommandFailed, fail, misuse } from "./ExitCode.ts"
import * as TlsFlags from "./TlsFlags.ts"

/** An HTTP client, with a certificate if the flags name one. */
export const layerHttp = (
  tls: TlsFlags.Flags | undefined
): Layer.Layer<HttpClient.HttpClient, CommandFailed> =>
  tls === undefined
    ? FetchHttpClient.layer
    : Layer.unwrap(Effect.map(TlsFlags.requireFiles(tls), layerHttpWith))

/** An HTTP client with the certificate in these files, if there are any. */
export const layerHttpWith = (
  files: Credentials.TlsFiles | undefined
): Layer.Layer<HttpClient.HttpClient, CommandFailed> =>
  files === undefined ? FetchHttpClient.layer : layerAgent(files)

/**
 * An HTTP client for a node's own requests. It shares the lookups of names with the connections between nodes. Otherwise a
 * member whose name servers do not answer would use up the threads for lookups, and the node could not connect with new members.
 */
export const layerInNode = (
  files: Credentials.TlsFiles | undefined
): Layer.Layer<HttpClient.HttpClient, CommandFailed> => layerAgent(files, { lookup: Address.lookupForSocket })

const layerAgent = (
  files: Credentials.TlsFiles | undefined,
  options?: NodeHttps.AgentOptions
): Layer.Layer<HttpClient.HttpClient, CommandFailed> =>
  Layer.provide(
    NodeHttpClient.layerNodeHttpNoAgent,
    Layer.effect(
      NodeHttpClient.HttpAgent,
      Effect.gen(function* () {
        const agents = yield* NodeHttpClient.makeAgent({ ...options, keepAlive: true })
        if (files === undefined) return agents
        const { pem } = yield* Effect.mapError(Credentials.make(files), ({ message }) => fail(message))
        // Node reads them for each request, and uses a connection again only if they are the same. So a renewed certificate is used at once.
        for (const name of ["cert", "key", "ca"] as const)
          Object.defineProperty(agents.https.options, name, { enumerable: true, get: () => pem()[name] })
        return agents
      })
    )
  )

/** `raft://HOST:PORT` or `raft://HOST:PORT/CLUSTER`. */
const pattern = /^raft:\/\/([^/]+)(?:\/([A-Za-z0-9][A-Za-z0-9._-]{0,63}))?\/?$/

/** Whether the text is a `raft://` endpoint. */
export const is = (text: string): boolean => parse(text) !== undefined

/** Its parts; `undefined` for any other text. */
export const parse = (text: string): { readonly address: string; readonly cluster: string } | undefined => {
  const [, address = "", cluster = "effect-raft"] = pattern.exec(text) ?? []
  return Result.isFailure(Host.hostPortFromString(address)) ? undefined : { address, cluster }
}

/** The store at `raft://` endpoints, in plain text unless the flags name a certificate. */
export const layerNative = (options: {
  readonly endpoints: ReadonlyArray<string>
  readonly clusterId?: string | undefined
  readonly timeoutMillis?: number | undefined
  readonly tls?: TlsFlags.Flags | undefined
}): Layer.Layer<Kv, CommandFailed> => {
  const parsed = options.endpoints.map(parse).filter((endpoint) => endpoint !== undefined)
  const clusters = new Set(parsed.map(({ cluster }) => cluster))
  const [clusterName] = clusters
  if (clusterName === undefined || clusters.size > 1) {
    return Layer.effectContext(Effect.fail(misuse("all endpoints must belong to the same cluster")))
  }
  return KvClient.layerNative({
    endpoints: parsed.map(({ address }) => address),
    clusterName,
    clusterId: options.clusterId,
    ...(options.timeoutMillis === undefined ? {} : { timeoutMillis: options.timeoutMillis })
  }).pipe(
    Layer.provide(transportOf(options.tls)),
    Layer.catch((error) =>
      Layer.effectContext(Effect.fail(error._tag === "CommandFailed" ? error : misuse(error.message)))
    )
  )
}

const transportOf = (flags: TlsFlags.Flags | undefined) =>
  flags === undefined
    ? plain
    : Layer.unwrap(
        Effect.map(TlsFlags.requireFiles(flags), (tls) =>
          tls === undefined ? plain : TcpClientTransport.layerTls({ tls })
        )
      )

/** As with `http://`, `raft://` without a certificate means plain text. */
const plain = TcpClientTransport.layer({ insecure: true })
