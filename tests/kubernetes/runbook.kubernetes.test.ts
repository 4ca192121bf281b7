/**
 * Runs the procedures of docs/guides/operate/runbook.md on a real Kubernetes cluster, once with the shop of
 * the project template and once with the key-value store. The commands are read from the runbook's own shell
 * blocks: each test follows one procedure from its first block to its last. README.md says what the tests
 * need.
 *
 * The tests of one application share a release, which the first test installs. Each leaves three healthy
 * pods. Most checks are in two helpers of `Release.ts`, which run an event while a client writes:
 *
 * - `underWrites` is for an event without an outage. No acknowledged write may be lost, and two pods must
 *   always run.
 * - `throughOutage` is for a disaster and its repair. It allows only the loss of writes that it has itself
 *   made up to the end of the event, and returns their keys. Afterwards, writes must succeed again.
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

/** Runs a block that lists the histories in the archive, and returns the one that ends last. */
const findLatestHistory = (block: string) => Effect.map(sh(block), (text) => findHistories(text).at(-1))

/**
 * Runs a block that moves data aside, and expects the confirmation that it prints for each of `count` pods.
 */
const emptyPods = (block: string, count: number) =>
  Effect.map(sh(block), (text) => expect(text.match(/is empty/g) ?? []).toHaveLength(count))

/** Repeats a block with `effect-raft status` until it shows what the runbook promises after a repair. */
const awaitHealthyStatus = (block: string) =>
  until(block, (table) => table.match(/\bHealthy\b/g)?.length === 3 && /\bLeader\b/.test(table))

/** What `effect-raft status` prints for a state machine whose whole schedule is paused. */
const pausedPattern = /paused in the schedule of .*: all items/

Suite.forEachApplication(({ findBlock, install, kind, name, readProcedure, release, test }) => {
  const { pods, throughOutage, underWrites, writeAndArchive, writeValues } = release

  const listHistories = Effect.map(
    sh(`kubectl exec ${name}-0 -- sh -c 'effect-raft archive list "$ARCHIVE"'`),
    findHistories
  )

  /** Takes a backup into the file restore.backup, from which the runbook restores. */
  const takeBackup = Effect.suspend(() => {
    const removeEarlierBackup = `kubectl exec ${name}-0 -- rm -f /tmp/monday.backup`
    const blockOfGuide = findBlock("effect-raft backup")
    return sh(`${removeEarlierBackup}\n${blockOfGuide}mv monday.backup restore.backup`)
  })

  /** Follows the procedure "No pod is ready", which applies values.yaml and replaces all pods at once. */
  const applyValuesToAllPods = Effect.gen(function* () {
    const steps = readProcedure("No pod is ready", ["replacePods", "status"])
    yield* sh(steps.replacePods)
    yield* awaitHealthyStatus(steps.status)
  })

  /**
   * Follows the last steps of a restore that starts paused. The key-value store is never paused, so that its
   * leases expire.
   */
  const resumeSchedule = Effect.fnUntraced(function* (steps: Record<"status" | "resume", string>) {
    expect(pausedPattern.test(yield* awaitHealthyStatus(steps.status))).toBe(kind === "shop")
    // The CLI may have to reach the leader by a name for which DNS still has the old address.
    yield* until(steps.resume)
    yield* until(steps.status, (text) => !pausedPattern.test(text))
  })

  /** Follows the procedure "Go back in time". Without a time, it restores the latest state. */
  const goBackInTime = Effect.fnUntraced(function* (time?: string) {
    const steps = readProcedure("Go back in time", [
      "stopNodes",
      "listHistories",
      "moveData",
      "startNodes",
      "status",
      "resume"
    ])
    // Pasted too early, this block must leave the running nodes' data alone. It may fail.
    yield* emptyPods(`set +e\n${steps.moveData}true`, 0)
    yield* sh(steps.stopNodes)
    const history = yield* findLatestHistory(steps.listHistories)
    yield* emptyPods(steps.moveData, 3)
    // `writeValues` starts from the release's current values, which include the maintenance mode.
    yield* writeValues({ maintenance: false, restore: time === undefined ? history : `${history}@${time}` })
    yield* sh(steps.startNodes)
    if (time !== undefined) return yield* resumeSchedule(steps)
    expect(yield* awaitHealthyStatus(steps.status)).not.toMatch(pausedPattern)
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

  for (const source of ["the archive", "a backup"])
    test(`is restored from ${source} into a paused copy, which adds no history to the original's archive`, function* () {
      yield* writeAndArchive
      const writtenKeys = yield* release.listAcknowledged
      const historiesBefore = yield* listHistories
      // The writer's keys are w1, w2 and so on. In the shop, they are the names of seats.
      const listKeys =
        kind === "store" ? "get --prefix w" : `sql --json "SELECT group_concat(seat) FROM seats"`

      const practiseRestore = Effect.gen(function* () {
        // The drill makes a second release, `copy`.
        const steps = readProcedure("Practise a restore", [
          "install",
          "exportArchive",
          "loadFile",
          "startNodes",
          "status",
          "uninstall"
        ])
        yield* sh(steps.install)
        yield* source === "the archive" ? sh(steps.exportArchive) : takeBackup
        yield* sh(steps.loadFile)
        yield* sh(steps.startNodes)
        yield* awaitHealthyStatus(steps.status)

        // The CLI connects by these names, and DNS may still remember that they did not exist.
        yield* until(`kubectl exec copy-1 -- getent hosts copy-{0,1,2}.copy.${Namespace.name}.svc`)

        // The copy has all keys, and archives its own writes. Only the shop has jobs that could be paused.
        const copiedKeys = yield* sh(`kubectl exec copy-1 -- effect-raft ${listKeys}`)
        expect(copiedKeys.match(/w\d+/g)).toEqual(expect.arrayContaining(writtenKeys))
        const status = yield* until(steps.status, (text) => text.includes("all writes are archived"))
        if (kind === "shop") expect(status).toMatch(pausedPattern)

        yield* sh(steps.uninstall)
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
    yield* Effect.andThen(applyValuesToAllPods, release.awaitHealthy())

    const crashAndRollBack = Effect.gen(function* () {
      yield* sh(`for at in 0 1 2; do kubectl exec ${name}-$at -- touch /data/poison; done`)
      yield* until(`kubectl get ${pods}`, (table) => table.match(/CrashLoopBackOff|Error/g)?.length === 3)

      const steps = readProcedure("A release crashes", ["replacePods", "status"])
      yield* sh("mv good.yaml values.yaml")
      yield* sh(steps.replacePods)
      yield* awaitHealthyStatus(steps.status)
    })
    const lostKeys = yield* throughOutage(crashAndRollBack)
    expect(lostKeys).toEqual([])
  })

  test("rebuilds a node on a new volume, and keeps the old one", function* () {
    const readVolumeUid = sh(`kubectl get pvc data-${name}-1 --output 'jsonpath={.metadata.uid}'`)
    const oldUid = yield* readVolumeUid
    // Most storage classes delete a volume with its claim. Give this one that policy, whatever its class is.
    const oldVolume = (yield* sh(
      `kubectl get pvc data-${name}-1 --output 'jsonpath={.spec.volumeName}'`
    )).trim()
    yield* sh(`kubectl patch pv ${oldVolume} --patch '{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}'`)

    const steps = readProcedure("One volume is lost", ["replaceVolume", "status"])
    yield* underWrites(Effect.andThen(sh(steps.replaceVolume), awaitHealthyStatus(steps.status)))
    expect(yield* readVolumeUid).not.toBe(oldUid)
    yield* until(
      `kubectl get pv ${oldVolume} --output 'jsonpath={.spec.persistentVolumeReclaimPolicy} {.status.phase}'`,
      (text) => text.trim() === "Retain Released"
    )
  })

  test("is restored from the archive if the last volume is lost after two empty pods have contacted its node", function* () {
    yield* writeAndArchive
    const loseAndRestore = Effect.gen(function* () {
      yield* loseTwoVolumes
      // Lose the volume of pod 1 too. This block waits until the new pod has a host.
      yield* sh(readProcedure("One volume is lost", ["replaceVolume", "status"]).replaceVolume)

      const steps = readProcedure("All volumes are lost", ["listHistories", "replacePods", "status"])
      yield* writeValues({ restore: yield* findLatestHistory(steps.listHistories) })
      yield* sh(steps.replacePods)
      yield* awaitHealthyStatus(steps.status)
    })
    yield* throughOutage(loseAndRestore)
  })

  test("is recovered from the surviving volume after the loss of the other two", function* () {
    yield* writeAndArchive
    const loseAndRecover = Effect.gen(function* () {
      yield* loseTwoVolumes

      const steps = readProcedure("Two volumes are lost", [
        "replaceVolumes",
        "stopNodes",
        "moveData",
        "recover",
        "startNodes",
        "status"
      ])
      yield* sh(steps.replaceVolumes)
      // The runbook tells its reader to look for this output.
      expect(yield* sh(steps.stopNodes)).toContain('["sleep","infinity"]')
      yield* emptyPods(steps.moveData, 2)
      yield* sh(steps.recover)
      yield* sh(steps.startNodes)
      yield* awaitHealthyStatus(steps.status)
    })
    yield* throughOutage(loseAndRecover)
  })

  test("is restored to the archive's latest state after the loss of two volumes, while the third still has data", function* () {
    yield* writeAndArchive
    yield* throughOutage(Effect.andThen(loseTwoVolumes, goBackInTime()))
  })

  test("does not start empty after the loss of all volumes, and is restored from the history that its log names", function* () {
    yield* writeAndArchive
    const loseAndRestore = Effect.gen(function* () {
      yield* loseVolumes(0, 1, 2)
      const log = yield* awaitLog(0, "has no data but is not creating a cluster")
      expect(yield* release.readPod(0, ".status.containerStatuses[0].ready")).toBe("false")
      const suggestedHistory = / on all nodes to (\S+)/.exec(log)![1]

      const steps = readProcedure("All volumes are lost", ["listHistories", "replacePods", "status"])
      expect(yield* findLatestHistory(steps.listHistories)).toBe(suggestedHistory)
      yield* writeValues({ restore: suggestedHistory })
      yield* sh(steps.replacePods)
      yield* awaitHealthyStatus(steps.status)
    })
    yield* throughOutage(loseAndRestore)
  })

  test("is restored from a backup file after the loss of all volumes", function* () {
    yield* Effect.andThen(writeAndArchive, takeBackup)
    const loseAndRestore = Effect.gen(function* () {
      yield* loseVolumes(0, 1, 2)
      yield* awaitLog(0, "has no data")

      const steps = readProcedure("Restore from a backup file", [
        "stopNodes",
        "moveData",
        "loadFile",
        "startNodes",
        "status",
        "resume"
      ])
      yield* sh(steps.stopNodes)
      yield* emptyPods(steps.moveData, 3)
      expect((yield* sh(steps.loadFile)).match(/restored:/g)).toHaveLength(3)
      yield* sh(steps.startNodes)
      yield* resumeSchedule(steps)
    })
    yield* throughOutage(loseAndRestore)
  })

  test("is restored to an earlier time, and loses only the writes after that time", function* () {
    yield* writeAndArchive
    const time = yield* sh(`kubectl exec ${name}-0 -- date --utc +%FT%T.%3NZ`)
    // `throughOutage` waits for some writes before it runs the restore. They are later than `time`.
    const lostKeys = yield* throughOutage(goBackInTime(time.trim()))
    expect(lostKeys.length).toBeGreaterThanOrEqual(Release.awaitedWrites)
  })

  test("gets a StatefulSet that asks for larger volumes, and restarts no pod", function* () {
    const readPodUids = sh(`kubectl get ${pods} --output 'jsonpath={.items[*].metadata.uid}'`)
    const before = yield* readPodUids
    yield* writeValues({ storage: { size: "3Gi" } })
    // The first block can't run here, because the test's volumes may be unable to grow.
    const steps = readProcedure("The volumes are full", ["enlargeVolumes", "replaceStatefulSet"])
    yield* underWrites(sh(steps.replaceStatefulSet))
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
      yield* sh("rm ca.key")
      const steps = readProcedure("The certificate has expired, and the CA's key is lost", [
        "createCa",
        "replacePods",
        "status"
      ])
      yield* sh(steps.createCa)
      yield* sh(steps.replacePods)
      yield* awaitHealthyStatus(steps.status)
      yield* deliverSecret
    })
    const lostKeys = yield* throughOutage(renew)
    expect(lostKeys).toEqual([])
  })

  test("replaces a CA whose key is lost without an outage, and then refuses the old certificate", function* () {
    const callWithOldCertificate = `kubectl exec ${name}-0 -- effect-raft member list --tls-cert /tmp/old.pem --tls-key /tmp/old.pem`
    // Lose the CA's files, and keep the certificate that it has issued.
    yield* sh(`rm ca.key ca.crt; kubectl exec ${name}-0 -- cat /tls/tls.crt /tls/tls.key >old.pem`)

    const steps = readProcedure("Replace the CA", ["trustBothCas", "renewCertificate", "dropOldCa", "status"])
    const replaceCa = Effect.gen(function* () {
      // Make a new CA, and let the pods trust both.
      yield* Effect.andThen(sh(steps.trustBothCas), deliverSecret)

      // Give the pods a certificate of the new CA. The old certificate is still accepted.
      yield* Effect.andThen(sh(steps.renewCertificate), deliverSecret)
      yield* sh(`kubectl cp old.pem ${name}-0:/tmp/old.pem\n${callWithOldCertificate}`)

      // Remove the old CA, and wait until the call fails.
      yield* Effect.andThen(sh(steps.dropOldCa), deliverSecret)
      yield* until(`! ${callWithOldCertificate}`)
      yield* awaitHealthyStatus(steps.status)
    })
    yield* underWrites(replaceCa)

    // An ordinary renewal works with the files that the procedure has left.
    const renewal = readProcedure("The certificate expires", ["renew", "showExpiry"])
    const oldExpiry = yield* sh(renewal.showExpiry)
    yield* Effect.andThen(sh(renewal.renew), deliverSecret)
    yield* until(renewal.showExpiry, (expiry) => expiry !== oldExpiry)
  })
})
