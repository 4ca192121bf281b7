/**
 * Takes the Helm chart through routine operations on a real Kubernetes cluster, once with the shop of the
 * project template and once with the key-value store. README.md says what the tests need.
 *
 * The tests of one application share a release, and must run in order. The first installs it with three pods,
 * and the last uninstalls it. Most checks are in `underWrites(event, count)`: it runs the event while a
 * client writes, waits until `count` pods (by default three) are healthy, and fails if an acknowledged write
 * was lost, or if fewer than two pods ran at any time.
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
  const { pods, readPod, underWrites, upgrade } = release

  /** Begins a rolling restart. Like any rollout, it replaces pod 2 first and pod 0 last. */
  const restart = sh(`kubectl rollout restart statefulset/${name}`)

  test("is installed with the guide's commands, and the CLI in its pods needs no flags", function* () {
    // `install` waits for the voters by running `effect-raft member list` in a pod.
    yield* install
    if (kind === "store") return
    // The shop also serves its web page.
    const page = yield* sh(
      `kubectl get --raw /api/v1/namespaces/${Namespace.name}/services/${name}-http:web/proxy/`
    )
    expect(page).toContain("/assets/")
  })

  test("is upgraded to a new image", function* () {
    yield* underWrites(upgrade(`image=${imageOf("second")}`))
    expect(yield* readPod(0, ".spec.containers[0].image")).toBe(imageOf("second"))
  })

  test("keeps running during a rollout of an image that does not exist, and is rolled back", function* () {
    const readWaitingReason = `kubectl get pod ${name}-2 --output 'jsonpath={.status.containerStatuses[0].state.waiting.reason}'`
    yield* underWrites(
      upgrade(`image=${imageOf("second")}-missing`).pipe(
        Effect.andThen(until(readWaitingReason, (reason) => /Image/.test(reason))),
        Effect.andThen(sh(`helm rollback ${name}`))
      )
    )
    expect(yield* readPod(2, ".spec.containers[0].image")).toBe(imageOf("second"))
  })

  test("is upgraded to values that add a volume and listen on the IPv6 wildcard address", function* () {
    const spec = {
      volumes: [{ name: "prices", emptyDir: {} }],
      containers: [{ name: "node", volumeMounts: [{ name: "prices", mountPath: "/prices" }] }]
    }
    yield* release.writeValues({ listenHost: "[::]", podTemplate: { spec } })
    yield* underWrites(sh(`helm upgrade ${name} ./chart --values values.yaml`))
    yield* sh(`kubectl exec ${name}-0 -- touch /prices/list`)
  })

  test("survives a rolling restart", function* () {
    yield* underWrites(restart)
  })

  describe.runIf(process.env["KUBE_DNS_IS_CACHED"])(
    "if KUBE_DNS_IS_CACHED says that DNS keeps answers for 30 s",
    () => {
      test("survives a rolling restart that reaches the leader last, when DNS has the followers' old addresses", function* () {
        // When pod 0 stops, the two restarted followers must reach each other to form a majority.
        yield* until(`kubectl exec ${name}-0 -- effect-raft transfer --to ${name}-0`)
        yield* underWrites(restart)
      })
    }
  )

  test("delays the stop of a pod in a rolling restart while another pod is down", function* () {
    const whileDown = Effect.gen(function* () {
      // Pod 0 cannot come back while the hosts are cordoned, so the majority needs pod 2.
      yield* release.deletePods([0])
      yield* Effect.andThen(restart, Effect.sleep("1 minute"))

      // A minute after Kubernetes has told pod 2 to stop, it still runs, but reports that it is not ready.
      expect(yield* readPod(2, ".metadata.deletionTimestamp")).not.toBe("")
      expect(yield* sh(`kubectl logs ${name}-2`)).toContain("is delaying its shutdown")
      expect(yield* readPod(2, ".status.containerStatuses[0].ready")).toBe("false")
    })
    yield* underWrites(Release.whileCordoned(whileDown))
  })

  test("survives the drain of a host", function* () {
    const host = yield* readPod(0, ".spec.nodeName")
    const drain = sh(`kubectl drain ${host} --pod-selector raft=${name} --delete-emptydir-data --timeout 2m`)
    yield* underWrites(Effect.ensuring(drain, Effect.orDie(sh(`kubectl uncordon ${host}`))))
  })

  test("restarts no pod in an upgrade that changes no value, and renders the same manifests again", function* () {
    const readPodUids = sh(`kubectl get ${pods} --output 'jsonpath={.items[*].metadata.uid}'`)
    const before = yield* readPodUids
    yield* underWrites(Effect.andThen(upgrade("replicas=3"), Effect.sleep("5 seconds")))
    expect(yield* readPodUids).toBe(before)
    // `kubectl diff` fails if the rendered manifests differ from the objects in the cluster.
    yield* sh(
      `helm get values ${name} --output yaml | helm template ${name} ./chart --values - | kubectl diff --server-side --filename -`
    )
  })

  test("grows from 3 to 5 pods", function* () {
    yield* underWrites(upgrade("replicas=5"), 5)
  })

  test("shrinks from 5 to 3 pods and members, and then survives the deletion of a pod", function* () {
    const shrink = Effect.gen(function* () {
      yield* upgrade("replicas=3")
      yield* sh(`kubectl wait --for delete pod/${name}-3 pod/${name}-4 --timeout 2m`)
      expect(yield* release.listMembers).toHaveLength(3)
      // If the two removed pods were still voters, this would cost the majority.
      yield* release.deletePods([1])
    })
    yield* underWrites(shrink)
  })

  test("grows to 5 pods on the volumes of the removed members, and shrinks again", function* () {
    // This fails unless the previous test has left both volumes.
    yield* sh(`kubectl get pvc data-${name}-3 data-${name}-4`)
    yield* underWrites(upgrade("replicas=5"), 5)
    yield* underWrites(upgrade("replicas=3"))
  })

  test("is uninstalled within a minute, and keeps its volumes", function* () {
    // The limit of a minute shows that no pod delays its stop for the sake of the majority.
    yield* sh(`kubectl delete pod ${name}-writer`)
    const [duration] = yield* Effect.timed(
      sh(`helm uninstall ${name}\nkubectl wait --for delete ${pods} --timeout 1m`)
    )
    yield* Console.log(`the pods have ended after ${Math.round(Duration.toSeconds(duration))} s`)
    expect(yield* sh(`kubectl get pvc --selector raft=${name} --output name`)).toContain(`data-${name}-0`)
  })
})
