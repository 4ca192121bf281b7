/**
 * Tests `Autopilot.layerKubernetes`, the member source that declares the pods of a StatefulSet as the
 * cluster's members. It reads their number from the StatefulSet's `scale` resource.
 *
 * The source is real, and so are its HTTPS connections. The API server of Kubernetes is a fake, and a
 * temporary directory holds the files of the pod's service account.
 */
import * as NodeFs from "node:fs"
import * as NodeHttps from "node:https"
import type { AddressInfo } from "node:net"
import * as NodePath from "node:path"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, describe, it } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Autopilot from "../../src/Autopilot.ts"
import { AccountDirectory } from "../../src/internal/autopilot/Kubernetes.ts"

/** Builds the source, with the service account's files in `accountDirectory` and the variables in `env`. */
const buildSource = (
  { accountDirectory, ...options }: Autopilot.KubernetesOptions & { readonly accountDirectory: string },
  env: Record<string, string>
) =>
  Layer.build(Autopilot.layerKubernetes(options)).pipe(
    Effect.map(Context.get(Autopilot.MemberSource)),
    Effect.provideService(AccountDirectory, accountDirectory),
    Effect.provideService(ConfigProvider.ConfigProvider, ConfigProvider.fromEnv({ env }))
  )

/**
 * Starts a fake API server, and builds a source that reads the StatefulSet "shop" from it. Unless
 * `isServerTrusted`, the service account has another CA than the one that signed the server's certificate.
 */
const start = Effect.fnUntraced(function* ({
  isServerTrusted = true
}: { readonly isServerTrusted?: boolean } = {}) {
  const accountDirectory = yield* temporaryDirectory
  const writeAccountFile = (name: string, text: string | Buffer) =>
    NodeFs.writeFileSync(NodePath.join(accountDirectory, name), text)
  const serverFiles = new Authority().issue(accountDirectory, { name: "api", role: "node" })
  const trustedFiles = isServerTrusted
    ? serverFiles
    : new Authority("another").issue(yield* temporaryDirectory, { name: "other", role: "node" })
  writeAccountFile("ca.crt", NodeFs.readFileSync(trustedFiles.caFile))
  writeAccountFile("namespace", "prod")
  // The source must not send the line break as a part of the token.
  writeAccountFile("token", "first\n")

  /** The server's response, which a test may change, and the path and credentials of each request so far. */
  const api = { status: 200, body: { spec: { replicas: 2 } } as unknown, requests: [] as Array<string> }
  const pem = {
    cert: NodeFs.readFileSync(serverFiles.certFile),
    key: NodeFs.readFileSync(serverFiles.keyFile)
  }
  const server = NodeHttps.createServer(pem, ({ headers, url }, response) => {
    api.requests.push(`${url} ${headers.authorization}`)
    response.writeHead(api.status, { "content-type": "application/json" }).end(JSON.stringify(api.body))
  })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => {
      server.listen(0, "127.0.0.1", () => resume(Effect.void))
    }),
    () => Effect.sync(() => server.close().closeAllConnections())
  )

  const port = String((server.address() as AddressInfo).port)
  const env = { KUBERNETES_SERVICE_HOST: "127.0.0.1", KUBERNETES_SERVICE_PORT: port }
  const options = { statefulSet: "shop", service: "peers", port: 7001, accountDirectory }
  const { read } = yield* buildSource(options, env)
  /** Reads the source, expects that to fail, and returns the error's message. */
  const readFailure = Effect.map(Effect.flip(read), ({ message }) => message)
  return { api, read, readFailure, writeAccountFile }
})

describe("a read", () => {
  it.live("declares one pod for each replica, at its address in the service", () =>
    Effect.gen(function* () {
      const { read } = yield* start()
      assert.deepStrictEqual(yield* read, { "shop-0": "shop-0.peers:7001", "shop-1": "shop-1.peers:7001" })
    })
  )

  it.live("declares nobody if the scale has no `replicas`, which is how Kubernetes reports 0", () =>
    Effect.gen(function* () {
      const { api, read } = yield* start()
      // An earlier answer must leave no members behind.
      yield* read
      api.body = { spec: {} }
      assert.deepStrictEqual(yield* read, {})
    })
  )

  it.live("requests the StatefulSet's scale with the current token, also after that was replaced", () =>
    Effect.gen(function* () {
      const { api, read, writeAccountFile } = yield* start()
      yield* read
      writeAccountFile("token", "second")
      yield* read
      const path = "/apis/apps/v1/namespaces/prod/statefulsets/shop/scale"
      assert.deepStrictEqual(api.requests, [`${path} Bearer first`, `${path} Bearer second`])
    })
  )

  it.live("fails if the response is not a scale, and names the missing field", () =>
    Effect.gen(function* () {
      const { api, readFailure } = yield* start()
      api.body = { kind: "Status" }
      assert.include(yield* readFailure, "spec")
    })
  )

  it.live("fails if the server responds with 403, and names the missing permission", () =>
    Effect.gen(function* () {
      const { api, readFailure } = yield* start()
      api.body = { kind: "Status" }
      api.status = 403
      assert.include(yield* readFailure, "needs permission to get statefulsets/scale")
    })
  )

  it.live("fails if the server's certificate is not trusted, and says so", () =>
    Effect.gen(function* () {
      const { readFailure } = yield* start({ isServerTrusted: false })
      assert.include(yield* readFailure, "certificate")
    })
  )
})

describe("building the source fails", () => {
  /** The variables that Kubernetes sets in a pod. These tests fail before they would connect to the port. */
  const podEnv = { KUBERNETES_SERVICE_HOST: "127.0.0.1", KUBERNETES_SERVICE_PORT: "1" }

  /**
   * Builds a source whose service account has no files, expects that to fail, and returns the error's text.
   */
  const buildFailure = Effect.fnUntraced(function* (statefulSet: string, env: Record<string, string>) {
    const options = { statefulSet, port: 7001, accountDirectory: yield* temporaryDirectory }
    return String(yield* Effect.flip(buildSource(options, env)))
  })

  it.live("outside a pod", () =>
    Effect.gen(function* () {
      assert.include(yield* buildFailure("shop", {}), "expected to run in a Kubernetes pod")
    })
  )

  it.live("in a pod without the files of its service account", () =>
    Effect.gen(function* () {
      assert.include(yield* buildFailure("shop", podEnv), "automountServiceAccountToken")
    })
  )

  it.live("for a StatefulSet whose name Kubernetes does not allow", () =>
    Effect.gen(function* () {
      assert.include(yield* buildFailure("../pods", podEnv), "lowercase letters")
    })
  )
})
