/**
 * Tests nodes and clients that use TLS: which clients a node serves, and what the others are told. The nodes
 * and the CLI run in the test's process, with real sockets and certificates.
 */
import { describe, expect } from "@effect/vitest"
import { Authority } from "@effect-raft/test-certificates/Authority"
import type { Files } from "@effect-raft/test-certificates/Authority"
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as NodeFs from "node:fs"
import * as ExitCode from "../../src/ExitCode.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { scenario, temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/**
 * The CA that the nodes trust. `issue` writes a certificate, its key and the certificate of the CA to files.
 */
const ca = new Authority()

const tlsFlags = ({ caFile, certFile, keyFile }: Files) => [
  ...["--tls-cert", certFile],
  ...["--tls-key", keyFile],
  ...["--tls-ca", caFile]
]

/** Starts a node with these TLS files, and returns it with its `https:` URL. */
const serve = (spec: Serving.NodeSpec, files: Files) =>
  Effect.map(InProcess.serve(spec, tlsFlags(files)), (node) => ({
    ...node,
    url: `https://127.0.0.1:${spec.httpPort}`
  }))

/** Plans a cluster of one node, n1, with free ports and a new directory. It does not start the node. */
const soleNodeSpec = Effect.map(Serving.nodeSpecs(1), ([spec]) => spec!)

const errorText = ({ errorLines }: InProcess.Ended) => errorLines.join("\n")

describe("a cluster with certificates", () => {
  scenario(
    "a node and a client take their TLS files from environment variables, unless a flag names another file",
    () =>
      Effect.gen(function* () {
        const directory = yield* temporaryDirectory
        const spec = yield* soleNodeSpec
        const files = ca.issue(directory, { name: "n1" })
        const env = {
          EFFECT_RAFT_ENDPOINT: `https://127.0.0.1:${spec.httpPort}`,
          EFFECT_RAFT_TLS_CERT: files.certFile,
          EFFECT_RAFT_TLS_KEY: files.keyFile,
          EFFECT_RAFT_TLS_CA: files.caFile
        }
        yield* Effect.gen(function* () {
          yield* InProcess.serve(spec)
          yield* InProcess.run(["put", "k", "v"])
          expect((yield* InProcess.run(["get", "k"])).bytes.toString()).toBe("v")
          const overridden = yield* InProcess.run(["get", "k", "--tls-key", `${directory}/missing.key`])
          expect(overridden.code).not.toBe(0)
          expect(errorText(overridden)).toContain("missing.key")
        }).pipe(Effect.provideService(ConfigProvider.ConfigProvider, ConfigProvider.fromEnv({ env })))
      })
  )

  scenario("serves a client with a certificate through any node", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const specs = yield* Serving.nodeSpecs(2)
      const nodes = yield* Effect.forEach(specs, (spec) =>
        serve(spec, ca.issue(directory, { name: spec.id }))
      )
      const clientTlsFlags = tlsFlags(ca.issue(directory, { name: "me" }))
      const urls = nodes.map(({ url }) => url)
      const client = (args: ReadonlyArray<string>, url: string) =>
        InProcess.run([...args, "--endpoint", url, ...clientTlsFlags])
      expect((yield* client(["put", "k", "v"], urls[0]!)).code).toBe(0)
      expect((yield* client(["get", "k"], urls[1]!)).bytes.toString()).toBe("v")
      const status = yield* client(["status", ...LongTimeouts.clientFlags], urls.join(","))
      expect(status.outputLines.join("\n")).toMatch(/n1 .*\n.*n2 /)
    })
  )

  scenario("answers only Kubernetes' liveness and readiness probes for a client without a certificate", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const spec = yield* soleNodeSpec
      const { url } = yield* serve(spec, ca.issue(directory, { name: "n1", role: "node" }))
      // Like a probe, this client presents no certificate, and does not check the node's.
      const layerProbeClient = NodeHttpClient.layerNodeHttpOptions({ rejectUnauthorized: false })
      const expectedStatuses = {
        "/livez": 200,
        "/readyz": 200,
        "/health": 403,
        "/metrics": 403,
        "/kv/a": 403
      }
      yield* Effect.gen(function* () {
        for (const [path, expected] of Object.entries(expectedStatuses)) {
          const { status } = yield* HttpClient.get(`${url}${path}`)
          expect(status, path).toBe(expected)
        }
      }).pipe(Effect.provide(layerProbeClient))
    })
  )

  scenario("does not start a node with a wrong or missing certificate file, and names the file", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const spec = yield* soleNodeSpec
      const start = (files: Files) => InProcess.run(["serve", ...spec.flags, ...tlsFlags(files)])
      const good = ca.issue(directory, { name: "n1" })

      // The certificate is that of another node.
      const foreign = yield* start(ca.issue(directory, { name: "n2" }))
      expect(foreign.code).toBe(ExitCode.failed)
      expect(errorText(foreign)).toMatch(
        /^effect-raft: .*this is node n1, but the certificate in .*n2\.crt names OU=node, CN=n2/m
      )

      // The key file does not exist. The message has no stack trace.
      const missing = yield* start({ ...good, keyFile: "/nowhere.key" })
      expect(missing.code).toBe(ExitCode.failed)
      expect(errorText(missing)).toMatch(/^effect-raft: .*\/nowhere\.key cannot be read/m)
      expect(errorText(missing)).not.toMatch(/^\s+at /m)
    })
  )
})

describe("a client with a wrong TLS set-up", () => {
  /** Starts a node with a certificate of `ca`. `plainUrl` is its URL with `http:` in place of `https:`. */
  const startNode = Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const spec = yield* soleNodeSpec
    const node = yield* serve(spec, ca.issue(directory, { name: "n1" }))
    const readLog = Effect.map(node.errorLines, (lines) => lines.join("\n"))
    return { directory, plainUrl: spec.url, readLog, url: node.url }
  })

  scenario("is told to use https: if it uses plain HTTP, and the node logs that", () =>
    Effect.gen(function* () {
      const { plainUrl, readLog } = yield* startNode
      const ended = yield* InProcess.run(["get", "k", "--endpoint", plainUrl, "--timeout", "1000"])
      expect(ended.code).toBe(ExitCode.unavailable)
      expect(errorText(ended)).toMatch(/If the node uses TLS, use https: instead of http:$/)
      expect(yield* readLog).toMatch(/No TLS connection with 127\.0\.0\.1: it uses http: on/)
    })
  )

  scenario("is told which flags it needs if it uses HTTPS without them", () =>
    Effect.gen(function* () {
      const { url } = yield* startNode
      const ended = yield* InProcess.run(["get", "k", "--endpoint", url, "--timeout", "1000"])
      expect(ended.code).toBe(ExitCode.unavailable)
      expect(errorText(ended)).toMatch(/certificate.*--tls-cert, --tls-key and --tls-ca$/)
    })
  )

  scenario("is refused if its certificate is from another CA, and the node logs that", () =>
    Effect.gen(function* () {
      const { directory, readLog, url } = yield* startNode
      const foreignFiles = new Authority("another authority").issue(directory, { name: "stranger" })
      // The client does trust the node's CA.
      NodeFs.writeFileSync(foreignFiles.caFile, ca.pem)
      const ended = yield* InProcess.run(["put", "k", "v", "--endpoint", url, ...tlsFlags(foreignFiles)])
      expect(ended.code).toBe(ExitCode.usage)
      expect(errorText(ended)).toMatch(
        /CN=stranger.* authority that this end does not trust: CN=another auth/
      )
      expect(yield* readLog).toMatch(
        /Refused a client at 127\.0\.0\.1: its certificate \(OU=node, CN=stranger/
      )
    })
  )

  scenario("rejects the node's certificate, and names --tls-ca, if it trusts only another CA", () =>
    Effect.gen(function* () {
      const { directory, url } = yield* startNode
      const otherFiles = new Authority("a third authority").issue(directory, { name: "lost" })
      const flags = ["--endpoint", url, "--timeout", "2000", ...tlsFlags(otherFiles)]
      const ended = yield* InProcess.run(["get", "k", ...flags])
      expect(ended.code).toBe(ExitCode.unavailable)
      expect(errorText(ended)).toMatch(/https:.*: self-signed certificate in certificate chain\. .*--tls-ca/)
    })
  )
})
