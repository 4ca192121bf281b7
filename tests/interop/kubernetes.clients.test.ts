/** Kubernetes' control plane keeps its objects in three nodes of the store. */
import { expect } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Command from "../support/Command.ts"
import * as ApiServer from "./ApiServer.ts"
import * as Programs from "./Programs.ts"
import { eventually } from "./Programs.ts"
import * as Store from "./Store.ts"

const [kills, noise] = Programs.isShort ? [1, 2000] : [3, 20_000]

type Kubernetes = Effect.Success<ReturnType<typeof ApiServer.start>>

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
      const kubernetes = yield* ApiServer.start(store.endpoints)
      const { oldList } = yield* storesObjects(kubernetes)
      const { relisted } = yield* survivesKills(kubernetes, store)
      // The namespace is still there, so only a compaction can make this fail.
      yield* eventually(Effect.flip(oldList), (error) => error.includes("Expired"))
      yield* runsControllers(kubernetes)
      expect(yield* relisted, "caches that were listed again").toEqual([])
    }),
  600_000
)
