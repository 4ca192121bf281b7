/**
 * A node catches up over a slow link under steady writes, in real processes with the default settings. The
 * state has 64 MiB. With `TEST_SCALE=8` it has 512 MiB, and more than 200 MiB are written during its
 * transfer.
 *
 * The last tests measure what a returning node holds in memory, with a state of 300 MiB.
 *
 * More than an eighth of the temporary directory's volume must be free, or the nodes retain nothing.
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

const stateMebibytes = scaled(64, 64)
/** More than a leader has in memory, and less than the state. */
const missedMebibytes = Math.min(100, scaled(40, 40))
const linkMebibytesPerSecond = 9
const steadyWrites: Order = { mebibytesPerSecond: 4 }
const writesPerMebibyte = 16

const nodeIds = ["n1", "n2", "n3"] as const
type NodeId = (typeof nodeIds)[number]

/** The rest of each line that begins with `word`. */
const valuesOf = (output: string, word: "buffers" | "chunk" | "failed" | "memory" | "wrote") =>
  Array.from(output.matchAll(new RegExp(`^${word} (.*)$`, "gm")), (match) => match[1]!)

const describeLatency = (output: string) => {
  const millis = valuesOf(output, "wrote")
    .map(Number)
    .toSorted((a, b) => a - b)
  const quantile = (part: number) => millis[Math.floor(part * millis.length)]
  return `p50 ${quantile(0.5)} ms, p99 ${quantile(0.99)} ms`
}

const makeCluster = Effect.fnUntraced(function* (kind: Options["kind"], config?: Options["config"]) {
  const root = yield* Command.temporaryDirectory
  const [members, proxies] = [yield* Command.addresses, yield* Command.addresses]
  const [http, orders] = [yield* Command.addresses, yield* Command.addresses]
  const link = { bytesPerSecond: Infinity }
  for (const id of nodeIds) yield* startProxy(proxies[id], members[id], link)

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
  const order = (body: Order) => post(`http://${orders.n1}`, body)

  const launch = Effect.fnUntraced(function* (nodeId: NodeId) {
    const own = { directory: join(root, nodeId), http: http[nodeId], orderPort: portOf(orders[nodeId]) }
    const options: Options = { kind, config, members, proxies, writesPerMebibyte, ...own }
    const running = yield* Command.start([nodeId, JSON.stringify(options)], "", {
      program: join(import.meta.dirname, "catch-up-node.ts"),
      env: { NODE_OPTIONS: "--expose-gc", NODE_COMPILE_CACHE: Command.compileCache }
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
    /** Waits until the node is a healthy voter. */
    start: (id: NodeId) =>
      Effect.andThen(
        launch(id),
        awaitStatus(id, ({ health }) => health.state === "Healthy")
      ),
    kill: (id: NodeId) => Shell.kill([processOf(id)]),
    /** The log that the node has not compacted, which it also holds in memory. */
    logMebibytesOf: (id: NodeId) =>
      globSync(join(root, id, "raft/*.wal")).reduce(
        (sum, file) => sum + (statSync(file, { throwIfNoEntry: false })?.size ?? 0) / 2 ** 20,
        0
      ),
    empty: (id: NodeId) => Effect.sync(() => rmSync(join(root, id), { recursive: true })),
    electN1: Effect.gen(function* () {
      const { leader } = yield* statusOf("n1")
      if (leader !== "n1") yield* post(`http://${http[leader as NodeId]}/leadership`, { to: "n1" })
      yield* awaitStatus("n1", ({ role }) => role === "Leader")
    }),
    /** Writes as fast as possible, in steps that stay within the timeout of a request. */
    write: (mebibytes: number) => Effect.replicateEffect(order({ mebibytes: 4 }), Math.ceil(mebibytes / 4)),
    /** Returns what n1 prints while `effect` runs. */
    capture: Effect.fnUntraced(function* <E, R>(effect: Effect.Effect<unknown, E, R>) {
      const { length } = processOf("n1").stdout()
      yield* effect
      return processOf("n1").stdout().slice(length)
    }),
    awaitWrites: Effect.fnUntraced(function* (count: number) {
      const before = yield* statusOf("n1")
      yield* awaitStatus("n1", ({ commitIndex }) => commitIndex >= before.commitIndex + count)
    })
  }
})

for (const kind of ["LevelDB", "SQL"] as const)
  Command.scenario(`${kind}: an emptied node needs one snapshot, and a node that was away needs none`, () =>
    Effect.gen(function* () {
      const cluster = yield* makeCluster(kind)
      const report = (text: string) => Console.log(`${kind}, ${text}; load ${loadavg()[0]!.toFixed(1)}`)

      /** Starts n3 under steady writes, and returns what the leader has printed until n3 was healthy. */
      const catchUp = Effect.fnUntraced(function* (situation: string, expectedSnapshots: number) {
        yield* cluster.order(steadyWrites)
        const { term } = yield* cluster.statusOf("n1")
        const [took, output] = yield* Effect.timed(cluster.capture(cluster.start("n3")))
        const status = yield* cluster.statusOf("n1")
        const counts = {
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

      yield* Effect.forEach(nodeIds, cluster.start, { concurrency: "unbounded" })
      yield* cluster.electN1
      yield* cluster.write(stateMebibytes)
      yield* cluster.order(steadyWrites)
      yield* report(`before: ${describeLatency(yield* cluster.capture(cluster.awaitWrites(scaled(160))))}`)

      yield* cluster.kill("n3")
      yield* cluster.empty("n3")
      cluster.link.bytesPerSecond = linkMebibytesPerSecond * 2 ** 20
      const output = yield* catchUp("emptied", 1)
      const transfer = output.slice(output.indexOf("\nchunk "), output.lastIndexOf("\nchunk "))
      const writtenMebibytes = Math.round(valuesOf(transfer, "wrote").length / writesPerMebibyte)
      yield* report(`during the transfer: ${writtenMebibytes} MiB written, ${describeLatency(transfer)}`)
      expect.soft(writtenMebibytes).toBeGreaterThan(0.4 * stateMebibytes)

      yield* cluster.kill("n3")
      yield* cluster.write(missedMebibytes)
      yield* catchUp(`missed ${missedMebibytes} MiB`, 0)

      yield* cluster.kill("n3")
      yield* cluster.write(missedMebibytes)
      yield* cluster.kill("n1")
      yield* cluster.start("n1")
      yield* cluster.electN1
      yield* catchUp(`missed ${missedMebibytes} MiB and a restart of the leader`, 0)

      for (const { nodeId, stderr, stdout } of cluster.processes) {
        const megabytes = Math.round(Math.max(...valuesOf(stdout(), "memory").map(Number)) / 1e6)
        yield* Console.log(`${kind}, ${nodeId}: at most ${megabytes} MB in heap and buffers`)
        expect.soft(megabytes).toBeLessThan(300)
        assert.notInclude(stdout() + stderr(), "is not catching up")
      }
    })
  )

const snapshotEveryMebibytes = 8

/** Writes a state of 300 MiB, and returns a function that lets n3 miss some more and catch up by entries. */
const prepareReturns = Effect.fnUntraced(function* (kind: Options["kind"]) {
  const cluster = yield* makeCluster(kind, { snapshotEveryBytes: snapshotEveryMebibytes * 2 ** 20 })
  yield* Effect.forEach(nodeIds, cluster.start, { concurrency: "unbounded" })
  yield* cluster.electN1
  yield* cluster.write(300)

  return Effect.fnUntraced(function* (
    mebibytes: number,
    { isKilledHalfWay = false }: { readonly isKilledHalfWay?: boolean } = {}
  ) {
    const before = yield* cluster.statusOf("n1")
    // The log that is left from earlier writes must not count.
    yield* cluster.awaitStatus(
      "n3",
      ({ appliedIndex }) => appliedIndex >= before.commitIndex && cluster.logMebibytesOf("n3") <= 64
    )
    yield* cluster.kill("n3")
    yield* cluster.write(mebibytes)
    const { commitIndex } = yield* cluster.statusOf("n1")
    const earlierProcesses = cluster.processes.length
    let logMebibytes = 0
    const runUntil = (isDone: (status: Status) => boolean) =>
      Effect.andThen(
        cluster.launch("n3"),
        cluster.awaitStatus("n3", (status) => {
          logMebibytes = Math.max(logMebibytes, cluster.logMebibytesOf("n3"))
          return isDone(status)
        })
      )
    if (isKilledHalfWay) {
      yield* runUntil(({ appliedIndex }) => appliedIndex > (before.commitIndex + commitIndex) / 2)
      yield* cluster.kill("n3")
    }
    yield* runUntil(({ health }) => health.state === "Healthy")
    assert.isEmpty(cluster.processes.flatMap(({ stdout }) => valuesOf(stdout(), "chunk")))
    const buffers = cluster.processes
      .slice(earlierProcesses)
      .flatMap(({ stdout }) => valuesOf(stdout(), "buffers"))
    const peaks = { bufferMebibytes: Math.round(Math.max(...buffers.map(Number)) / 2 ** 20), logMebibytes }
    yield* Console.log(`${kind}, missed ${mebibytes} MiB: ${JSON.stringify({ isKilledHalfWay, ...peaks })}`)
    return peaks
  })
})

Command.scenario("SQL: the buffers of a returning node do not grow with what it has missed", () =>
  Effect.gen(function* () {
    const miss = yield* prepareReturns("SQL")
    const { bufferMebibytes } = yield* miss(140)
    for (const isKilledHalfWay of [false, true])
      expect.soft((yield* miss(280, { isKilledHalfWay })).bufferMebibytes).toBeLessThan(bufferMebibytes + 50)
  })
)

Command.scenario("store: a returning node holds no more log than a healthy follower may", () =>
  Effect.gen(function* () {
    const miss = yield* prepareReturns("store")
    // Any follower may hold 64 MiB of unapplied entries, 16 MiB before its snapshot and 8 MiB after it, and 8
    // MiB that were in flight. The rest is for what arrives during a snapshot, and for partly used files of
    // 16 MiB.
    expect((yield* miss(280)).logMebibytes).toBeLessThanOrEqual(160)
  })
)
