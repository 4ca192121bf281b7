/**
 * The chart on a real Kubernetes, with the template and with the store. README.md says what it needs. The
 * cases of one release build on each other, and each leaves three healthy pods.
 */
import { describe, expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Namespace from "./Namespace.ts"
import * as Release from "./Release.ts"
import * as Suite from "./Suite.ts"

const { sh } = Namespace
const { until } = Release

Suite.forEachApplication(({ imageOf, install, kind, name, release, test }) => {
  const { pods, read, underWrites, upgrade } = release

  const restart = sh(`kubectl rollout restart statefulset/${name}`)

  test("is created with three commands, and the command in a pod needs no flags", function* () {
    yield* install
    if (kind === "store") return
    const page = yield* sh(
      `kubectl get --raw /api/v1/namespaces/${Namespace.name}/services/${name}-http:web/proxy/`
    )
    expect(page).toContain("/assets/")
  })

  test("takes a new image", function* () {
    yield* underWrites(upgrade(`image=${imageOf(1)}`))
    expect(yield* read(0, ".spec.containers[0].image")).toBe(imageOf(1))
  })

  test("stops a rollout at a bad image, which is rolled back", function* () {
    const failing = `kubectl get pod ${name}-2 --output 'jsonpath={.status.containerStatuses[0].state.waiting.reason}'`
    yield* underWrites(
      upgrade(`image=${imageOf(1)}-missing`).pipe(
        Effect.andThen(until(failing, (reason) => /Image/.test(reason))),
        Effect.andThen(sh(`helm rollback ${name}`))
      )
    )
    expect(yield* read(2, ".spec.containers[0].image")).toBe(imageOf(1))
  })

  test("takes a further volume, and listens on IPv6 too", function* () {
    const spec = {
      volumes: [{ name: "prices", emptyDir: {} }],
      containers: [{ name: "node", volumeMounts: [{ name: "prices", mountPath: "/prices" }] }]
    }
    yield* release.writeValues({ listenHost: "[::]", podTemplate: { spec } })
    yield* underWrites(sh(`helm upgrade ${name} ./chart --values values.yaml`))
    yield* sh(`kubectl exec ${name}-0 -- touch /prices/list`)
  })

  test("is restarted", function* () {
    yield* underWrites(restart)
  })

  describe.runIf(process.env["KUBE_DNS_IS_CACHED"])(
    "if KUBE_DNS_IS_CACHED says that DNS keeps answers for 30 s",
    () => {
      test("is restarted with the leader last, whose followers have each other's old addresses", function* () {
        yield* until(`kubectl exec ${name}-0 -- effect-raft transfer --to ${name}-0`)
        yield* underWrites(restart)
      })
    }
  )

  test("is restarted while one pod is down for a minute, and the next pod waits for it", function* () {
    const whileDown = Effect.gen(function* () {
      yield* release.deletePods([0])
      yield* Effect.andThen(restart, Effect.sleep("1 minute"))
      expect(yield* read(2, ".metadata.deletionTimestamp")).not.toBe("")
      expect(yield* sh(`kubectl logs ${name}-2`)).toContain("is delaying its shutdown")
      expect(yield* read(2, ".status.containerStatuses[0].ready")).toBe("false")
    })
    yield* underWrites(Release.whileCordoned(whileDown))
  })

  test("lets a machine be drained", function* () {
    const machine = yield* read(0, ".spec.nodeName")
    const drain = sh(
      `kubectl drain ${machine} --pod-selector raft=${name} --delete-emptydir-data --timeout 2m`
    )
    yield* underWrites(Effect.ensuring(drain, Effect.orDie(sh(`kubectl uncordon ${machine}`))))
  })

  test("restarts no pod for the same manifests again", function* () {
    const readPods = sh(`kubectl get ${pods} --output 'jsonpath={.items[*].metadata.uid}'`)
    const before = yield* readPods
    yield* underWrites(Effect.andThen(upgrade("replicas=3"), Effect.sleep("5 seconds")))
    expect(yield* readPods).toBe(before)
    yield* sh(
      `helm get values ${name} --output yaml | helm template ${name} ./chart --values - | kubectl diff --server-side --filename -`
    )
  })

  test("grows from 3 to 5", function* () {
    yield* underWrites(upgrade("replicas=5"), 5)
  })

  test("shrinks from 5 to 3, and can then do without a further pod", function* () {
    const shrink = Effect.gen(function* () {
      yield* upgrade("replicas=3")
      yield* sh(`kubectl wait --for delete pod/${name}-3 pod/${name}-4 --timeout 2m`)
      expect(yield* release.listMembers).toHaveLength(3)
      yield* release.deletePods([1])
    })
    yield* underWrites(shrink)
  })

  test("grows to 5 on the old volumes, and shrinks again", function* () {
    yield* sh(`kubectl get pvc data-${name}-3 data-${name}-4`)
    yield* underWrites(upgrade("replicas=5"), 5)
    yield* underWrites(upgrade("replicas=3"))
  })

  test("is uninstalled, and no pod waits for another", function* () {
    yield* sh(`kubectl delete pod ${name}-writer`)
    const [duration] = yield* Effect.timed(
      sh(`helm uninstall ${name}\nkubectl wait --for delete ${pods} --timeout 1m`)
    )
    yield* Console.log(`the pods have ended after ${Math.round(Duration.toSeconds(duration))} s`)
    expect(yield* sh(`kubectl get pvc --selector raft=${name} --output name`)).toContain(`data-${name}-0`)
  })
})
