/**
 * The source that reads a StatefulSet's scale, against a server that answers as the API server of Kubernetes
 * does.
 */
import * as NodeFs from "node:fs"
import * as NodeHttps from "node:https"
import type { AddressInfo } from "node:net"
import * as NodePath from "node:path"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, it } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Autopilot from "../../src/Autopilot.ts"
import { AccountDirectory } from "../../src/internal/autopilot/Kubernetes.ts"

const build = (
  { accountDirectory, ...options }: Autopilot.KubernetesOptions & { readonly accountDirectory: string },
  env: Record<string, string>
) =>
  Layer.build(Autopilot.layerKubernetes(options)).pipe(
    Effect.map(Context.get(Autopilot.MemberSource)),
    Effect.provideService(AccountDirectory, accountDirectory),
    Effect.provideService(ConfigProvider.ConfigProvider, ConfigProvider.fromEnv({ env }))
  )

const start = Effect.fnUntraced(function* (isTrusted = true) {
  const accountDirectory = yield* temporaryDirectory
  const write = (name: string, text: string | Buffer) =>
    NodeFs.writeFileSync(NodePath.join(accountDirectory, name), text)
  const own = new Authority().issue(accountDirectory, { name: "api", role: "node" })
  const pem = { cert: NodeFs.readFileSync(own.certFile), key: NodeFs.readFileSync(own.keyFile) }
  const trusted = isTrusted
    ? own
    : new Authority("another").issue(yield* temporaryDirectory, { name: "other", role: "node" })
  write("ca.crt", NodeFs.readFileSync(trusted.caFile))
  write("namespace", "prod")
  write("token", "first\n")

  const api = { status: 200, body: { spec: { replicas: 2 } } as unknown, requests: [] as Array<string> }
  const server = NodeHttps.createServer(pem, ({ headers, url }, response) => {
    api.requests.push(`${url} ${headers.authorization}`)
    response.writeHead(api.status, { "content-type": "application/json" }).end(JSON.stringify(api.body))
  })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void))),
    () => Effect.sync(() => server.close().closeAllConnections())
  )
  const port = String((server.address() as AddressInfo).port)
  const env = { KUBERNETES_SERVICE_HOST: "127.0.0.1", KUBERNETES_SERVICE_PORT: port }
  const { read } = yield* build({ statefulSet: "shop", service: "peers", port: 7001, accountDirectory }, env)
  return { api, read, write, problem: Effect.map(Effect.flip(read), ({ message }) => message) }
})

it.live("declares the pods, none for a scale without a count, and uses a token that was replaced", () =>
  Effect.gen(function* () {
    const { api, read, write } = yield* start()
    assert.deepStrictEqual(yield* read, { "shop-0": "shop-0.peers:7001", "shop-1": "shop-1.peers:7001" })
    write("token", "second")
    api.body = { spec: {} }
    assert.deepStrictEqual(yield* read, {})
    const path = "/apis/apps/v1/namespaces/prod/statefulsets/shop/scale"
    assert.deepStrictEqual(api.requests, [`${path} Bearer first`, `${path} Bearer second`])
  })
)

it.live("has no answer, and says why, if the server refuses, answers something else, or is not trusted", () =>
  Effect.gen(function* () {
    const { api, problem } = yield* start()
    api.body = { kind: "Status" }
    assert.include(yield* problem, "spec")
    api.status = 403
    assert.include(yield* problem, "needs permission to get statefulsets/scale")
    assert.include(yield* (yield* start(false)).problem, "certificate")
  })
)

it.live("fails the start outside a pod, without a token, and for a name that Kubernetes does not allow", () =>
  Effect.gen(function* () {
    const env = { KUBERNETES_SERVICE_HOST: "127.0.0.1", KUBERNETES_SERVICE_PORT: "1" }
    const options = { statefulSet: "shop", port: 7001, accountDirectory: yield* temporaryDirectory }
    const problemOf = (...given: Parameters<typeof build>) => Effect.map(Effect.flip(build(...given)), String)
    assert.include(yield* problemOf(options, {}), "expected to run in a Kubernetes pod")
    assert.include(yield* problemOf(options, env), "automountServiceAccountToken")
    assert.include(yield* problemOf({ ...options, statefulSet: "../pods" }, env), "lowercase letters")
  })
)
