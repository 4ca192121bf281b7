/**
 * Operates and checks one Helm release of the chart, through `kubectl` and `helm`. `Suite.ts` makes one for
 * each application.
 *
 * Next to the release runs the _writer_, a pod with `writer.ts`, which writes keys and remembers those that
 * were acknowledged. A test wraps what it does to the release in `underWrites` or `throughOutage`, which run
 * the writer meanwhile, and then check that the cluster has not lost its writes.
 *
 * A pod's _ordinal_ is the number at the end of its name, such as 0 for `shop-0`.
 */
import { writeFileSync } from "node:fs"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Namespace from "./Namespace.ts"
import type { Report } from "./writer.ts"

const { sh } = Namespace

/**
 * Repeats a script until it succeeds with an output that is accepted, and returns that output. It gives up
 * after four minutes. The attempts are two seconds apart, because the cluster may share its CPUs with the
 * test.
 */
export const until = (script: string, accept: (output: string) => boolean = () => true) =>
  sh(script).pipe(
    Effect.filterOrFail(accept, (output) => `${script}\nstill prints: ${output}`),
    Effect.retry(Schedule.spaced("2 seconds").pipe(Schedule.upTo({ duration: "4 minutes" })))
  )

/**
 * Runs `during` while Kubernetes can schedule no pod, so that a deleted pod stays down. Cordoning one host
 * would do that only if the pod's volume is bound to that host, so this cordons all. It leaves out the hosts
 * that were already cordoned, so that they stay so afterwards.
 */
export const whileCordoned = <A, E>(during: Effect.Effect<A, E>) =>
  Effect.acquireUseRelease(
    sh(`nodes=$(kubectl get nodes --field-selector spec.unschedulable=false --output name)
        kubectl cordon $nodes >/dev/null; echo $nodes`),
    () => during,
    (nodes) => Effect.orDie(sh(`kubectl uncordon ${nodes}`))
  )

const wordsOf = (text: string) => text.split(/\s+/).filter((word) => word !== "")

/**
 * The fewest pods that have run at the same time, according to the output of the watch in `underWrites`. Each
 * line has the type of a change, the pod's name, and the start time of its container if that is running. The
 * first lines add the existing pods one by one, so the number is sampled only when a pod stops, and at the
 * end.
 */
const findFewestRunning = (watchOutput: string): number => {
  const running = new Set<string>()
  let fewest = Infinity
  for (const line of watchOutput.trim().split("\n")) {
    const [type, pod, startedAt] = wordsOf(line)
    const isRunning = type !== "DELETED" && startedAt !== undefined
    if (isRunning) {
      running.add(pod!)
    } else if (running.has(pod!)) {
      running.delete(pod!)
      fewest = Math.min(fewest, running.size)
    }
  }
  return Math.min(fewest, running.size)
}

/** How many further writes must be acknowledged before a test considers the cluster to be serving. */
export const awaitedWrites = 20

/**
 * Returns the operations for the release `name`, without installing it. `kind` is its application: the shop
 * of the project template, or the key-value store.
 */
export const make = (name: string, kind: "shop" | "store") => {
  /** The arguments with which `kubectl` selects the release's pods. The writer is not among them. */
  const pods = `pods --selector raft=${name}`

  /**
   * Requests a path of the writer through the API server, until it succeeds. Returns the answer as JSON text.
   */
  const askWriter = (path: string, accept?: (json: string) => boolean) =>
    until(
      `kubectl get --raw /api/v1/namespaces/${Namespace.name}/pods/${name}-writer:8080/proxy/${path}`,
      accept
    )

  const listMembers = Effect.map(
    until(`kubectl exec ${name}-0 -- effect-raft member list --json`),
    (json) => (JSON.parse(json) as { members: Array<{ id: string; membership: string }> }).members
  )

  /**
   * Waits until the release has exactly `count` pods, which are all updated, ready and voters. A pod that has
   * lost its volume is listed with a "different directory" until it has been rebuilt, and does not count
   * yet.
   */
  const awaitHealthy = Effect.fnUntraced(function* (count: number = 3) {
    yield* sh(`kubectl rollout status statefulset/${name} --timeout 5m`)
    // This prints "true" only for a pod that is ready and is not being deleted.
    const readiness = `{range .items[*]}{.metadata.deletionTimestamp}{.status.containerStatuses[0].ready} {end}`
    const allReady = Array.from({ length: count }, () => "true").join()
    yield* until(
      `kubectl get ${pods} --output 'jsonpath=${readiness}'`,
      (text) => wordsOf(text).join() === allReady
    )
    yield* until(
      `kubectl exec ${name}-0 -- effect-raft member list`,
      (table) => table.match(/ voter /g)?.length === count && !/learner|different directory/.test(table)
    )
  })

  /**
   * Deletes pods, and waits until none is terminating. We don't use kubectl's own wait, because it can miss
   * the deletion if the pod is replaced at once, and then never ends.
   */
  const deletePods = (ordinals: ReadonlyArray<number>, flags = "") =>
    Effect.andThen(
      sh(
        `kubectl delete pod ${ordinals.map((ordinal) => `${name}-${ordinal}`).join(" ")} --wait=false ${flags}`
      ),
      until(`kubectl get ${pods} --output 'jsonpath={..deletionTimestamp}'`, (times) => times === "")
    )

  /**
   * Creates the writer's pod, from any image that has Node. The writer is idle until it is asked to start.
   */
  const startWriter = Effect.fnUntraced(function* (image: string) {
    const url = kind === "store" ? `https://${name}-http:7101` : `http://${name}-http`
    const spec = {
      terminationGracePeriodSeconds: 0,
      // The namespace admits only pods with these two security contexts.
      securityContext: { runAsNonRoot: true, runAsUser: 12345, seccompProfile: { type: "RuntimeDefault" } },
      containers: [
        {
          name: "writer",
          image,
          command: ["node", "/program/writer.mts", kind, url],
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ["ALL"] } },
          volumeMounts: ["program", "tls"].map((volume) => ({ name: volume, mountPath: `/${volume}` }))
        }
      ],
      volumes: [
        { name: "program", configMap: { name: `${name}-writer` } },
        { name: "tls", secret: { secretName: `${name}-tls` } }
      ]
    }
    const pod = { apiVersion: "v1", kind: "Pod", metadata: { name: `${name}-writer` }, spec }
    writeFileSync(Namespace.pathOf("writer.json"), JSON.stringify(pod))
    yield* sh(`kubectl create configmap ${name}-writer --from-file 'writer.mts=${import.meta.dirname}/writer.ts'
      kubectl create --filename writer.json`)
  })

  /** The keys of the acknowledged writes so far, including those of earlier tests. */
  const listAcknowledged = Effect.map(askWriter("acknowledged"), (json) => JSON.parse(json) as Array<string>)

  const awaitWrites = Effect.flatMap(listAcknowledged, (before) =>
    askWriter("acknowledged", (json) => {
      const newKeys = (JSON.parse(json) as Array<string>).filter((key) => !before.includes(key))
      return newKeys.length >= awaitedWrites
    })
  )

  /**
   * The keys that earlier tests have lost. The writer keeps reporting them, but they must count only once.
   */
  const lostBefore = new Set<string>()

  /**
   * Stops the writer, and expects the cluster to have all acknowledged writes. Only the keys in `atRisk` may
   * be missing. Returns the keys that were lost since the last check.
   */
  const checkWrites = Effect.fnUntraced(function* (atRisk: ReadonlyArray<string> = []) {
    yield* askWriter("stop")
    const { acknowledged, failed, longestPauseMillis, ...report } = JSON.parse(
      yield* askWriter("report")
    ) as Report
    const lost = report.lost.filter((key) => !lostBefore.has(key))
    for (const key of lost) lostBefore.add(key)
    yield* Console.log(
      `${acknowledged} writes, ${failed} failed, ${lost.length} lost, longest pause ${longestPauseMillis} ms`
    )
    expect(lost.filter((key) => !atRisk.includes(key))).toEqual([])
    expect(acknowledged).toBeGreaterThan(0)
    return lost
  })

  /** Makes some writes, and waits until the archive has them. */
  const writeAndArchive = Effect.gen(function* () {
    yield* Effect.andThen(askWriter("start"), awaitWrites)
    yield* askWriter("stop")
    yield* until(`kubectl exec ${name}-0 -- effect-raft status`, (text) =>
      text.includes("all writes are archived")
    )
  })

  /**
   * Runs an `event` that the cluster should survive without an outage, such as an upgrade. The writer writes
   * from before the event until `count` pods are healthy. No acknowledged write may be lost, and at least two
   * pods must run at all times.
   */
  const underWrites = Effect.fnUntraced(function* <E>(event: Effect.Effect<unknown, E>, count = 3) {
    const lineFormat = `{.type} {.object.metadata.name} {.object.status.containerStatuses[0].state.running.startedAt}{"\\n"}`
    const watch = yield* Namespace.start(
      `exec kubectl get ${pods} --watch --output-watch-events --output 'jsonpath=${lineFormat}'`
    )
    // The watch begins by listing the existing pods, of which there are at least three.
    yield* watch.waitForOutput(/(ADDED .*\n){3}/)
    yield* askWriter("start")
    yield* event
    yield* awaitHealthy(count)
    yield* checkWrites()
    expect(findFewestRunning(watch.stdout())).toBeGreaterThanOrEqual(2)
  }, Effect.scoped)

  /**
   * Runs an `event` that consists of a disaster and its repair. The writer writes from before the event until
   * three pods are healthy and writes succeed again. Only writes that were acknowledged between this call and
   * the end of the event may be lost. Returns their keys.
   */
  const throughOutage = Effect.fnUntraced(function* <E>(event: Effect.Effect<unknown, E>) {
    const before = new Set(yield* listAcknowledged)
    yield* Effect.andThen(askWriter("start"), awaitWrites)
    yield* event
    const atRisk = (yield* listAcknowledged).filter((key) => !before.has(key))
    yield* Effect.andThen(awaitHealthy(), awaitWrites)
    return yield* checkWrites(atRisk)
  })

  /**
   * Writes the release's current values to values.yaml, with these changes. It does not upgrade the release.
   */
  const writeValues = Effect.fnUntraced(function* (changes: object) {
    const values = JSON.parse(yield* sh(`helm get values ${name} --output json`)) as object
    writeFileSync(Namespace.pathOf("values.yaml"), JSON.stringify({ ...values, ...changes }))
  })

  return {
    awaitHealthy,
    deletePods,
    listAcknowledged,
    listMembers,
    pods,
    startWriter,
    throughOutage,
    underWrites,
    writeAndArchive,
    writeValues,
    /** Upgrades the release with a changed value, such as "replicas=5". It does not wait for the rollout. */
    upgrade: (values: string) => sh(`helm upgrade ${name} ./chart --reuse-values --set ${values}`),
    /** Reads a field of a pod, by its JSONPath. */
    readPod: (ordinal: number, path: string) =>
      sh(`kubectl get pod ${name}-${ordinal} --output 'jsonpath={${path}}'`),
    /** Adds the pods' states and latest logs to the transcript, which a failed test prints. */
    recordDiagnostics: Effect.ignore(
      sh(
        `kubectl get pods --output wide; kubectl logs --prefix --ignore-errors --tail 40 --selector raft=${name}`
      )
    )
  }
}
