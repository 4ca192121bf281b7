/**
 * Tests how a node catches up after it was emptied or away (see docs/concepts/catching-up.md). The three
 * nodes are real processes of `catch-up-node.ts`, whose header explains the lines that they print. n1 leads
 * and makes all writes, and n3 is the node that falls behind.
 *
 * The first tests use the default settings. n3 catches up over a slow link, under steady writes, with a state
 * of 48 MiB. With `TEST_SCALE=10` the state has 480 MiB, and about 200 MiB are written during its transfer.
 *
 * The last two tests measure what a returning node holds in memory, with lower limits than by default.
 *
 * After a snapshot, a node _retains_ the compacted entries on disk, so that a peer can catch up without a
 * snapshot. It does so only if more than an eighth of the volume is free. So these tests need that much free
 * space in the temporary directory.
 */
import { globSync, rmSync, statSync } from "node:fs"
import { loadavg } from "node:os"
import { join } from "node:path"
import type { Status } from "@effect-raft/node/Admin"
import { assert, expect } from "@effect/vitest"
import { Console, Duration, Effect } from "effect"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Shell from "../support/Shell.ts"
import { portOf, startProxy } from "../support/ThrottlingProxy.ts"
import type { Options, Order } from "./catch-up-node.ts"

const stateMebibytes = scaled(48, 48)
/**
 * What n3 misses while it is away. It is more than a leader has in memory, so the leader must read retained
 * entries. And it is less than the state, or the leader would prefer to send a snapshot.
 */
const missedMebibytes = Math.min(100, scaled(32, 32))
/** The speed of n3's slow link. It is faster than the steady writes, or n3 could never catch up. */
const linkMebibytesPerSecond = 9
const steadyWrites: Order = { mebibytesPerSecond: 4 }
const writesPerMebibyte = 16
/** The most that a node may use for its heap and buffers in the first tests. */
const maxMemoryMegabytes = 300

const nodeIds = ["n1", "n2", "n3"] as const
type NodeId = (typeof nodeIds)[number]

/** The rest of each line of a node's output that begins with `word`. */
const valuesOf = (output: string, word: "buffers" | "chunk" | "failed" | "memory" | "wrote") =>
  Array.from(output.matchAll(new RegExp(`^${word} (.*)$`, "gm")), (match) => match[1]!)

const describeLatency = (output: string) => {
  const millis = valuesOf(output, "wrote")
    .map(Number)
    .toSorted((a, b) => a - b)
  const quantile = (part: number) => millis[Math.floor(part * millis.length)]
  return `p50 ${quantile(0.5)} ms, p99 ${quantile(0.99)} ms`
}

/**
 * Prepares the addresses and proxies of three nodes, and returns the operations on them. It starts no node.
 */
const makeCluster = Effect.fnUntraced(function* (kind: Options["kind"], config?: Options["config"]) {
  const root = yield* Command.temporaryDirectory
  const members = yield* Command.addresses
  const proxies = yield* Command.addresses
  const http = yield* Command.addresses
  const orders = yield* Command.addresses
  /** The speed of all connections to and from n3. A test may change it at any time. */
  const link = { bytesPerSecond: Infinity }
  for (const id of nodeIds) yield* startProxy(proxies[id], members[id], link)

  /** All processes that were started, including those that have been killed, oldest first. */
  const processes: Array<Command.Running & { readonly nodeId: NodeId }> = []
  const processOf = (id: NodeId) => processes.findLast(({ nodeId }) => nodeId === id)!
  const statusOf = (id: NodeId) =>
    Effect.map(Http.request("GET", `http://${http[id]}/status`), ({ text }) => JSON.parse(text) as Status)
  const awaitStatus = (id: NodeId, holds: (status: Status) => boolean) =>
    Command.until(Effect.delay(Effect.map(statusOf(id), holds), "200 millis"))
  const post = Effect.fnUntraced(function* (url: string, body: unknown) {
    const answer = yield* Http.request("POST", url, JSON.stringify(body), {
      "content-type": "application/json"
    })
    assert.isBelow(answer.status, 300, answer.text)
  })
  /** Tells n1 what to write. */
  const order = (body: Order) => post(`http://${orders.n1}`, body)

  /** Starts a node's process, and waits only until the node runs. */
  const launch = Effect.fnUntraced(function* (nodeId: NodeId) {
    const own = { directory: join(root, nodeId), http: http[nodeId], orderPort: portOf(orders[nodeId]) }
    const options: Options = { kind, config, members, proxies, writesPerMebibyte, ...own }
    const running = yield* Command.start([nodeId, JSON.stringify(options)], "", {
      program: join(import.meta.dirname, "catch-up-node.ts"),
      env: { NODE_OPTIONS: "--expose-gc" }
    })
    processes.push({ ...running, nodeId })
    yield* running.waitForOutput(/^memory/m)
  })

  return {
    link,
    order,
    processes,
    statusOf,
    awaitStatus,
    launch,
    /** Starts a node, and waits until it is a healthy voter. */
    start: (id: NodeId) =>
      Effect.andThen(
        launch(id),
        awaitStatus(id, ({ health }) => health.state === "Healthy")
      ),
    kill: (id: NodeId) => Shell.kill([processOf(id)]),
    /** The size of the log that the node has not compacted, which it also holds in memory. */
    logMebibytesOf: (id: NodeId) =>
      globSync(join(root, id, "raft/*.wal")).reduce(
        (sum, file) => sum + (statSync(file, { throwIfNoEntry: false })?.size ?? 0) / 2 ** 20,
        0
      ),
    removeData: (id: NodeId) => Effect.sync(() => rmSync(join(root, id), { recursive: true })),
    electN1: Effect.gen(function* () {
      const { leader } = yield* statusOf("n1")
      if (leader !== "n1") yield* post(`http://${http[leader as NodeId]}/leadership`, { to: "n1" })
      yield* awaitStatus("n1", ({ role }) => role === "Leader")
    }),
    /** Writes as fast as possible, in steps of 4 MiB that stay within the timeout of a request. */
    write: (mebibytes: number) => Effect.replicateEffect(order({ mebibytes: 4 }), Math.ceil(mebibytes / 4)),
    /** Returns what n1 prints while `effect` runs. */
    captureLeaderOutput: Effect.fnUntraced(function* <E, R>(effect: Effect.Effect<unknown, E, R>) {
      const { length } = processOf("n1").stdout()
      yield* effect
      return processOf("n1").stdout().slice(length)
    }),
    /** Waits until this many further entries are committed. */
    awaitWrites: Effect.fnUntraced(function* (count: number) {
      const before = yield* statusOf("n1")
      yield* awaitStatus("n1", ({ commitIndex }) => commitIndex >= before.commitIndex + count)
    })
  }
})

for (const kind of ["LevelDB", "SQL"] as const)
  Command.scenario(
    `${kind}: an emptied node needs one snapshot, and a node that was away needs none, under steady writes`,
    () =>
      Effect.gen(function* () {
        const cluster = yield* makeCluster(kind)
        const report = (text: string) => Console.log(`${kind}, ${text}; load ${loadavg()[0]!.toFixed(1)}`)

        /**
         * Starts n3 under steady writes, and returns what the leader has printed until n3 was healthy. n3
         * must get the expected number of snapshots, cause no election and no failed write, and end as a
         * voter.
         */
        const catchUp = Effect.fnUntraced(function* (situation: string, expectedSnapshots: number) {
          yield* cluster.order(steadyWrites)
          const { term } = yield* cluster.statusOf("n1")
          const [took, output] = yield* Effect.timed(cluster.captureLeaderOutput(cluster.start("n3")))
          const status = yield* cluster.statusOf("n1")
          const counts = {
            // All chunks of one snapshot print the same line.
            snapshots: new Set(valuesOf(output, "chunk")).size,
            elections: status.term - term,
            failedWrites: valuesOf(output, "failed").length
          }
          const seconds = Math.round(Duration.toSeconds(took))
          yield* report(`${situation}: ${seconds} s, ${describeLatency(output)}, ${JSON.stringify(counts)}`)
          expect
            .soft(counts, situation)
            .toEqual({ snapshots: expectedSnapshots, elections: 0, failedWrites: 0 })
          assert.sameMembers(
            status.members.filter(({ membership }) => membership === "voter").map(({ id }) => id),
            [...nodeIds]
          )
          return output
        })

        // Write the state, and report the latency of a healthy cluster for comparison.
        yield* Effect.forEach(nodeIds, cluster.start, { concurrency: "unbounded" })
        yield* cluster.electN1
        yield* cluster.write(stateMebibytes)
        yield* cluster.order(steadyWrites)
        const healthyOutput = yield* cluster.captureLeaderOutput(cluster.awaitWrites(scaled(64)))
        yield* report(`before: ${describeLatency(healthyOutput)}`)

        // n3 loses its data, and its link becomes slow. One snapshot must suffice, although writes continue.
        yield* cluster.kill("n3")
        yield* cluster.removeData("n3")
        cluster.link.bytesPerSecond = linkMebibytesPerSecond * 2 ** 20
        const output = yield* catchUp("emptied", 1)

        // The writes must have kept their rate between the first and the last chunk. At 4 MiB a second,
        // against the link's 9, they amount to about 4/9 of the state.
        const transfer = output.slice(output.indexOf("\nchunk "), output.lastIndexOf("\nchunk "))
        const writtenMebibytes = Math.round(valuesOf(transfer, "wrote").length / writesPerMebibyte)
        yield* report(`during the transfer: ${writtenMebibytes} MiB written, ${describeLatency(transfer)}`)
        expect.soft(writtenMebibytes).toBeGreaterThan(0.4 * stateMebibytes)

        // n3 is away for a while, and catches up from the entries that the leader has retained. The leader
        // restarts meanwhile, so it has to find those entries on its disk.
        yield* cluster.kill("n3")
        yield* cluster.write(missedMebibytes)
        yield* cluster.kill("n1")
        yield* cluster.start("n1")
        yield* cluster.electN1
        yield* catchUp(`missed ${missedMebibytes} MiB and a restart of the leader`, 0)

        // No process has used much memory, or has warned that n3 is not catching up.
        for (const { nodeId, stderr, stdout } of cluster.processes) {
          const megabytes = Math.round(Math.max(...valuesOf(stdout(), "memory").map(Number)) / 1e6)
          yield* Console.log(`${kind}, ${nodeId}: at most ${megabytes} MB in heap and buffers`)
          expect.soft(megabytes).toBeLessThan(maxMemoryMegabytes)
          assert.notInclude(stdout() + stderr(), "is not catching up")
        }
      })
  )

/** The limits of the nodes in the following tests. They are low, so that a short absence exceeds them. */
const lowLimits = { snapshotEveryBytes: 8 * 2 ** 20, maxUncommittedBytes: 16 * 2 ** 20 }

/**
 * Starts a cluster with a state of `initialMebibytes`, and returns a function that takes n3 through one
 * absence: n3 is killed, misses `mebibytes` of writes, and must catch up from entries, without a snapshot.
 * That function returns the peaks of n3's buffers and of its log while it caught up. With `isKilledHalfWay`,
 * n3 is killed and restarted once more when it has applied half of what it missed.
 */
const startFilledCluster = Effect.fnUntraced(function* (kind: Options["kind"], initialMebibytes: number) {
  const cluster = yield* makeCluster(kind, lowLimits)
  yield* Effect.forEach(nodeIds, cluster.start, { concurrency: "unbounded" })
  yield* cluster.electN1
  yield* cluster.write(initialMebibytes)

  return Effect.fnUntraced(function* (
    mebibytes: number,
    { isKilledHalfWay = false }: { readonly isKilledHalfWay?: boolean } = {}
  ) {
    const before = yield* cluster.statusOf("n1")
    // Wait until n3 has applied and mostly compacted the earlier writes, which must not count towards its
    // peak.
    yield* cluster.awaitStatus(
      "n3",
      ({ appliedIndex }) => appliedIndex >= before.commitIndex && cluster.logMebibytesOf("n3") <= 64
    )

    // n3 misses the writes.
    yield* cluster.kill("n3")
    yield* cluster.write(mebibytes)
    const { commitIndex } = yield* cluster.statusOf("n1")

    // n3 returns. Its log is measured each time that its status is polled.
    const earlierProcesses = cluster.processes.length
    let peakLogMebibytes = 0
    const runN3Until = (isDone: (status: Status) => boolean) =>
      Effect.andThen(
        cluster.launch("n3"),
        cluster.awaitStatus("n3", (status) => {
          peakLogMebibytes = Math.max(peakLogMebibytes, cluster.logMebibytesOf("n3"))
          return isDone(status)
        })
      )
    if (isKilledHalfWay) {
      const halfWayIndex = (before.commitIndex + commitIndex) / 2
      yield* runN3Until(({ appliedIndex }) => appliedIndex > halfWayIndex)
      yield* cluster.kill("n3")
    }
    yield* runN3Until(({ health }) => health.state === "Healthy")
    const snapshotChunks = cluster.processes.flatMap(({ stdout }) => valuesOf(stdout(), "chunk"))
    assert.isEmpty(snapshotChunks)

    // The processes that were started since the writes are all n3's.
    const buffers = cluster.processes
      .slice(earlierProcesses)
      .flatMap(({ stdout }) => valuesOf(stdout(), "buffers"))
    const peaks = {
      bufferMebibytes: Math.round(Math.max(...buffers.map(Number)) / 2 ** 20),
      logMebibytes: peakLogMebibytes
    }
    yield* Console.log(`${kind}, missed ${mebibytes} MiB: ${JSON.stringify({ isKilledHalfWay, ...peaks })}`)
    return peaks
  })
})

Command.scenario("SQL: the buffers of a returning node do not grow with what it has missed", () =>
  Effect.gen(function* () {
    const missAndCatchUp = yield* startFilledCluster("SQL", 32)
    const shortAbsence = yield* missAndCatchUp(64)
    // A node that held all that it has missed would now need at least 80 MiB more. 50 MiB are allowed for
    // noise.
    for (const isKilledHalfWay of [false, true]) {
      const longAbsence = yield* missAndCatchUp(scaled(144, 144), { isKilledHalfWay })
      expect.soft(longAbsence.bufferMebibytes).toBeLessThan(shortAbsence.bufferMebibytes + 50)
    }
  })
)

Command.scenario("store: a returning node holds no more log than a healthy follower may", () =>
  Effect.gen(function* () {
    // The state is so large that much of the log could arrive while n3 writes one snapshot.
    const missAndCatchUp = yield* startFilledCluster("store", 128)
    const { logMebibytes } = yield* missAndCatchUp(160)
    // Any follower may hold 16 MiB of unapplied entries, 16 MiB before its snapshot and 8 MiB after it, and 8
    // MiB that were in flight. The rest of the 112 MiB is for what arrives during a snapshot, and for partly
    // used files of 16 MiB.
    expect(logMebibytes).toBeLessThanOrEqual(112)
  })
)
