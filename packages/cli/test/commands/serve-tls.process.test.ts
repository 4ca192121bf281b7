/**
 * Tests nodes and clients that use TLS: which clients a node serves, and what the others are told. The nodes
 * and the CLI run in the test's process, with real sockets and certificates.
 *
 * The exit codes are: 1, the node has failed; 2, the node refuses this client; 3, no node could be reached.
 */
import { describe, expect } from "@effect/vitest"
import { Authority } from "@effect-raft/test-certificates/Authority"
import type { Files } from "@effect-raft/test-certificates/Authority"
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as NodeFs from "node:fs"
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

const errorText = ({ errorLines }: InProcess.Ended) => errorLines.join("\n")

describe("a cluster with certificates", () => {
  scenario(
    "a node and a client take their TLS files from environment variables, unless a flag names another file",
    () =>
      Effect.gen(function* () {
        const directory = yield* temporaryDirectory
        const spec = (yield* Serving.nodeSpecs(1))[0]!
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

  scenario(
    "tells a client with a wrong TLS set-up what is wrong, and logs plain HTTP and untrusted certificates",
    () =>
      Effect.gen(function* () {
        const directory = yield* temporaryDirectory
        const spec = (yield* Serving.nodeSpecs(1))[0]!
        const node = yield* serve(spec, ca.issue(directory, { name: "n1" }))

        // The client uses plain HTTP.
        const plain = yield* InProcess.run(["get", "k", "--endpoint", spec.url, "--timeout", "1000"])
        expect(plain.code).toBe(3)
        expect(errorText(plain)).toMatch(/If the node uses TLS, use https: instead of http:$/)

        // The client uses HTTPS, but has no TLS flags.
        const withoutFlags = yield* InProcess.run(["get", "k", "--endpoint", node.url, "--timeout", "1000"])
        expect(withoutFlags.code).toBe(3)
        expect(errorText(withoutFlags)).toMatch(/certificate.*--tls-cert, --tls-key and --tls-ca$/)

        // The client trusts the node's CA, but its own certificate is from another CA.
        const foreignFiles = new Authority("another authority").issue(directory, { name: "stranger" })
        NodeFs.writeFileSync(foreignFiles.caFile, ca.pem)
        const refused = yield* InProcess.run([
          "put",
          "k",
          "v",
          "--endpoint",
          node.url,
          ...tlsFlags(foreignFiles)
        ])
        expect(refused.code).toBe(2)
        expect(errorText(refused)).toMatch(
          /CN=stranger.* authority that this end does not trust: CN=another auth/
        )

        // The node has logged the first client and the third.
        const log = (yield* node.errorLines).join("\n")
        expect(log).toMatch(/No TLS connection with 127\.0\.0\.1: it uses http: on/)
        expect(log).toMatch(/Refused a client at 127\.0\.0\.1: its certificate \(CN=stranger/)

        // The client trusts only another CA, and so rejects the node's certificate.
        const otherCaFlags = tlsFlags(new Authority("a third authority").issue(directory, { name: "lost" }))
        const untrusted = yield* InProcess.run([
          "get",
          "k",
          "--endpoint",
          node.url,
          "--timeout",
          "2000",
          ...otherCaFlags
        ])
        expect(untrusted.code).toBe(3)
        expect(errorText(untrusted)).toMatch(
          /https:.*: self-signed certificate in certificate chain\. .*--tls-ca/
        )
      })
  )

  scenario("answers only Kubernetes' liveness and readiness probes for a client without a certificate", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const spec = (yield* Serving.nodeSpecs(1))[0]!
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
      const spec = (yield* Serving.nodeSpecs(1))[0]!
      const start = (files: Files) => InProcess.run(["serve", ...spec.flags, ...tlsFlags(files)])
      const good = ca.issue(directory, { name: "n1" })

      // The certificate is that of another node.
      const foreign = yield* start(ca.issue(directory, { name: "n2" }))
      expect(foreign.code).toBe(1)
      expect(errorText(foreign)).toMatch(
        /^effect-raft: .*this is node n1, but the certificate in .*n2\.crt names CN=n2/m
      )

      // The key file does not exist. The message has no stack trace.
      const missing = yield* start({ ...good, keyFile: "/nowhere.key" })
      expect(missing.code).toBe(1)
      expect(errorText(missing)).toMatch(/^effect-raft: .*\/nowhere\.key cannot be read/m)
      expect(errorText(missing)).not.toMatch(/^\s+at /m)
    })
  )
})
