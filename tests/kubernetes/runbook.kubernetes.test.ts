/**
 * Runs the procedures of docs/guides/operate/runbook.md on a real Kubernetes cluster, once with the shop of
 * the project template and once with the key-value store. The commands are read from the runbook's own shell
 * blocks. README.md says what the tests need.
 *
 * The tests of one application share a release, which the first test installs. Each leaves three healthy
 * pods. Most checks are in two helpers of `Release.ts`, which run an event while a client writes:
 *
 * - `underWrites` is for an event without an outage. No acknowledged write may be lost, and two pods must
 *   always run.
 * - `throughOutage` is for a disaster and its repair. It allows only the loss of writes that it has itself made
 *   up to the end of the event, and returns their keys. Afterwards, writes must succeed again.
 *
 * The _archive_ is the bucket to which the cluster uploads its backups and its log. A _history_ is all that
 * one cluster has stored there. A restored cluster begins a new history.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Namespace from "./Namespace.ts"
import * as Release from "./Release.ts"
import * as Suite from "./Suite.ts"

const { sh } = Namespace
const { until } = Release

/**
 * A module that makes a release faulty if Node imports it. The release passes its rollout, but a pod crashes,
 * also after each restart, once its volume has the file `poison`. The delay of three seconds lets the
 * `kubectl exec` that creates the file end first.
 */
const crashingModule = `import { statSync } from "node:fs"
const check = () => statSync("/data/poison", { throwIfNoEntry: false })?.mtimeMs < Date.now() - 3000 && process.exit(1)
check()
setInterval(check, 500).unref()`

/** The names of the histories in the output of `effect-raft archive list`, in their order. */
const findHistories = (text: string) => [...new Set(text.match(/effect-raft_\w+_[0-9a-f]{32}/g))]

Suite.forEachApplication(({ findBlock, install, kind, name, release, test }) => {
  const { pods, throughOutage, underWrites, writeAndArchive, writeValues } = release

  /** Runs the one shell block of the runbook that contains this text. */
  const paste = (text: string) => Effect.suspend(() => sh(findBlock("runbook", text)))

  /** The block of "No pod is ready". It applies values.yaml, and replaces all pods at once. */
  const upgradeAndDeletePods = paste("values.yaml &&\nkubectl delete pod")
  /** The block of "One volume is lost". It gives pod 1 a new, empty volume. */
  const replaceVolumeOfPod1 = paste("delete pod shop-1 --wait")
  /** The block of "Go back in time". It keeps the pods up without their nodes, and moves their data aside. */
  const stopNodesAndMoveData = paste("mv /data/node")
  const listHistories = Effect.map(paste("archive list"), findHistories)
  const findLatestHistory = Effect.map(listHistories, (histories) => histories.at(-1))

  // Both of these write the file restore.backup, from which the runbook restores.
  const exportArchive = paste("archive export")
  const takeBackup = Effect.suspend(() => {
    const removeEarlierBackup = `kubectl exec ${name}-0 -- rm -f /tmp/monday.backup`
    const blockOfGuide = findBlock("kubernetes", "effect-raft backup")
    return sh(`${removeEarlierBackup}\n${blockOfGuide}mv monday.backup restore.backup`)
  })

  /** Waits until the log of a pod contains this text, and returns the log. */
  const awaitLog = (ordinal: number, text: string) =>
    until(`kubectl logs ${name}-${ordinal}`, (log) => log.includes(text))

  /** Deletes these pods with their volumes. Kubernetes replaces them with empty ones. */
  const loseVolumes = (...ordinals: ReadonlyArray<number>) => {
    const claims = ordinals.map((ordinal) => `data-${name}-${ordinal}`).join(" ")
    return Effect.andThen(
      sh(`kubectl delete pvc ${claims} --wait=false`),
      release.deletePods(ordinals, "--now")
    )
  }

  // `status` fails without a leader, so its exit code is ignored.
  const awaitNoLeader = until(`kubectl exec ${name}-1 -- effect-raft status || true`, (text) =>
    text.includes("NoLeader")
  )

  /**
   * Leaves pod 1 as the only survivor, and waits until the two empty pods have found that they cannot join
   * it. The survivor may lead for another election timeout, and an empty pod that started in that time would
   * join it. So the hosts stay cordoned until there is no leader.
   */
  const loseTwoVolumes = Effect.andThen(
    Release.whileCordoned(Effect.andThen(loseVolumes(0, 2), awaitNoLeader)),
    Effect.forEach([0, 2], (ordinal) => awaitLog(ordinal, "can only join through the leader"))
  )

  test("is installed", function* () {
    yield* install
  })

  for (const [source, getBackupFile] of [
    ["the archive", exportArchive],
    ["a backup", takeBackup]
  ] as const)
    test(`is restored from ${source} into a paused copy, which adds no history to the original's archive`, function* () {
      yield* writeAndArchive
      const writtenKeys = yield* release.listAcknowledged
      const historiesBefore = yield* listHistories
      // The writer's keys are w1, w2 and so on. In the shop, they are the names of seats.
      const listKeys =
        kind === "store" ? "get --prefix w" : `sql --json "SELECT group_concat(seat) FROM seats"`

      const practiseRestore = Effect.gen(function* () {
        // The four steps of "Practise a restore", which make a second release, `copy`.
        yield* paste("helm install copy")
        yield* getBackupFile
        yield* paste("--paused")
        yield* paste("helm upgrade copy")

        // The CLI connects by these names, and DNS may still remember that they did not exist.
        yield* until(`kubectl exec copy-1 -- getent hosts copy-{0,1,2}.copy.${Namespace.name}.svc`)

        // The copy has all keys, and archives its own writes. Only the shop has jobs that could be paused.
        const copiedKeys = yield* sh(`kubectl exec copy-1 -- effect-raft ${listKeys}`)
        expect(copiedKeys.match(/w\d+/g)).toEqual(expect.arrayContaining(writtenKeys))
        const status = yield* until("kubectl exec copy-0 -- effect-raft status", (text) =>
          text.includes("all writes are archived")
        )
        if (kind === "shop") expect(status).toMatch(/paused in the schedule of .*: all items/)

        yield* paste("helm uninstall copy")
      })
      yield* underWrites(practiseRestore)
      expect(yield* listHistories).toEqual(historiesBefore)
    })

  test("is rolled back from a release that crashes on all pods, and loses no write", function* () {
    // Roll out the faulty release, which is healthy at first.
    yield* sh("cp values.yaml good.yaml")
    yield* writeValues({
      env: { NODE_OPTIONS: `--import=data:text/javascript;base64,${btoa(crashingModule)}` }
    })
    yield* Effect.andThen(upgradeAndDeletePods, release.awaitHealthy())

    const crashAndRollBack = Effect.gen(function* () {
      yield* sh(`for at in 0 1 2; do kubectl exec ${name}-$at -- touch /data/poison; done`)
      yield* until(`kubectl get ${pods}`, (table) => table.match(/CrashLoopBackOff|Error/g)?.length === 3)
      yield* Effect.andThen(sh("mv good.yaml values.yaml"), upgradeAndDeletePods)
    })
    const lostKeys = yield* throughOutage(crashAndRollBack)
    expect(lostKeys).toEqual([])
  })

  test("rebuilds a node that has lost its volume", function* () {
    const readVolumeUid = sh(`kubectl get pvc data-${name}-1 --output 'jsonpath={.metadata.uid}'`)
    const oldUid = yield* readVolumeUid
    yield* underWrites(replaceVolumeOfPod1)
    expect(yield* readVolumeUid).not.toBe(oldUid)
  })

  test("is restored from the archive if the last volume is lost after two empty pods have contacted its node", function* () {
    yield* writeAndArchive
    const loseAndRestore = Effect.gen(function* () {
      yield* loseTwoVolumes
      yield* writeValues({ restore: yield* findLatestHistory })
      yield* Effect.andThen(replaceVolumeOfPod1, upgradeAndDeletePods)
    })
    yield* throughOutage(loseAndRestore)
  })

  test("is recovered from the surviving volume after the loss of the other two", function* () {
    yield* writeAndArchive
    const loseAndRecover = Effect.gen(function* () {
      yield* loseTwoVolumes
      yield* paste("effect-raft recover")
      yield* upgradeAndDeletePods
    })
    yield* throughOutage(loseAndRecover)
  })

  test("does not start empty after the loss of all volumes, and is restored from the history that its log names", function* () {
    yield* writeAndArchive
    const loseAndRestore = Effect.gen(function* () {
      yield* loseVolumes(0, 1, 2)
      const log = yield* awaitLog(0, "has no data but is not creating a cluster")
      expect(yield* release.readPod(0, ".status.containerStatuses[0].ready")).toBe("false")
      const suggestedHistory = / on all nodes to (\S+)/.exec(log)![1]
      yield* writeValues({ restore: suggestedHistory })
      yield* upgradeAndDeletePods
    })
    yield* throughOutage(loseAndRestore)
  })

  test("is restored from a backup file after the loss of all volumes", function* () {
    yield* Effect.andThen(writeAndArchive, takeBackup)
    // The runbook says to use the block that loads a copy, with the release's own name and without
    // `--paused`.
    const loadBackup = findBlock("runbook", "--paused").replaceAll("copy", name).replace("--paused", "")
    const loseAndRestore = Effect.gen(function* () {
      yield* loseVolumes(0, 1, 2)
      yield* awaitLog(0, "has no data")
      yield* stopNodesAndMoveData
      yield* sh(loadBackup)
      yield* upgradeAndDeletePods
    })
    yield* throughOutage(loseAndRestore)
  })

  test("is restored to an earlier time, and loses only the writes after that time", function* () {
    yield* writeAndArchive
    const time = yield* sh(`kubectl exec ${name}-0 -- date --utc +%FT%T.%3NZ`)
    const restore = Effect.gen(function* () {
      yield* stopNodesAndMoveData
      yield* writeValues({ maintenance: false, restore: `${yield* findLatestHistory}@${time.trim()}` })
      yield* upgradeAndDeletePods
    })
    // `throughOutage` waits for some writes before it runs the restore. They are later than `time`.
    const lostKeys = yield* throughOutage(restore)
    expect(lostKeys.length).toBeGreaterThanOrEqual(Release.awaitedWrites)
  })

  test("gets a StatefulSet that asks for larger volumes, and restarts no pod", function* () {
    const readPodUids = sh(`kubectl get ${pods} --output 'jsonpath={.items[*].metadata.uid}'`)
    const before = yield* readPodUids
    yield* writeValues({ storage: { size: "3Gi" } })
    yield* underWrites(paste("--cascade=orphan"))
    expect(yield* readPodUids).toBe(before)
    expect(yield* sh(`kubectl get statefulset ${name} --output yaml`)).toContain("storage: 3Gi")
  })

  /**
   * Waits until the writer, which mounts the same TLS Secret as the nodes, has the same certificates as pod 0.
   * A kubelet delivers a changed Secret only after a while, unless the pod changes too, so this annotates all
   * pods.
   */
  const deliverSecret = until(`kubectl annotate pod --all --overwrite delivery=$RANDOM
    for file in ca.crt tls.crt; do
      kubectl exec ${name}-writer -- cat /tls/$file | cmp - <(kubectl exec ${name}-0 -- cat /tls/$file)
    done`)

  test("gets a new CA on all pods at once, as after the certificate has expired, and loses no write", function* () {
    const renew = Effect.gen(function* () {
      yield* sh(`rm ca.key; kubectl delete secret ${name}-tls; bash chart/make-certificate.sh ${name}`)
      yield* upgradeAndDeletePods
      yield* deliverSecret
    })
    const lostKeys = yield* throughOutage(renew)
    expect(lostKeys).toEqual([])
  })

  test("replaces a CA whose key is lost without an outage, and then refuses the old certificate", function* () {
    const callWithOldCertificate = `kubectl exec ${name}-0 -- effect-raft member list --tls-cert /tmp/old.pem --tls-key /tmp/old.pem`
    // Lose the CA's files, and keep the certificate that it has issued.
    yield* sh(`rm ca.key ca.crt; kubectl exec ${name}-0 -- cat /tls/tls.crt /tls/tls.key >old.pem`)

    // The three blocks of "Replace the CA".
    const replaceCa = Effect.gen(function* () {
      // Make a new CA, and let the pods trust both.
      yield* Effect.andThen(paste("openssl req"), deliverSecret)

      // Give the pods a certificate of the new CA. The old certificate is still accepted.
      yield* Effect.andThen(paste("make-certificate.sh shop"), deliverSecret)
      yield* sh(`kubectl cp old.pem ${name}-0:/tmp/old.pem\n${callWithOldCertificate}`)

      // Remove the old CA, and wait until the call fails.
      yield* Effect.andThen(paste("mv new.crt"), deliverSecret)
      yield* until(`! ${callWithOldCertificate}`)
    })
    yield* underWrites(replaceCa)

    // An ordinary renewal works with the files that the procedure has left.
    yield* sh(`bash chart/make-certificate.sh ${name}`)
  })
})
