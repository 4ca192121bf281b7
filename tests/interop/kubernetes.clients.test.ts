/**
 * Runs Kubernetes' control plane with three nodes of the key-value store in place of etcd. The nodes, the API
 * server, the controller manager and `kubectl` are real processes. There is no kubelet, so pods are only
 * objects.
 *
 * The set-up is expensive, so there is one test, at the end of the file. Each of its three phases is a
 * function.
 */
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

/** How often the store's leader is killed. */
const kills = Programs.isShort ? 1 : 3

/** Before each kill, this many changes are made to keys that Kubernetes does not watch. */
const unrelatedChanges = Programs.isShort ? 2000 : 20_000

/** `kubectl` runs one command line. `names` runs `kubectl get`, and returns the names of the objects. */
type Kubernetes = Effect.Success<ReturnType<typeof ApiServer.start>>

interface Resource {
  readonly metadata: { readonly name: string }
}

const parseList = (json: string) =>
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

/** Defines the custom resource `Widget`, which may have any fields. */
const widgetDefinition = {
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

/**
 * Phase 1: creates, lists and changes objects in the namespace `demo`. Returns `listAtOldVersion`, a request
 * for a list at a version that is no longer the current one. It succeeds until that version is compacted.
 */
const checkObjects = Effect.fnUntraced(function* ({ kubectl, names }: Kubernetes) {
  // A name can be created only once, and a list that is read in pages has each object once.
  yield* kubectl("create namespace demo")
  const items = Arr.makeBy(60, (index) => configMap(`c${index}`, "first"))
  yield* kubectl("-n demo create --validate=false -f -", { apiVersion: "v1", kind: "List", items })
  expect(yield* Effect.flip(kubectl("-n demo create configmap c0"))).toContain("already exists")
  expect(yield* names("-n demo configmaps --chunk-size 7")).toEqual(
    items.map(({ metadata }) => metadata.name).toSorted()
  )

  // The first page, which has only c0, says how many objects follow.
  const firstPage = "get --raw /api/v1/namespaces/demo/configmaps?limit=1"
  const page = parseList(yield* kubectl(firstPage))
  expect(page.metadata.remainingItemCount).toBe(items.length - 1)

  // After a change to c0, a write that is based on its old version is refused, but that version can be read.
  yield* kubectl('-n demo patch configmap c0 -p {"data":{"value":"second"}}')
  const stale = { ...configMap("c0", "third"), metadata: page.items[0]!.metadata }
  expect(yield* Effect.flip(kubectl("replace --validate=false -f -", stale))).toContain("Conflict")
  const listAtOldVersion = kubectl(
    `${firstPage}&resourceVersion=${page.metadata.resourceVersion}&resourceVersionMatch=Exact`
  )
  expect(parseList(yield* listAtOldVersion).items).toEqual(page.items)

  // A custom resource can be stored, once the API server has noticed its definition.
  yield* kubectl("create --validate=false -f -", widgetDefinition)
  const widget = { apiVersion: "example.org/v1", kind: "Widget", metadata: { name: "w" }, size: 3 }
  yield* eventually(kubectl("-n demo apply --server-side --validate=false -f -", widget))
  expect(yield* kubectl("-n demo get widget w -o jsonpath={.size}")).toBe("3")

  // The largest ConfigMap that Kubernetes allows. The comparison with `===` keeps 1 MiB out of a failure's
  // diff.
  const large = "x".repeat(1024 * 1024)
  yield* kubectl("-n demo create --validate=false -f -", configMap("large", large))
  expect((yield* kubectl("-n demo get configmap large -o jsonpath={.data.value}")) === large).toBe(true)

  // An Event is stored with a lease, so it disappears when that expires. `ApiServer` sets `--event-ttl=2s`.
  const event = {
    apiVersion: "v1",
    kind: "Event",
    metadata: { name: "e" },
    involvedObject: { namespace: "demo" }
  }
  yield* kubectl("-n demo create --validate=false -f -", event)
  yield* eventually(names("-n demo events"), ({ length }) => length === 0)
  return { listAtOldVersion }
})

/**
 * Phase 2: kills the store's leader while three writers create Secrets, and a client watches them. No
 * confirmed write may be lost, and the watch must report each Secret exactly once.
 *
 * The API server caches each kind of object, and keeps the cache current with a watch on the store. If it
 * cannot resume that watch, it lists all objects again, which is expensive in a large cluster. The returned
 * `findRebuiltCaches` names the caches that have done so since the beginning of this phase.
 */
const checkLeaderKills = Effect.fnUntraced(function* (
  { kubectl, names, startKubectl }: Kubernetes,
  store: Store.Store
) {
  const path = "/api/v1/namespaces/default/secrets"
  const watch = yield* startKubectl(`get --raw ${path}?watch=true`)
  // The writers use HTTP through a proxy, so that a write does not have to start `kubectl`.
  const proxy = yield* startKubectl("proxy --port=0")
  const [proxyAddress] = yield* proxy.waitForOutput(/127\.0\.0\.1:\d+(?=\n)/)
  /** One line of the metrics for each cache, which counts how often that cache has been filled. */
  const readCacheCounters = Effect.map(kubectl("get --raw /metrics"), (text) =>
    Array.from(text.match(/^apiserver_watch_cache_initializations_total.*/gm) ?? [])
  )
  const countersBefore = yield* readCacheCounters
  // If Kubernetes renamed the metric, the later comparison would pass without checking anything.
  expect(countersBefore.length).toBeGreaterThan(40)

  // Start the writers. A write may fail around a kill, and is then not confirmed.
  const confirmed: Array<string> = []
  let sent = 0
  let slowestMillis = 0
  let isDone = false
  const write = Effect.promise(async () => {
    const name = `s${sent}`
    sent += 1
    const startMillis = Date.now()
    const body = JSON.stringify({ metadata: { name } })
    const headers = { "content-type": "application/json" }
    const response = await fetch(`http://${proxyAddress}${path}`, { method: "POST", headers, body })
    await response.text()
    if (response.ok) confirmed.push(name)
    slowestMillis = Math.max(slowestMillis, Date.now() - startMillis)
  })
  const writer = Effect.repeat(Effect.delay(write, 20), { until: () => isDone })
  const writers = yield* Effect.forkScoped(Effect.replicateEffect(writer, 3, { concurrency: 3 }))
  const awaitMoreWrites = Effect.suspend(() => {
    const goal = confirmed.length + 50
    return Command.until(Effect.sync(() => confirmed.length >= goal))
  })

  // Kill the leader, see that writes succeed without it, and restart it.
  for (let round = 0; round < kills; round++) {
    yield* Store.writeNoise((yield* store.leader).client, unrelatedChanges)
    yield* awaitMoreWrites
    const leader = yield* store.leader
    yield* leader.kill
    yield* awaitMoreWrites
    yield* leader.restart
  }
  isDone = true
  yield* Fiber.join(writers)

  // A watch reports changes in order, so once it has reported this Secret, it must have reported all others.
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
    caches: countersBefore.length
  })
  return {
    findRebuiltCaches: Effect.map(readCacheCounters, (after) => Arr.difference(after, countersBefore))
  }
})

/**
 * Phase 3: starts some of Kubernetes' controllers. They must create the pods of a Deployment, and remove the
 * contents of a namespace that is deleted.
 */
const checkControllers = Effect.fnUntraced(function* ({ kubeconfig, kubectl, names }: Kubernetes) {
  yield* Programs.start("kube-controller-manager", [
    kubeconfig,
    "--secure-port=0",
    "--controllers=deployment,replicaset,serviceaccount,namespace,garbagecollector"
  ])
  // The API server refuses pods until a controller has created the namespace's service account.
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
      const { listAtOldVersion } = yield* checkObjects(kubernetes)
      const { findRebuiltCaches } = yield* checkLeaderKills(kubernetes, store)
      // The API server compacts the store periodically. The namespace `demo` is still there, so only such a
      // compaction can make the old list fail.
      yield* eventually(Effect.flip(listAtOldVersion), (error) => error.includes("Expired"))
      yield* checkControllers(kubernetes)
      expect(yield* findRebuiltCaches, "caches that had to list their objects again").toEqual([])
    }),
  600_000
)
