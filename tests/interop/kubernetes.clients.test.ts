/** Kubernetes' control plane keeps its objects in three nodes of the store. */
import { expect } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { generateKeyPairSync, randomUUID } from "node:crypto"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "../support/Command.ts"
import * as Programs from "./Programs.ts"
import { eventually } from "./Programs.ts"
import * as Store from "./Store.ts"

const [kills, noise] = Programs.isShort ? [1, 2000] : [3, 20_000]

const startKubernetes = Effect.fnUntraced(function* ({ endpoints }: Store.Store) {
  const directory = yield* Command.temporaryDirectory
  const write = (name: string, content: string | Buffer) => {
    writeFileSync(join(directory, name), content)
    return join(directory, name)
  }
  const port = yield* Ports.reserve((base) => [base])
  const token = randomUUID()
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" })
  const key = write("key", privateKey.export({ type: "sec1", format: "pem" }))
  yield* Programs.start("kube-apiserver", [
    `--etcd-servers=${endpoints}`,
    "--etcd-compaction-interval=15s",
    "--event-ttl=2s",
    "--lease-reuse-duration-seconds=1",
    "--bind-address=127.0.0.1",
    "--advertise-address=127.0.0.1",
    `--secure-port=${port}`,
    `--cert-dir=${directory}`,
    "--endpoint-reconciler-type=none",
    "--service-cluster-ip-range=10.0.0.0/24",
    "--authorization-mode=RBAC",
    `--token-auth-file=${write("tokens", `${token},admin,1,system:masters`)}`,
    `--service-account-key-file=${key}`,
    `--service-account-signing-key-file=${key}`,
    "--service-account-issuer=https://localhost"
  ])
  const cluster = { server: `https://127.0.0.1:${port}`, "certificate-authority": "apiserver.crt" }
  const config = JSON.stringify({
    clusters: [{ name: "test", cluster }],
    users: [{ name: "admin", user: { token } }],
    contexts: [{ name: "test", context: { cluster: "test", user: "admin" } }],
    "current-context": "test"
  })
  const kubeconfig = `--kubeconfig=${write("kubeconfig", config)}`
  const argsOf = (line: string) => [kubeconfig, `--cache-dir=${directory}/cache`, ...line.split(" ")]
  const kubectl = (line: string, input?: object) =>
    Programs.run("kubectl", argsOf(line), JSON.stringify(input))
  yield* eventually(kubectl("get --raw /readyz"))
  return {
    kubeconfig,
    kubectl,
    startKubectl: (line: string) => Programs.start("kubectl", argsOf(line)),
    names: (line: string) =>
      Effect.map(kubectl(`get ${line} -o name`), (text) => Array.from(text.match(/(?<=\/).+/g) ?? []))
  }
})

type Kubernetes = Effect.Success<ReturnType<typeof startKubernetes>>

interface Resource {
  readonly metadata: { readonly name: string }
}

const pageOf = (json: string) =>
  JSON.parse(json) as {
    metadata: { resourceVersion: string; remainingItemCount: number }
    items: Array<Resource>
  }

const configMap = (name: string, value: string) => ({
  apiVersion: "v1",
  kind: "ConfigMap",
  metadata: { name },
  data: { value }
})

const widgets = {
  apiVersion: "apiextensions.k8s.io/v1",
  kind: "CustomResourceDefinition",
  metadata: { name: "widgets.example.org" },
  spec: {
    group: "example.org",
    scope: "Namespaced",
    names: { plural: "widgets", kind: "Widget" },
    versions: [
      {
        name: "v1",
        served: true,
        storage: true,
        schema: { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } }
      }
    ]
  }
}

/** Returns a list at a version that is no longer the current one. */
const storesObjects = Effect.fnUntraced(function* ({ kubectl, names }: Kubernetes) {
  yield* kubectl("create namespace demo")
  const items = Arr.makeBy(60, (at) => configMap(`c${at}`, "first"))
  yield* kubectl("-n demo create --validate=false -f -", { apiVersion: "v1", kind: "List", items })
  expect(yield* Effect.flip(kubectl("-n demo create configmap c0"))).toContain("already exists")
  expect(yield* names("-n demo configmaps --chunk-size 7")).toEqual(
    items.map(({ metadata }) => metadata.name).toSorted()
  )

  const firstPage = "get --raw /api/v1/namespaces/demo/configmaps?limit=1"
  const page = pageOf(yield* kubectl(firstPage))
  expect(page.metadata.remainingItemCount).toBe(59)
  yield* kubectl('-n demo patch configmap c0 -p {"data":{"value":"second"}}')
  const stale = { ...configMap("c0", "third"), metadata: page.items[0]!.metadata }
  expect(yield* Effect.flip(kubectl("replace --validate=false -f -", stale))).toContain("Conflict")
  const oldList = kubectl(
    `${firstPage}&resourceVersion=${page.metadata.resourceVersion}&resourceVersionMatch=Exact`
  )
  expect(pageOf(yield* oldList).items).toEqual(page.items)

  yield* kubectl("create --validate=false -f -", widgets)
  const widget = { apiVersion: "example.org/v1", kind: "Widget", metadata: { name: "w" }, size: 3 }
  yield* eventually(kubectl("-n demo apply --server-side --validate=false -f -", widget))
  expect(yield* kubectl("-n demo get widget w -o jsonpath={.size}")).toBe("3")

  const large = "x".repeat(1024 * 1024)
  yield* kubectl("-n demo create --validate=false -f -", configMap("large", large))
  expect((yield* kubectl("-n demo get configmap large -o jsonpath={.data.value}")) === large).toBe(true)

  // An event has a lease.
  const event = {
    apiVersion: "v1",
    kind: "Event",
    metadata: { name: "e" },
    involvedObject: { namespace: "demo" }
  }
  yield* kubectl("-n demo create --validate=false -f -", event)
  yield* eventually(names("-n demo events"), ({ length }) => length === 0)
  return { oldList }
})

const survivesKills = Effect.fnUntraced(function* (
  { kubectl, names, startKubectl }: Kubernetes,
  store: Store.Store
) {
  const path = "/api/v1/namespaces/default/secrets"
  const watch = yield* startKubectl(`get --raw ${path}?watch=true`)
  const [address] = yield* (yield* startKubectl("proxy --port=0")).waitForOutput(/127\.0\.0\.1:\d+(?=\n)/)
  const listings = Effect.map(kubectl("get --raw /metrics"), (text) =>
    Array.from(text.match(/^apiserver_watch_cache_initializations_total.*/gm) ?? [])
  )
  const before = yield* listings
  expect(before.length).toBeGreaterThan(40)

  const confirmed: Array<string> = []
  let [sent, slowestMillis, isDone] = [0, 0, false]
  const write = Effect.promise(async () => {
    const [name, start] = [`s${sent++}`, Date.now()]
    const body = JSON.stringify({ metadata: { name } })
    const headers = { "content-type": "application/json" }
    const response = await fetch(`http://${address}${path}`, { method: "POST", headers, body })
    await response.text()
    if (response.ok) confirmed.push(name)
    slowestMillis = Math.max(slowestMillis, Date.now() - start)
  })
  const writer = Effect.repeat(Effect.delay(write, 20), { until: () => isDone })
  const writers = yield* Effect.forkScoped(Effect.replicateEffect(writer, 3, { concurrency: 3 }))
  const moreWrites = Effect.suspend(() => {
    const goal = confirmed.length + 50
    return Command.until(Effect.sync(() => confirmed.length >= goal))
  })
  for (let round = 0; round < kills; round++) {
    yield* Store.writeNoise((yield* store.leader).client, noise)
    yield* moreWrites
    const leader = yield* store.leader
    yield* leader.kill
    yield* moreWrites
    yield* leader.restart
  }
  isDone = true
  yield* Fiber.join(writers)

  yield* kubectl("create secret generic last")
  yield* watch.waitForOutput(/"name":"last".*\n/)
  const existing = yield* names("secrets")
  const events = watch
    .stdout()
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as { type: string; object: Resource })
  expect(Arr.difference(confirmed, existing), "confirmed, but lost").toEqual([])
  expect(events.map(({ object, type }) => `${type} ${object.metadata.name}`).toSorted()).toEqual(
    existing.map((name) => `ADDED ${name}`).toSorted()
  )
  yield* Console.log({
    kills,
    sent,
    confirmed: confirmed.length,
    events: events.length,
    slowestMillis,
    caches: before.length
  })
  return { relisted: Effect.map(listings, (after) => Arr.difference(after, before)) }
})

const runsControllers = Effect.fnUntraced(function* ({ kubeconfig, kubectl, names }: Kubernetes) {
  yield* Programs.start("kube-controller-manager", [
    kubeconfig,
    "--secure-port=0",
    "--controllers=deployment,replicaset,serviceaccount,namespace,garbagecollector"
  ])
  yield* eventually(kubectl("-n demo get serviceaccount default"))
  yield* kubectl("-n demo create deployment web --image=web --replicas=3")
  yield* eventually(names("-n demo pods"), ({ length }) => length === 3)
  yield* kubectl("delete namespace demo")
  expect(yield* names("pods,deployments,widgets --all-namespaces")).toEqual([])
})

Command.scenario(
  "Kubernetes runs on the store, and loses no write, event or cache when the leader is killed",
  () =>
    Effect.gen(function* () {
      const store = yield* Store.start
      const kubernetes = yield* startKubernetes(store)
      const { oldList } = yield* storesObjects(kubernetes)
      const { relisted } = yield* survivesKills(kubernetes, store)
      // The namespace is still there, so only a compaction can make this fail.
      yield* eventually(Effect.flip(oldList), (error) => error.includes("Expired"))
      yield* runsControllers(kubernetes)
      expect(yield* relisted, "caches that were listed again").toEqual([])
    }),
  600_000
)
