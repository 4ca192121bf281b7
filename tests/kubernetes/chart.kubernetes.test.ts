/**
 * The chart on a real Kubernetes, with the template and with the store. README.md says what it needs. The cases of one release build on
 * each other, and each leaves three healthy pods.
 */
import { writeFileSync } from "node:fs"
import { afterAll, beforeAll, describe, expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Command from "../support/Command.ts"
import { blocksOf } from "../support/ShellBlocks.ts"
import * as Namespace from "./Namespace.ts"
import * as Release from "./Release.ts"

const { sh, variable } = Namespace
const { until } = Release

const guideBlock = (text: string, name: string) =>
  blocksOf("docs/guides/operate/kubernetes.md")
    .find(({ code }) => code.includes(text))!
    .code.replaceAll("shop", name)

const applications = [
  { name: "shop", kind: "shop", images: "KUBE_SHOP_IMAGES", values: { webPort: 3000 } },
  { name: "db", kind: "store", images: "KUBE_STORE_IMAGES", values: { store: true } }
] as const

describe.skipIf(Namespace.context === undefined)("on the cluster that KUBE_CONTEXT names", () => {
  let isCreated = false
  beforeAll(() => Effect.runPromise(Effect.map(Namespace.create, () => void (isCreated = true))))
  afterAll(() => (isCreated ? Effect.runPromise(Namespace.remove) : undefined))

  describe.each(applications)("the $kind", ({ images, kind, name, values }) => {
    const release = Release.make(name, kind)
    const { awaitHealthy, pods, read, underWrites, upgrade } = release
    const imageOf = (at: number) => variable(images).split(",")[at]!
    const test = <E>(title: string, body: () => Effect.gen.Return<void, E, Scope.Scope>) =>
      Command.scenario(title, () => Effect.onError(Effect.gen(body), () => release.describe), 900_000)

    /** A cordon keeps a pod down only if its volume is on that machine, so this cordons all. */
    const whileCordoned = <A, E>(during: Effect.Effect<A, E>) =>
      Effect.acquireUseRelease(
        sh(`nodes=$(kubectl get nodes --field-selector spec.unschedulable=false --output name)
          kubectl cordon $nodes >/dev/null; echo $nodes`),
        () => during,
        (nodes) => Effect.orDie(sh(`kubectl uncordon ${nodes}`))
      )
    const loseVolumes = (...ordinals: ReadonlyArray<number>) =>
      sh(`kubectl delete pvc ${ordinals.map((at) => `data-${name}-${at}`).join(" ")} --wait=false
        kubectl delete pod ${ordinals.map((at) => `${name}-${at}`).join(" ")} --grace-period 1`)
    const restart = sh(`kubectl rollout restart statefulset/${name}`)

    test("is created with three commands, and the command in a pod needs no flags", function* () {
      const archive = variable("KUBE_ARCHIVE").replace(/(?=\?|$)/, `/${Namespace.name}-${Date.now()}/${name}`)
      const all = { ...values, image: imageOf(0), archive, secret: name, cpu: "50m", memory: "1Gi" }
      writeFileSync(Namespace.pathOf("values.yaml"), JSON.stringify(all))
      yield* sh(`(env | grep ^AWS_ || true) >${name}.env\n${guideBlock("helm install", name)}`)
      yield* awaitHealthy()
      yield* release.startWriter(imageOf(0))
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
        yield* sh(`kubectl delete pod ${name}-0`)
        yield* Effect.andThen(restart, Effect.sleep("1 minute"))
        expect(yield* read(2, ".metadata.deletionTimestamp")).not.toBe("")
        expect(yield* sh(`kubectl logs ${name}-2`)).toContain("delays its stop")
        expect(yield* read(2, ".status.containerStatuses[0].ready")).toBe("false")
      })
      yield* underWrites(whileCordoned(whileDown))
    })

    test("rebuilds a node that has lost its volume", function* () {
      const readVolume = sh(`kubectl get pvc data-${name}-1 --output 'jsonpath={.metadata.uid}'`)
      const lost = yield* readVolume
      yield* underWrites(loseVolumes(1))
      expect(yield* readVolume).not.toBe(lost)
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
        yield* sh(`kubectl delete pod ${name}-1`)
      })
      yield* underWrites(shrink)
    })

    test("grows to 5 on the old volumes, and shrinks again", function* () {
      yield* sh(`kubectl get pvc data-${name}-3 data-${name}-4`)
      yield* underWrites(upgrade("replicas=5"), 5)
      yield* underWrites(upgrade("replicas=3"))
    })

    test("waits after the loss of all volumes, says why, and is restored with one command", function* () {
      yield* release.writeAndArchive
      yield* loseVolumes(0, 1, 2)
      const advice = /has no data, and creates no cluster.* on all nodes to (\S+)/
      const log = yield* until(`kubectl logs ${name}-0`, (text) => advice.test(text))
      expect(yield* read(0, ".status.containerStatuses[0].ready")).toBe("false")
      yield* upgrade(`restore=${advice.exec(log)![1]}`)
      yield* awaitHealthy()
      yield* release.expectNoLoss
    })

    test("is recovered as the guide says after the loss of two volumes", function* () {
      // All nodes have these writes by now, so the survivor does.
      yield* release.writeAndArchive
      yield* loseVolumes(0, 2)
      yield* sh(guideBlock("effect-raft recover", name))
      yield* awaitHealthy()
      yield* release.expectNoLoss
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
})
