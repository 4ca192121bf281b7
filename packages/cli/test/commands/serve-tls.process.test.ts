/** Nodes and clients with certificates: which clients are served, and which errors refused clients get. */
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

const authority = new Authority()

const flagsOf = ({ caFile, certFile, keyFile }: Files) => [
  ...["--tls-cert", certFile],
  ...["--tls-key", keyFile],
  ...["--tls-ca", caFile]
]

/** Runs a node with these certificates. */
const serve = (place: Serving.NodeSpec, files: Files) =>
  Effect.map(InProcess.serve(place, flagsOf(files)), (node) => ({
    ...node,
    url: `https://127.0.0.1:${place.httpPort}`
  }))

const errors = ({ errorLines }: Pick<InProcess.Ended, "errorLines">) => errorLines.join("\n")

describe("a cluster with certificates", () => {
  scenario("a node and a client take their files from variables, unless a flag names another", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const [place] = yield* Serving.nodeSpecs(1)
      const own = authority.issue(directory, { name: "n1" })
      const env = {
        EFFECT_RAFT_ENDPOINT: `https://127.0.0.1:${place!.httpPort}`,
        EFFECT_RAFT_TLS_CERT: own.certFile,
        EFFECT_RAFT_TLS_KEY: own.keyFile,
        EFFECT_RAFT_TLS_CA: own.caFile
      }
      yield* Effect.gen(function* () {
        yield* InProcess.serve(place!)
        yield* InProcess.run(["put", "k", "v"])
        expect((yield* InProcess.run(["get", "k"])).bytes.toString()).toBe("v")
        const overridden = yield* InProcess.run(["get", "k", "--tls-key", `${directory}/missing.key`])
        expect(overridden.code).not.toBe(0)
        expect(errors(overridden)).toContain("missing.key")
      }).pipe(Effect.provideService(ConfigProvider.ConfigProvider, ConfigProvider.fromEnv({ env })))
    })
  )

  scenario("serves a client with a certificate through any node", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const places = yield* Serving.nodeSpecs(2)
      const nodes = yield* Effect.forEach(places, (place) =>
        serve(place, authority.issue(directory, { name: place.id }))
      )
      const own = flagsOf(authority.issue(directory, { name: "me" }))
      const urls = nodes.map(({ url }) => url)
      const client = (args: ReadonlyArray<string>, url: string) =>
        InProcess.run([...args, "--endpoint", url, ...own])
      expect((yield* client(["put", "k", "v"], urls[0]!)).code).toBe(0)
      expect((yield* client(["get", "k"], urls[1]!)).bytes.toString()).toBe("v")
      const status = yield* client(["status", ...LongTimeouts.clientFlags], urls.join(","))
      expect(status.outputLines.join("\n")).toMatch(/n1 .*\n.*n2 /)
    })
  )

  scenario(
    "refuses a client with a wrong certificate with the reason, and logs this client and connections in plain text",
    () =>
      Effect.gen(function* () {
        const directory = yield* temporaryDirectory
        const [place] = yield* Serving.nodeSpecs(1)
        const node = yield* serve(place!, authority.issue(directory, { name: "n1" }))

        const plain = yield* InProcess.run(["get", "k", "--endpoint", place!.url, "--timeout", "1000"])
        expect(plain.code).toBe(3)
        expect(errors(plain)).toMatch(/If the node uses TLS, use https: instead of http:$/)

        const blank = yield* InProcess.run(["get", "k", "--endpoint", node.url, "--timeout", "1000"])
        expect(blank.code).toBe(3)
        expect(errors(blank)).toMatch(/certificate.*--tls-cert, --tls-key and --tls-ca$/)

        const files = new Authority("another authority").issue(directory, { name: "stranger" })
        NodeFs.writeFileSync(files.caFile, authority.pem)
        const stranger = ["put", "k", "v", "--endpoint", node.url, ...flagsOf(files)]
        const refused = yield* InProcess.run(stranger)
        expect(refused.code).toBe(2)
        expect(errors(refused)).toMatch(
          /CN=stranger.* authority that this end does not trust: CN=another auth/
        )
        const log = errors({ errorLines: yield* node.errorLines })
        expect(log).toMatch(/No TLS connection with 127\.0\.0\.1: it uses http: on/)
        expect(log).toMatch(/Refused a client at 127\.0\.0\.1: its certificate \(CN=stranger/)

        const trusting = flagsOf(new Authority("a third authority").issue(directory, { name: "lost" }))
        const lost = ["get", "k", "--endpoint", node.url, "--timeout", "2000", ...trusting]
        const untrusted = yield* InProcess.run(lost)
        expect(untrusted.code).toBe(3)
        expect(errors(untrusted)).toMatch(
          /https:.*: self-signed certificate in certificate chain\. .*--tls-ca/
        )
      })
  )

  scenario("answers the probes of Kubernetes, which have no certificate, and nothing else without one", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const [place] = yield* Serving.nodeSpecs(1)
      const { url } = yield* serve(place!, authority.issue(directory, { name: "n1", role: "node" }))
      const without = (path: string) =>
        Effect.map(HttpClient.get(`${url}${path}`), ({ status }) => [path, status])
      const paths = ["/livez", "/readyz", "/health", "/metrics", "/kv/a"]
      const answers = yield* Effect.forEach(paths, without).pipe(
        Effect.provide(NodeHttpClient.layerNodeHttpOptions({ rejectUnauthorized: false }))
      )
      expect(answers).toEqual(paths.map((path, at) => [path, at < 2 ? 200 : 403]))
    })
  )

  scenario("does not start a node with a wrong or missing certificate file, and names the file", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const [place] = yield* Serving.nodeSpecs(1)
      const start = (files: Files) => InProcess.run(["serve", ...place!.flags, ...flagsOf(files)])
      const good = authority.issue(directory, { name: "n1" })
      const foreign = yield* start(authority.issue(directory, { name: "n2" }))
      expect(foreign.code).toBe(1)
      expect(errors(foreign)).toMatch(
        /^effect-raft: .*this is node n1, but the certificate in .*n2\.crt names CN=n2/m
      )
      const missing = yield* start({ ...good, keyFile: "/nowhere.key" })
      expect(missing.code).toBe(1)
      expect(errors(missing)).toMatch(/^effect-raft: .*\/nowhere\.key cannot be read/m)
      expect(errors(missing)).not.toMatch(/^\s+at /m)
    })
  )
})
