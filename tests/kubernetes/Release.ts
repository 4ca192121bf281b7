/** One release of the chart, with a writer that checks every acknowledged write. */
import { writeFileSync } from "node:fs"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Namespace from "./Namespace.ts"
import type { Report } from "./writer.ts"

const { sh } = Namespace

/** Repeats a script until it succeeds with an output that is accepted. Seldom, because the cluster may share the CPU with the test. */
export const until = (script: string, accept: (output: string) => boolean = () => true) =>
  sh(script).pipe(
    Effect.filterOrFail(accept, (output) => `${script}\nstill prints: ${output}`),
    Effect.retry(Schedule.spaced("2 seconds").pipe(Schedule.upTo({ duration: "4 minutes" })))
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
  const ask = (path: string) =>
    until(`kubectl get --raw /api/v1/namespaces/${Namespace.name}/pods/${name}-writer:8080/proxy/${path}`)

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

  const expectNoLoss = Effect.gen(function* () {
    const report = JSON.parse(yield* ask("report")) as Report
    expect(report.lost).toEqual([])
    expect(report.acknowledged).toBeGreaterThan(0)
    return report
  })

  /** Makes some writes, and waits until the archive has them. */
  const writeAndArchive = Effect.gen(function* () {
    yield* Effect.andThen(ask("start"), Effect.sleep("3 seconds"))
    yield* ask("stop")
    yield* until(`kubectl exec ${name}-0 -- effect-raft status`, (text) =>
      text.includes("all writes are archived")
    )
  })

  /** Runs an event under writes, until `count` pods are healthy again. No write may be lost, and two of three pods must always run. */
  const underWrites = Effect.fnUntraced(function* <E>(event: Effect.Effect<unknown, E>, count = 3) {
    const line = `{.type} {.object.metadata.name} {.object.status.containerStatuses[0].state.running.startedAt}{"\\n"}`
    const watch = yield* Namespace.start(
      `exec kubectl get ${pods} --watch --output-watch-events --output 'jsonpath=${line}'`
    )
    yield* watch.waitForOutput(/(ADDED .*\n){3}/)
    yield* ask("start")
    yield* event
    yield* awaitHealthy(count)
    yield* ask("stop")
    const { acknowledged, failed, longestPauseMillis } = yield* expectNoLoss
    yield* Console.log(`${acknowledged} writes, ${failed} failed, longest pause ${longestPauseMillis} ms`)
    expect(findFewestRunning(watch.stdout())).toBeGreaterThanOrEqual(2)
  }, Effect.scoped)

  return {
    awaitHealthy,
    expectNoLoss,
    listMembers,
    pods,
    startWriter,
    underWrites,
    writeAndArchive,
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
