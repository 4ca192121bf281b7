/**
 * Runs this commit in one cluster with the last release: a rolling upgrade as docs/compatibility.md describes
 * it, and rollbacks. The nodes are real processes. Those of the last release run from a checkout of it (see
 * EarlierRelease.ts).
 */
import { afterAll, beforeAll, describe, expect } from "@effect/vitest"
import * as Caller from "@effect-raft/core/Caller"
import type { ScheduledItem } from "@effect-raft/core/RaftNode"
import * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import { Kv } from "@effect-raft/kv/Kv"
import * as Admin from "@effect-raft/node/Admin"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import * as RaftPersistedQueue from "@effect-raft/workflows/RaftPersistedQueue"
import * as RaftRunner from "@effect-raft/workflows/RaftRunner"
import * as RaftWorkflows from "@effect-raft/workflows/RaftWorkflows"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import type { Acknowledged } from "../support/Acknowledged.ts"
import * as Command from "../support/Command.ts"
import { scenario, until } from "../support/Command.ts"
import * as DashboardPage from "./DashboardPage.ts"
import * as EarlierRelease from "./EarlierRelease.ts"
import * as MixedCluster from "./MixedCluster.ts"
import * as Outcomes from "./Outcomes.ts"
import * as Orders from "./upgrade/Orders.ts"
import * as Http from "../support/Http.ts"
import * as Programs from "../support/Programs.ts"
import * as Serving from "../support/Serving.ts"
import { KvMachine } from "@effect-raft/kv/KvMachine"

/** How many writes must be acknowledged after each restart, before the next node is restarted. */
const writesBetweenRestarts = 50

/**
 * The number of different outcomes in Outcomes.ts: 26 ordinary ones, 2 over the memory quota, and 1 of a
 * crash during a job.
 */
const outcomeCount = 29

const valueOf = (key: string) => `value of ${key}`

/**
 * Writes one new key after another, and records each in `acknowledged`. A write whose outcome is unknown is
 * sent again, which is harmless because it has the same value.
 */
const writeForever = Effect.fnUntraced(function* (
  kv: Kv["Service"],
  prefix: string,
  acknowledged: Acknowledged
) {
  for (let count = 0; ; count++) {
    const key = `${prefix}-${count}`
    const put = kv.put(key, new TextEncoder().encode(valueOf(key)))
    const revision = yield* Effect.retry(put, { while: ({ reason }) => reason._tag === "OutcomeUnknown" })
    acknowledged.set(key, revision)
  }
})

/**
 * Connects a native client of this commit to these nodes. With `exactlyOnce`, it writes in a session. It may
 * read at a follower.
 */
const connect = (
  specs: ReadonlyArray<Serving.NodeSpec>,
  { exactlyOnce }: { readonly exactlyOnce: boolean }
) => {
  const endpoints = specs.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`)
  const client = NodeRaft.layerClient(KvMachine, { endpoints, exactlyOnce, queryAt: "any" })
  return Effect.map(Layer.build(Layer.provide(Kv.layer, client)), Context.get(Kv))
}

/**
 * Returns the acknowledged writes that a node lacks. A key may have a later revision than the acknowledged
 * one, because a write that was sent again may have been applied twice.
 */
const findLostWrites = Effect.fnUntraced(function* (spec: Serving.NodeSpec, written: Acknowledged) {
  const kv = yield* connect([spec], { exactlyOnce: false })
  const entries = yield* Stream.runCollect(kv.entries({ prefix: "" }))
  const entriesByKey = new Map(entries.map((entry) => [entry.key, entry]))
  return Array.from(written).filter(([key, revision]) => {
    const entry = entriesByKey.get(key)
    return (
      entry === undefined ||
      entry.revision < revision ||
      new TextDecoder().decode(entry.value) !== valueOf(key)
    )
  })
})

/** Starts a node of the store with ports for native clients and for etcd's. */
const serve = Effect.fnUntraced(function* (spec: Serving.NodeSpec, options?: Command.StartOptions) {
  const address = `127.0.0.1:${spec.clientsPort}`
  const ports = ["--clients", address, "--etcd", `127.0.0.1:${spec.etcdPort}`]
  const running = yield* Command.start(["serve", ...spec.flags, ...ports], "", options)
  yield* running.waitForOutput(new RegExp(address))
  return running
})

/** The version of `KvMachine` that a cluster runs while it has a node of the last release. */
const storeVersionOfLastRelease = 1

/** The TTL of all leases. It is the default of `effect-raft lock`. */
const ttlMillis = 10_000

/** Renews the leases in one burst through a node's etcd API, and returns their TTLs in seconds. */
const renewThroughEtcd = Effect.fnUntraced(function* (spec: Serving.NodeSpec, leases: ReadonlyArray<bigint>) {
  const etcd = yield* EtcdClient.make({ endpoint: `127.0.0.1:${spec.etcdPort}` })
  const requests = Stream.fromArray(leases.map((ID) => ({ ID })))
  const responses = yield* Stream.runCollect(etcd.stream("LeaseKeepAlive", requests))
  return responses.map(({ TTL }) => TTL)
}, Effect.scoped)

describe("a rolling upgrade", () => {
  /** The directory with the checkout of the last release. */
  let lastRelease: string
  beforeAll(() => {
    lastRelease = NodeFs.mkdtempSync(NodePath.join(NodeOs.tmpdir(), "effect-raft-release-"))
    EarlierRelease.checkOut(lastRelease)
  })
  afterAll(() => NodeFs.rmSync(lastRelease, { recursive: true }))

  /** The options that start the CLI of the last release. Without options, that of this commit starts. */
  const bundleEarlierCli = () =>
    Effect.map(Programs.bundle(NodePath.join(lastRelease, "packages/cli/src/main.ts")), (program) => ({
      program
    }))

  scenario(
    "from the last release, and a rollback of one node, lose no write of the clients that keep writing",
    () =>
      Effect.gen(function* () {
        const earlier = yield* bundleEarlierCli()
        const specs = yield* Serving.nodeSpecs(3)

        // All three nodes start with the last release.
        const nodes = yield* Effect.forEach(specs, (spec) => serve(spec, earlier), { concurrency: 3 })
        const urls = specs.map(({ url }) => url)
        yield* Effect.forEach(urls, Http.awaitReady)

        // Two clients will write throughout, one in a session and one without.
        const clients = [
          ["session", yield* connect(specs, { exactlyOnce: true })],
          ["plain", yield* connect(specs, { exactlyOnce: false })]
        ] as const
        const written: Acknowledged = new Map()
        const writing = Effect.forEach(clients, ([prefix, kv]) => writeForever(kv, prefix, written), {
          concurrency: 2
        })

        /** Restarts a node with the release that `options` selects, and waits for further writes. */
        const restart = Effect.fnUntraced(function* (at: number, options?: Command.StartOptions) {
          nodes[at]!.kill("SIGTERM")
          expect(yield* nodes[at]!.ended).toBe(0)
          const spec = specs[at]!
          nodes[at] = yield* serve(spec, options)
          yield* Http.awaitReady(spec.url)
          const before = written.size
          yield* until(Effect.sync(() => written.size >= before + writesBetweenRestarts))
        })

        // Roll n1 back while that is still possible, upgrade each node, and write the key "by" with the last
        // release's CLI.
        const upgrade = Effect.gen(function* () {
          yield* restart(0)
          yield* restart(0, earlier)
          for (const at of specs.keys()) yield* restart(at)
          const put = yield* Command.run(
            ["put", "by", "an earlier client", "-e", urls.join(",")],
            "",
            earlier
          )
          expect(put.code, put.stderr).toBe(0)
        })
        // `writing` ends only if a write fails, which then fails the test.
        yield* Effect.raceFirst(upgrade, writing)

        // Every node has every acknowledged write.
        const withoutSession = [...written.keys()].filter((key) => key.startsWith("plain"))
        expect(withoutSession.length).toBeGreaterThan(0)
        for (const spec of specs) expect(yield* findLostWrites(spec, written), spec.id).toEqual([])
        expect((yield* Http.request("GET", `${urls[0]}/kv/by`)).text).toBe("an earlier client")
      })
  )

  scenario(
    "ends no lease that is being renewed, through etcd's API or by a native client of either release",
    () =>
      Effect.gen(function* () {
        const earlier = yield* bundleEarlierCli()
        const specs = yield* Serving.nodeSpecs(3)
        const urls = specs.map(({ url }) => url)
        const nodes = yield* Effect.forEach(specs, (spec) => serve(spec, earlier), { concurrency: 3 })
        yield* Effect.forEach(urls, Http.awaitReady)
        const admin = yield* Effect.provide(Admin.make({ endpoints: urls }), FetchHttpClient.layer)
        const kv = yield* connect(specs, { exactlyOnce: true })

        // The last release's client holds a lease for its lock, and exits if it loses that lease. Its child
        // process ends with it.
        const child = ["sh", "-c", "echo locked; while kill -0 $PPID; do sleep 1; done"]
        const locker = yield* Command.start(
          ["lock", "door", "-e", urls.join(","), "--", ...child],
          "",
          earlier
        )
        yield* locker.waitForOutput(/locked/)
        const held = yield* kv.lease(ttlMillis)
        const etcdLeases = yield* Effect.replicateEffect(kv.leases.grant(ttlMillis), 50)
        const allLeases = yield* kv.leases.list

        /** The nodes that have answered a whole burst since `outlastTtl` last began. */
        const answered = new Set<string>()
        // The client of etcd's API takes turns among the nodes, and skips one that is being restarted.
        const renewAt = Effect.fnUntraced(function* (spec: Serving.NodeSpec) {
          yield* Effect.sleep("200 millis")
          const ttls = yield* Effect.option(Effect.timeout(renewThroughEtcd(spec, etcdLeases), "2 seconds"))
          if (Option.isNone(ttls)) return
          expect(ttls.value).toEqual(etcdLeases.map(() => ttlMillis / 1000))
          answered.add(spec.id)
        })

        /** Waits until a lease that nobody renews has ended. All the others must have survived it. */
        const outlastTtl = Effect.gen(function* () {
          answered.clear()
          const startMillis = performance.now()
          const abandoned = yield* kv.leases.grant(ttlMillis)
          yield* until(Effect.map(kv.leases.list, (leases) => !leases.includes(abandoned)))
          expect(performance.now() - startMillis).toBeGreaterThan(0.9 * ttlMillis)
          expect(yield* kv.leases.list).toEqual(allLeases)
          expect(answered.size).toBe(specs.length)
        })
        const upgrade = Effect.fnUntraced(function* (at: number) {
          nodes[at]!.kill("SIGTERM")
          expect(yield* nodes[at]!.ended).toBe(0)
          yield* serve(specs[at]!)
          yield* Http.awaitReady(urls[at]!)
        })
        const activeVersion = Effect.map(admin.status, ({ machines }) => machines[0]!.version)

        const steps = Effect.gen(function* () {
          yield* until(Effect.map(activeVersion, (version) => version === storeVersionOfLastRelease))
          // The releases are mixed, first under a leader of the last release, and then under one of this
          // commit.
          for (const [at, leader] of ["n3", "n1"].entries()) {
            yield* upgrade(at)
            yield* admin.transferLeadership({ to: leader })
            yield* outlastTtl
            expect(yield* activeVersion).toBe(storeVersionOfLastRelease)
          }
          // With the last node, the cluster switches to this commit's version, if that is newer.
          yield* upgrade(2)
          yield* until(
            Effect.map(activeVersion, (version) => version === KvMachine.internals.machine.version)
          )
          yield* outlastTtl
        })
        // All but `steps` can only fail.
        yield* Effect.raceAllFirst([
          steps,
          held.lost,
          Effect.forever(Effect.forEach(specs, renewAt)),
          Effect.flatMap(locker.ended, (code) => Effect.die(`effect-raft lock has exited with ${code}`))
        ])
      })
  )

  // An _outcome_ is a way in which a command, timer or job can end, and which leaves a trace in the
  // replicated state. After each outcome, the workload in Outcomes.ts waits until both releases have the same
  // digests. A node whose state differed would stop.
  scenario("stops no node of an application, however its commands, timers and jobs end", () =>
    Effect.gen(function* () {
      const earlier = lastRelease
      const current = Command.root
      const cluster = yield* MixedCluster.make({ n1: earlier, n2: earlier, n3: current })
      const outcomes = Outcomes.make(cluster)
      const makeLeader = (to: string) => cluster.admin.transferLeadership({ to })

      // Both releases are in the cluster at every step.
      const steps = Effect.gen(function* () {
        // A leader writes some of its own texts into the log, so each release leads once.
        for (const leader of ["n1", "n3"]) yield* Effect.andThen(makeLeader(leader), outcomes.ordinary)

        // n1 takes over, and is killed while it runs jobs.
        yield* outcomes.crashedJobs(makeLeader("n1"), cluster.crash("n1", earlier))

        // n2 is upgraded. It now takes snapshots often, and has a memory quota that it always exceeds. Then
        // n3 is rolled back.
        yield* cluster.deploy("n2", current, { memoryQuotaBytes: 1, snapshotEveryEntries: 10 })
        yield* Effect.andThen(makeLeader("n2"), outcomes.overMemoryQuota)
        yield* cluster.deploy("n3", earlier)
        yield* cluster.awaitConfirmedDigests

        // n1 is upgraded with all outcomes in its directory. Then n2 is rolled back, so that the last release
        // starts from a snapshot that this commit has written.
        yield* cluster.deploy("n1", current)
        yield* cluster.deploy("n2", earlier)
        yield* cluster.awaitConfirmedDigests
      })
      // `cluster.stopped` fails as soon as a node stops by itself.
      yield* Effect.raceFirst(Caller.asServer(steps), cluster.stopped)

      expect([...outcomes.reached]).toHaveLength(outcomeCount)
    })
  )

  // The changelogs of the core and of the node promise this, under "Upgrading from 31f6adde3".
  scenario(
    "leaves paused lanes and a RetryAfter to the leader's release, and any follower's dashboard works",
    () =>
      Effect.gen(function* () {
        const current = Command.root
        const cluster = yield* MixedCluster.make(
          { n1: lastRelease, n2: current, n3: current },
          "webhook-node.ts"
        )
        const oldPage = DashboardPage.open(cluster.urlOf("n1"), {})
        const newPage = DashboardPage.open(cluster.urlOf("n2"), Http.requestHeader)
        const makeLeader = (to: string) => cluster.admin.transferLeadership({ to })
        const machine = "test/Webhooks"
        const laneOf = (lane: string) => ({ machine, name: "Deliver", lane })

        const send = (label: string, lane: string, { isBusy } = { isBusy: false }) =>
          oldPage.post("/call", { machine, name: "Send", payload: { label, lane, isBusy } })
        const callsFile = NodePath.join(cluster.root, "calls")
        NodeFs.writeFileSync(callsFile, "")
        const readCalls = () => NodeFs.readFileSync(callsFile, "utf8").trim().split("\n")
        const awaitCall = (call: string) => until(Effect.sync(() => readCalls().includes(call)))
        const awaitJob = (holds: (job: ScheduledItem) => boolean) =>
          until(Effect.map(cluster.admin.scheduled({ machine }), (jobs) => jobs.some(holds)))
        /** How many lanes n1, n2 and n3 regard as paused, once they have applied all entries. */
        const countPausedLanes = Effect.gen(function* () {
          yield* cluster.awaitConfirmedDigests
          return yield* Effect.forEach(["n1", "n2", "n3"] as const, (nodeId) =>
            Effect.map(Http.request("GET", `${cluster.urlOf(nodeId)}/status`), ({ text }) => {
              const { machines } = JSON.parse(text) as Admin.Status
              return machines.flatMap(({ schedule }) => schedule.pausedLanes ?? []).length
            })
          )
        })

        const steps = Effect.gen(function* () {
          // Each release's page pauses a lane at a leader of the other release. Both pauses hold everywhere.
          yield* makeLeader("n2")
          yield* oldPage.post("/leader/schedule/pause", laneOf("a"))
          yield* send("first of a", "a")
          yield* oldPage.expectAllViews("n2")
          yield* oldPage.post("/leader/leadership", { to: "n1" })
          yield* cluster.awaitConfirmedDigests
          yield* newPage.post("/leader/schedule/pause", laneOf("b"))
          yield* newPage.expectAllViews("n1")
          expect(yield* countPausedLanes).toEqual([2, 2, 2])

          // An old leader that resumes the whole schedule ends the pauses of all lanes.
          yield* newPage.post("/leader/schedule/resume", { machine })
          expect(yield* countPausedLanes).toEqual([0, 0, 0])
          yield* awaitCall("first of a at n1")

          // A new leader keeps them. The old follower forgets them, and runs their jobs once it leads.
          yield* newPage.post("/leader/leadership", { to: "n2" })
          yield* cluster.awaitConfirmedDigests
          yield* oldPage.post("/leader/schedule/pause", laneOf("a"))
          yield* oldPage.post("/leader/schedule/pause", { machine })
          yield* oldPage.post("/leader/schedule/pause", laneOf("b"))
          yield* send("second of a", "a")
          yield* oldPage.post("/leader/schedule/resume", { machine })
          expect(yield* countPausedLanes).toEqual([0, 2, 2])

          // A new leader neither counts a `RetryAfter`, nor holds back the lane without a key.
          yield* send("busy", "", { isBusy: true })
          yield* awaitCall("busy at n2")
          yield* send("first without key", "")
          yield* awaitCall("first without key at n2")
          yield* cluster.awaitConfirmedDigests
          expect(yield* cluster.admin.scheduled(laneOf(""))).toMatchObject([{ attempts: 0 }])

          // An old leader ends that wait, counts the next one, and holds back the lane until the leader
          // changes.
          yield* makeLeader("n1")
          yield* awaitCall("second of a at n1")
          yield* awaitJob(({ attempts }) => attempts === 1)
          yield* send("second without key", "")
          yield* awaitJob(({ state }) => state === "Throttled")
          yield* makeLeader("n2")
          yield* awaitCall("second without key at n2")

          // After a snapshot, the upgrade doesn't bring the pauses back. The page that is still open is
          // refused.
          yield* cluster.admin.takeSnapshot("n1")
          yield* cluster.deploy("n1", current)
          expect(yield* countPausedLanes).toEqual([0, 2, 2])
          expect((yield* oldPage.send("/leader/schedule")).status).toBe(403)
          for (const lane of ["a", "b"]) yield* cluster.admin.pauseSchedule(laneOf(lane))
          expect(yield* countPausedLanes).toEqual([2, 2, 2])
        })
        yield* Effect.raceFirst(Caller.asServer(steps), cluster.stopped)

        // The wait that has counted has outlasted the change of leader, or n2 would have called "busy" again.
        expect(readCalls().filter((call) => call.startsWith("busy"))).toEqual(["busy at n2", "busy at n1"])
      })
  )

  scenario(
    "with a rollback before the switch, lets workflows finish without repeating or undoing a step",
    () =>
      Effect.gen(function* () {
        const earlier = lastRelease
        const current = Command.root
        const cluster = yield* MixedCluster.make(
          { n1: earlier, n2: earlier, n3: earlier },
          "workflow-node.ts"
        )
        const client = Layer.merge(
          RaftWorkflows.layer,
          Layer.provide(PersistedQueue.layer, RaftPersistedQueue.layer)
        ).pipe(
          Layer.provideMerge(RaftRunner.layer({ runner: false })),
          Layer.provide(NodeRaft.layerClient(ClusterMachine, cluster.clientOptions))
        )
        const upgradeAndRollback = [
          ["n1", current],
          ["n2", current],
          ["n1", earlier],
          ["n2", earlier]
        ] as const
        const upgrade = [
          ["n3", current],
          ["n2", current],
          ["n1", current]
        ] as const
        /** The ids of all orders that have been started. */
        const ids: Array<string> = []

        /** Starts an order, and waits until it has saved its deposit, which a restart could repeat before. */
        const startOrder = Effect.fnUntraced(function* (id: string, sleepMillis: number = 500) {
          ids.push(id)
          const executionId = yield* Orders.start({ id, sleepMillis })
          yield* Orders.awaitState(executionId, "suspended")
          return executionId
        })
        const finishOrder = (executionId: string, state: RaftWorkflows.State = "completed") =>
          Effect.andThen(Orders.approve(executionId), Orders.awaitState(executionId, state))
        /** Restarts a node. One order spans the restart, and is finished while the restarted node leads. */
        const deploy = Effect.fnUntraced(function* (nodeId: "n1" | "n2" | "n3", checkout: string) {
          const executionId = yield* startOrder(`${ids.length}`)
          yield* cluster.deploy(nodeId, checkout)
          yield* cluster.admin.transferLeadership({ to: nodeId })
          yield* finishOrder(executionId)
          yield* cluster.awaitConfirmedDigests
        })

        const steps = Effect.gen(function* () {
          // A worker of this commit takes from a queue on nodes of the last release.
          const queue = yield* PersistedQueue.make({ name: "numbers", schema: Schema.Int })
          yield* queue.offer(7)
          expect(yield* queue.take(Effect.succeed)).toBe(7)

          // These two orders stay unfinished throughout.
          const waiting = yield* startOrder("waiting")
          const dead = yield* startOrder("dead")
          yield* finishOrder(dead, "failed")

          for (const [nodeId, checkout] of upgradeAndRollback) yield* deploy(nodeId, checkout)

          // The last release stores this order's timer, which lasts about as long as three restarts.
          const sleeping = yield* startOrder("sleeping", 20_000)
          for (const [nodeId, checkout] of upgrade) yield* deploy(nodeId, checkout)

          // All nodes are upgraded now, so the cluster switches to this commit's version of the state
          // machine.
          const { name, version } = ClusterMachine.internals.machine
          yield* until(
            Effect.map(cluster.admin.status, ({ machines }) =>
              machines.some((machine) => machine.name === name && machine.version === version)
            )
          )
          NodeFs.writeFileSync(NodePath.join(cluster.root, "fixed"), "")
          yield* RaftWorkflows.RaftWorkflows.use(({ retry }) => retry(dead))
          yield* Orders.awaitState(dead, "completed")
          yield* finishOrder(waiting)
          yield* finishOrder(sleeping)
          yield* cluster.awaitConfirmedDigests
        })
        yield* Effect.raceFirst(Effect.provide(steps, client), cluster.stopped)

        const executed = NodeFs.readFileSync(NodePath.join(cluster.root, "steps"), "utf8").trim().split("\n")
        // A compensation would show as a refund.
        expect(executed.toSorted()).toEqual(ids.flatMap((id) => [`deposit ${id}`, `charge ${id}`]).toSorted())
      })
  )
})
