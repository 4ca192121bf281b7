/**
 * Tests slow SQL queries under faults, in three real processes with the default timeouts.
 *
 * A node runs a slow statement in a child process, so that it doesn't block the event loop (see
 * docs/decisions/slow-sql.md). The nodes run `slow-sql/node.ts` as a bundle, which shows that a bundled
 * program can start that child process too. Their state machine is `support/fixtures/Ledger.ts`. Its command
 * `Move` moves one unit of money, and its query `Report` adds up the money and the moves in several
 * statements, two of which are slow.
 *
 * One writer keeps moving money, and one reader for each node keeps asking for reports, while the test
 * injects the faults that `Fault` lists. `TEST_SCALE=5` runs five times as many rounds of faults.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Caller from "@effect-raft/core/Caller"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import { build } from "rolldown"
import * as Children from "../support/fixtures/SqlChildren.ts"
import { accountCount, makeLedger, runawayStatement } from "../support/fixtures/Ledger.ts"
import { sqlitePlugin } from "../../tools/build/sqlite-programs.ts"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Serving from "../support/Serving.ts"

const Ledger = makeLedger()
const config = { snapshotEveryEntries: 20, snapshotTrailingEntries: 0 }
const nodeIndexes = [0, 1, 2]

/** In each round, every kind of fault hits one random node. */
const rounds = scaled(2)

/**
 * - `child`: the node's child processes are killed.
 * - `node`: the node is killed while its child process is busy, and is restarted.
 * - `snapshot`: the node is killed, and stays down until it needs a snapshot to catch up.
 * - `migration`: the node is killed, and restarts with a new release, which rebuilds the table of accounts.
 */
type Fault = "child" | "node" | "snapshot" | "migration"
const faults: ReadonlyArray<Fault> = ["child", "node", "snapshot", "migration"]

/** Bundles the node's program into `dir`, and returns the path of its entry point. */
const bundleNode = Effect.fnUntraced(function* (dir: string) {
  const input = NodePath.join(import.meta.dirname, "slow-sql/node.ts")
  const output = { dir, entryFileNames: "main.mjs", chunkFileNames: "[name]-[hash].mjs" }
  yield* Effect.promise(() => build({ input, platform: "node", plugins: [sqlitePlugin], output }))
  return NodePath.join(dir, "main.mjs")
})

const connect = (endpoints: ReadonlyArray<string>) =>
  Effect.map(Layer.build(NodeRaft.layerClient(Ledger, { endpoints, queryAt: "any" })), (context) =>
    Context.get(context, Ledger)
  )

/** Starts three nodes, and returns the means to control and observe them. A node is named by its index. */
const startCluster = Effect.gen(function* () {
  const specs = yield* Serving.nodeSpecsWithDefaults(3)
  const program = yield* bundleNode(`${specs[0]!.directory}-bundle`)
  const members = Object.fromEntries(specs.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
  const endpoints = specs.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`)
  /** The latest process of each node. */
  const nodes: Array<Command.Running> = []
  /**
   * The ids of the child processes that were running when their node was killed. They must end by themselves.
   */
  const orphans = new Set<number>()

  const start = Effect.fnUntraced(function* (index: number, release: number) {
    const { directory, httpPort, id } = specs[index]!
    const addresses = { http: `127.0.0.1:${httpPort}`, clients: endpoints[index] }
    const options = { nodeId: id, members, directory, config, ...addresses }
    nodes[index] = yield* Command.start([JSON.stringify(options), `${release}`], "", { program })
  })
  const childrenOf = (index: number) => Children.listPids(nodes[index]!.pid)
  const kill = Effect.fnUntraced(function* (index: number) {
    for (const child of childrenOf(index)) orphans.add(child)
    nodes[index]!.kill("SIGKILL")
    yield* nodes[index]!.ended
  })
  const awaitReady = Effect.forEach(specs, ({ url }) => Command.until(Effect.isSuccess(Http.awaitReady(url))))
  /** The paths of SQLite's write-ahead logs (WALs) on all nodes. */
  const listWalFiles = () =>
    specs.flatMap(({ directory }) =>
      NodeFs.globSync("**/state.*.db-wal", { cwd: directory }).map((name) => NodePath.join(directory, name))
    )

  for (const index of nodeIndexes) yield* start(index, 0)
  yield* awaitReady
  const writer = yield* connect(endpoints)
  const readers = yield* Effect.forEach(endpoints, (endpoint) => connect([endpoint]))
  return { awaitReady, childrenOf, kill, listWalFiles, orphans, readers, start, writer }
})

type Cluster = Effect.Success<typeof startCluster>

/** What the writer, the readers and the faults have done so far. */
interface Progress {
  /** The newest release. Every node that restarts gets this one. */
  release: number
  /** The calls of `Move` that have begun. No more moves than these can have been applied. */
  begunMoves: number
  /** At least this many moves have been applied, as acknowledgements and reports have shown. */
  certainMoves: number
  /** The number of reports that each node has answered. */
  readonly answers: Array<number>
  failedReads: number
  largestWalBytes: number
}

/** Makes one move, writes a large blob, and measures the WALs. The calls may fail during a fault. */
const writeOnce = Effect.fnUntraced(function* ({ listWalFiles, writer }: Cluster, progress: Progress) {
  const certainBefore = progress.certainMoves
  progress.begunMoves += 1
  const isAcknowledged = yield* Effect.isSuccess(writer.Move())
  if (isAcknowledged) progress.certainMoves = Math.max(progress.certainMoves, certainBefore + 1)

  // Replacing one of ten rows keeps the database small, but adds 300 KB to the WAL.
  const text = `REPLACE INTO filler VALUES (${progress.begunMoves % 10}, zeroblob(300000))`
  yield* Effect.result(writer.Write({ text }))
  for (const file of listWalFiles()) {
    const bytes = NodeFs.statSync(file, { throwIfNoEntry: false })?.size ?? 0
    progress.largestWalBytes = Math.max(progress.largestWalBytes, bytes)
  }
  yield* Effect.sleep(20)
})

/** Asks one node for a report, and checks the answer. */
const readOnce = Effect.fnUntraced(function* ({ readers }: Cluster, progress: Progress, index: number) {
  const certainBefore = progress.certainMoves
  const result = yield* Effect.result(readers[index]!.Report())
  if (Result.isFailure(result)) {
    // The read may fail because of a fault, or exceed the query's time limit.
    const { failure } = result
    expect(failure.isRetryable || failure.reason._tag === "QueryTooExpensive", failure.message).toBe(true)
    progress.failedReads += 1
  } else {
    // If all statements have read the same state, each account has 100 on average, and both counts of moves
    // agree.
    const { counted } = result.success
    expect(result.success).toEqual({ money: 100 * accountCount, counted, recorded: counted })
    // The count only grows. So the read is linearizable if it includes every move that was certain before it
    // began, and no move that has not begun yet.
    expect(counted).toBeGreaterThanOrEqual(certainBefore)
    expect(counted).toBeLessThanOrEqual(progress.begunMoves)
    progress.certainMoves = Math.max(progress.certainMoves, counted)
    progress.answers[index]! += 1
  }
  yield* Effect.sleep(30)
})

/** Waits until a counter has grown by `increase`. */
const awaitIncrease = Effect.fnUntraced(function* (count: () => number, increase: number) {
  const goal = count() + increase
  yield* Command.until(Effect.sync(() => count() >= goal))
})

const inject = Effect.fnUntraced(function* (
  cluster: Cluster,
  progress: Progress,
  fault: Fault,
  index: number
) {
  switch (fault) {
    case "child":
      for (const pid of cluster.childrenOf(index)) process.kill(pid, "SIGKILL")
      return
    case "node":
      // Give the child process 300 ms to begin a statement that would take hours.
      yield* Effect.timeoutOption(
        Effect.result(cluster.readers[index]!.Read({ texts: [runawayStatement] })),
        300
      )
      yield* cluster.kill(index)
      break
    case "snapshot":
      yield* cluster.kill(index)
      yield* awaitIncrease(() => progress.certainMoves, 2 * config.snapshotEveryEntries)
      break
    case "migration":
      yield* cluster.kill(index)
      progress.release += 1
      break
  }
  yield* cluster.start(index, progress.release)
})

const injectAll = Effect.fnUntraced(function* (cluster: Cluster, progress: Progress) {
  for (let round = 0; round < rounds; round++) {
    for (const fault of yield* Random.shuffle(faults)) {
      // Every node must answer reports again before the next fault.
      for (const index of nodeIndexes) yield* awaitIncrease(() => progress.answers[index]!, 3)
      const victim = yield* Random.nextIntBetween(0, 2)
      yield* inject(cluster, progress, fault, victim)
      yield* cluster.awaitReady
    }
  }
})

Command.scenario(
  "under faults, each slow query reads one state and is linearizable, no child process is left, and the WAL stays bounded",
  () =>
    Effect.gen(function* () {
      const cluster = yield* startCluster
      const progress: Progress = {
        release: 0,
        begunMoves: 0,
        certainMoves: 0,
        answers: [0, 0, 0],
        failedReads: 0,
        largestWalBytes: 0
      }
      // The writer and the readers run until the last fault is over, or until one of their checks fails.
      yield* Effect.raceAllFirst([
        injectAll(cluster, progress),
        Effect.forever(writeOnce(cluster, progress)),
        ...nodeIndexes.map((index) => Effect.forever(readOnce(cluster, progress, index)))
      ]).pipe(Caller.asServer)

      // No child process outlives its node. That proves something only if there were several of them.
      const { orphans } = cluster
      yield* Effect.forEach(nodeIndexes, cluster.kill)
      yield* Command.until(Effect.sync(() => !Array.from(orphans).some(Children.isRunning)))
      yield* Effect.log(JSON.stringify({ ...progress, children: orphans.size }))
      expect(orphans.size).toBeGreaterThan(3)

      // A node begins with the file `state.0.db`, and installs a snapshot under a higher number.
      const hasLaterFile = cluster.listWalFiles().some((file) => !file.endsWith("state.0.db-wal"))
      expect(hasLaterFile, "a snapshot was installed").toBe(true)
      // SQLite cannot reset a WAL while a reader uses it, so the slow queries could have let it grow without
      // limit.
      expect(progress.largestWalBytes).toBeLessThan(100e6)
    }),
  rounds * 120_000
)
