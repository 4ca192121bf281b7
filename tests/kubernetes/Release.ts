/** One release of the chart, with a writer that checks every acknowledged write. */
import { writeFileSync } from "node:fs"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Namespace from "./Namespace.ts"
import type { Report } from "./writer.ts"

const { sh } = Namespace

/**
 * Repeats a script until it succeeds with an output that is accepted. Seldom, because the cluster may share
 * the CPU with the test.
 */
export const until = (script: string, accept: (output: string) => boolean = () => true) =>
  sh(script).pipe(
    Effect.filterOrFail(accept, (output) => `${script}\nstill prints: ${output}`),
    Effect.retry(Schedule.spaced("2 seconds").pipe(Schedule.upTo({ duration: "4 minutes" })))
  )

/** A cordon keeps a pod down only if its volume is on that machine, so this cordons all. */
export const whileCordoned = <A, E>(during: Effect.Effect<A, E>) =>
  Effect.acquireUseRelease(
    sh(`nodes=$(kubectl get nodes --field-selector spec.unschedulable=false --output name)
        kubectl cordon $nodes >/dev/null; echo $nodes`),
    () => during,
    (nodes) => Effect.orDie(sh(`kubectl uncordon ${nodes}`))
  )

const wordsOf = (text: string) => text.split(/\s+/).filter((word) => word !== "")

/** The fewest pods that have run at the same time, by the lines of a watch that began with three or more. */
const findFewestRunning = (lines: string): number => {
  const running = new Set<string>()
  let fewest = Infinity
  for (const [type, pod, startedAt] of lines.trim().split("\n").map(wordsOf)) {
    if (type !== "DELETED" && startedAt !== undefined) running.add(pod!)
    else if (running.delete(pod!)) fewest = Math.min(fewest, running.size)
  }
  return Math.min(fewest, running.size)
}

export const make = (name: string, kind: "shop" | "store") => {
  const pods = `pods --selector raft=${name}`
  const ask = (path: string, accept?: (json: string) => boolean) =>
    until(
      `kubectl get --raw /api/v1/namespaces/${Namespace.name}/pods/${name}-writer:8080/proxy/${path}`,
      accept
    )

  const listMembers = Effect.map(
    until(`kubectl exec ${name}-0 -- effect-raft member list --json`),
    (json) => (JSON.parse(json) as { members: Array<{ id: string; membership: string }> }).members
  )

  /** Until exactly these pods are there, updated and ready, and all are voters whose directories count. */
  const awaitHealthy = Effect.fnUntraced(function* (count: number = 3) {
    yield* sh(`kubectl rollout status statefulset/${name} --timeout 5m`)
    const ready = `{range .items[*]}{.metadata.deletionTimestamp}{.status.containerStatuses[0].ready} {end}`
    const allReady = Array.from({ length: count }, () => "true").join()
    yield* until(
      `kubectl get ${pods} --output 'jsonpath=${ready}'`,
      (text) => wordsOf(text).join() === allReady
    )
    yield* until(
      `kubectl exec ${name}-0 -- effect-raft member list`,
      (table) => table.match(/ voter /g)?.length === count && !/learner|different directory/.test(table)
    )
  })

  /** kubectl's own wait can miss the deletion if the pod is replaced at once, and then never ends. */
  const deletePods = (ordinals: ReadonlyArray<number>, flags = "") =>
    Effect.andThen(
      sh(`kubectl delete pod ${ordinals.map((at) => `${name}-${at}`).join(" ")} --wait=false ${flags}`),
      until(`kubectl get ${pods} --output 'jsonpath={..deletionTimestamp}'`, (times) => times === "")
    )

  const startWriter = Effect.fnUntraced(function* (image: string) {
    const url = kind === "store" ? `https://${name}-http:7101` : `http://${name}-http`
    const spec = {
      terminationGracePeriodSeconds: 0,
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

  const listAcknowledged = Effect.map(ask("acknowledged"), (json) => JSON.parse(json) as Array<string>)

  const awaitWrites = Effect.flatMap(listAcknowledged, (before) =>
    ask(
      "acknowledged",
      (json) => (JSON.parse(json) as Array<string>).filter((key) => !before.includes(key)).length >= 20
    )
  )

  /** The writes that earlier restores have lost. */
  const lostBefore = new Set<string>()

  /**
   * Ends the writes, and expects the cluster to have all that were acknowledged, except perhaps those at
   * risk.
   */
  const checkWrites = Effect.fnUntraced(function* (atRisk: ReadonlyArray<string> = []) {
    yield* ask("stop")
    const { acknowledged, failed, longestPauseMillis, ...report } = JSON.parse(yield* ask("report")) as Report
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
    yield* Effect.andThen(ask("start"), awaitWrites)
    yield* ask("stop")
    yield* until(`kubectl exec ${name}-0 -- effect-raft status`, (text) =>
      text.includes("all writes are archived")
    )
  })

  /**
   * Runs an event under writes, until `count` pods are healthy again. No write may be lost, and two of three
   * pods must always run.
   */
  const underWrites = Effect.fnUntraced(function* <E>(event: Effect.Effect<unknown, E>, count = 3) {
    const line = `{.type} {.object.metadata.name} {.object.status.containerStatuses[0].state.running.startedAt}{"\\n"}`
    const watch = yield* Namespace.start(
      `exec kubectl get ${pods} --watch --output-watch-events --output 'jsonpath=${line}'`
    )
    yield* watch.waitForOutput(/(ADDED .*\n){3}/)
    yield* ask("start")
    yield* event
    yield* awaitHealthy(count)
    yield* checkWrites()
    expect(findFewestRunning(watch.stdout())).toBeGreaterThanOrEqual(2)
  }, Effect.scoped)

  /**
   * Runs a disaster and its cure under writes, until writes succeed again. Returns the lost writes, which
   * must be from that time.
   */
  const throughOutage = Effect.fnUntraced(function* <E>(event: Effect.Effect<unknown, E>) {
    const before = new Set(yield* listAcknowledged)
    yield* Effect.andThen(ask("start"), awaitWrites)
    yield* event
    const atRisk = (yield* listAcknowledged).filter((key) => !before.has(key))
    yield* Effect.andThen(awaitHealthy(), awaitWrites)
    return yield* checkWrites(atRisk)
  })

  /** Writes the release's values to values.yaml, with these changes. */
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
    /** The one command of most events. */
    upgrade: (values: string) => sh(`helm upgrade ${name} ./chart --reuse-values --set ${values}`),
    /** A field of the pod with this number. */
    read: (ordinal: number, path: string) =>
      sh(`kubectl get pod ${name}-${ordinal} --output 'jsonpath={${path}}'`),
    /** What a failed test prints. */
    describe: Effect.ignore(
      sh(
        `kubectl get pods --output wide; kubectl logs --prefix --ignore-errors --tail 40 --selector raft=${name}`
      )
    )
  }
}
