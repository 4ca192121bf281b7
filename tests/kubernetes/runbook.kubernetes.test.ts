/**
 * The procedures of the runbook, pasted from its blocks. Each case needs the first one, and leaves three
 * healthy pods.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Namespace from "./Namespace.ts"
import * as Release from "./Release.ts"
import * as Suite from "./Suite.ts"

const { sh } = Namespace
const { until } = Release

/**
 * A release that passes its rollout, and crashes once the volume has a certain file. The delay lets `kubectl
 * exec` end first.
 */
const bug = `import { statSync } from "node:fs"
const check = () => statSync("/data/poison", { throwIfNoEntry: false })?.mtimeMs < Date.now() - 3000 && process.exit(1)
check()
setInterval(check, 500).unref()`

const findHistories = (text: string) => [...new Set(text.match(/effect-raft_\w+_[0-9a-f]{32}/g))]

Suite.forEachApplication(({ findBlock, install, kind, name, release, test }) => {
  const { pods, throughOutage, underWrites, writeAndArchive, writeValues } = release
  const paste = (text: string) => Effect.suspend(() => sh(findBlock("runbook", text)))
  const upgradeAndDeletePods = paste("values.yaml &&\nkubectl delete pod")
  const replaceVolume = paste("delete pod shop-1 --wait")
  const listHistories = Effect.map(paste("archive list"), findHistories)
  const takeBackup = Effect.suspend(() =>
    sh(
      `kubectl exec ${name}-0 -- rm -f /tmp/monday.backup\n${findBlock("kubernetes", "effect-raft backup")}mv monday.backup restore.backup`
    )
  )
  const awaitLog = (ordinal: number, text: string) =>
    until(`kubectl logs ${name}-${ordinal}`, (log) => log.includes(text))
  const loseVolumes = (...ordinals: ReadonlyArray<number>) =>
    sh(`kubectl delete pvc ${ordinals.map((at) => `data-${name}-${at}`).join(" ")} --wait=false`).pipe(
      Effect.andThen(release.deletePods(ordinals, "--now"))
    )
  // `status` fails without a leader.
  const awaitNoLeader = until(`kubectl exec ${name}-1 -- effect-raft status || true`, (text) =>
    text.includes("NoLeader")
  )
  // The survivor may lead for another election timeout, and an empty pod that started in that time would join
  // it.
  const loseTwoVolumes = Effect.andThen(
    Release.whileCordoned(Effect.andThen(loseVolumes(0, 2), awaitNoLeader)),
    Effect.forEach([0, 2], (at) => awaitLog(at, "can only join through the leader"))
  )

  test("is created", function* () {
    yield* install
  })

  for (const [source, getFile] of [
    ["the archive", paste("archive export")],
    ["a backup", takeBackup]
  ] as const)
    test(`is copied from ${source}, with its jobs paused and its archive untouched`, function* () {
      yield* writeAndArchive
      const [keys, histories] = [yield* release.listAcknowledged, yield* listHistories]
      const query = kind === "store" ? "get --prefix w" : `sql --json "SELECT group_concat(seat) FROM seats"`
      const drill = Effect.gen(function* () {
        yield* Effect.all([
          paste("helm install copy"),
          getFile,
          paste("--paused"),
          paste("helm upgrade copy")
        ])
        // The command connects by these names, and DNS may still remember that they did not exist.
        yield* until(`kubectl exec copy-1 -- getent hosts copy-{0,1,2}.copy.${Namespace.name}.svc`)
        const copied = yield* sh(`kubectl exec copy-1 -- effect-raft ${query}`)
        expect(copied.match(/w\d+/g)).toEqual(expect.arrayContaining(keys))
        const status = yield* until("kubectl exec copy-0 -- effect-raft status", (text) =>
          text.includes("all writes are archived")
        )
        if (kind === "shop") expect(status).toMatch(/paused in the schedule of .*: all items/)
        yield* paste("helm uninstall copy")
      })
      yield* underWrites(drill)
      expect(yield* listHistories).toEqual(histories)
    })

  test("is rolled back from a release that crashes on all pods", function* () {
    yield* sh("cp values.yaml good.yaml")
    yield* writeValues({ env: { NODE_OPTIONS: `--import=data:text/javascript;base64,${btoa(bug)}` } })
    yield* Effect.andThen(upgradeAndDeletePods, release.awaitHealthy())
    const outage = Effect.gen(function* () {
      yield* sh(`for at in 0 1 2; do kubectl exec ${name}-$at -- touch /data/poison; done`)
      yield* until(`kubectl get ${pods}`, (table) => table.match(/CrashLoopBackOff|Error/g)?.length === 3)
      yield* Effect.andThen(sh("mv good.yaml values.yaml"), upgradeAndDeletePods)
    })
    expect(yield* throughOutage(outage)).toEqual([])
  })

  test("rebuilds a node that has lost its volume", function* () {
    const readVolume = sh(`kubectl get pvc data-${name}-1 --output 'jsonpath={.metadata.uid}'`)
    const lost = yield* readVolume
    yield* underWrites(replaceVolume)
    expect(yield* readVolume).not.toBe(lost)
  })

  test("is restored after the loss of two volumes and then the third, although the empty pods have met the survivor", function* () {
    yield* writeAndArchive
    const outage = Effect.gen(function* () {
      yield* loseTwoVolumes
      yield* writeValues({ restore: (yield* listHistories).at(-1) })
      yield* Effect.andThen(replaceVolume, upgradeAndDeletePods)
    })
    yield* throughOutage(outage)
  })

  test("is recovered from the survivor after the loss of two volumes", function* () {
    yield* writeAndArchive
    yield* throughOutage(Effect.all([loseTwoVolumes, paste("effect-raft recover"), upgradeAndDeletePods]))
  })

  test("waits after the loss of all volumes, names the history, and restores it", function* () {
    yield* writeAndArchive
    const outage = Effect.gen(function* () {
      yield* loseVolumes(0, 1, 2)
      const log = yield* awaitLog(0, "has no data but is not creating a cluster")
      expect(yield* release.read(0, ".status.containerStatuses[0].ready")).toBe("false")
      yield* writeValues({ restore: / on all nodes to (\S+)/.exec(log)![1] })
      yield* upgradeAndDeletePods
    })
    yield* throughOutage(outage)
  })

  test("is restored from a backup file after the loss of all volumes", function* () {
    yield* Effect.andThen(writeAndArchive, takeBackup)
    const load = findBlock("runbook", "--paused").replaceAll("copy", name).replace("--paused", "")
    yield* throughOutage(
      Effect.all([
        loseVolumes(0, 1, 2),
        awaitLog(0, "has no data"),
        paste("mv /data/node"),
        sh(load),
        upgradeAndDeletePods
      ])
    )
  })

  test("goes back in time, and loses only later writes", function* () {
    yield* writeAndArchive
    const time = yield* sh(`kubectl exec ${name}-0 -- date --utc +%FT%T.%3NZ`)
    const restore = Effect.gen(function* () {
      yield* paste("mv /data/node")
      yield* writeValues({ maintenance: false, restore: `${(yield* listHistories).at(-1)}@${time.trim()}` })
      yield* upgradeAndDeletePods
    })
    expect((yield* throughOutage(restore)).length).toBeGreaterThanOrEqual(20)
  })

  test("takes a larger size for its volumes, and restarts no pod", function* () {
    const readPods = sh(`kubectl get ${pods} --output 'jsonpath={.items[*].metadata.uid}'`)
    const before = yield* readPods
    yield* writeValues({ storage: { size: "3Gi" } })
    yield* underWrites(paste("--cascade=orphan"))
    expect(yield* readPods).toBe(before)
    expect(yield* sh(`kubectl get statefulset ${name} --output yaml`)).toContain("storage: 3Gi")
  })

  // A change to a pod makes its kubelet deliver the Secret at once. The writer shares the pods' Secret.
  const deliver = until(`kubectl annotate pod --all --overwrite delivery=$RANDOM
    for file in ca.crt tls.crt; do
      kubectl exec ${name}-writer -- cat /tls/$file | cmp - <(kubectl exec ${name}-0 -- cat /tls/$file)
    done`)

  test("gets a new authority in one step, as after an expiry", function* () {
    const renew = sh(`rm ca.key; kubectl delete secret ${name}-tls; bash chart/make-certificate.sh ${name}`)
    expect(yield* throughOutage(Effect.all([renew, upgradeAndDeletePods, deliver]))).toEqual([])
  })

  test("gets a new authority without the old key, and then refuses the old certificate", function* () {
    const useOld = `kubectl exec ${name}-0 -- effect-raft member list --tls-cert /tmp/old.pem --tls-key /tmp/old.pem`
    yield* sh(`rm ca.key ca.crt; kubectl exec ${name}-0 -- cat /tls/tls.crt /tls/tls.key >old.pem`)
    const replace = Effect.gen(function* () {
      yield* Effect.all([paste("openssl req"), deliver, paste("make-certificate.sh shop"), deliver])
      yield* sh(`kubectl cp old.pem ${name}-0:/tmp/old.pem\n${useOld}`)
      yield* Effect.andThen(paste("mv new.crt"), deliver)
      yield* until(`! ${useOld}`)
    })
    yield* underWrites(replace)
    yield* sh(`bash chart/make-certificate.sh ${name}`)
  })
})
