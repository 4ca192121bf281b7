/**
 * The scenario `pnpm bench start-check`: how much the start check adds to the restart of a follower with a
 * large state, in an idle cluster of three. It is measured with a state in memory, and with one in SQLite.
 *
 * In the _start check_, a node compares digests (hashes) of its state twice, and each part is measured in its
 * own way:
 *
 * - Its "own log": after the replay, it compares with the digest that it recorded before it stopped. This
 *   happens before the node has caught up, so it cannot be timed by itself. Instead, a second restart skips
 *   it with the option `acceptHistory`, and the difference in CPU time is its cost.
 * - Its "peers": it then compares with the other nodes. This is the time from having caught up to being
 *   ready.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Cluster from "../cluster/Cluster.ts"
import * as Member from "../cluster/Member.ts"
import { Seats } from "../large/Seats.ts"
import { type Bench, BenchFailed, type Scenario } from "../Scenario.ts"
import { Ledger } from "../sqlite/Ledger.ts"

export const startCheck: Scenario = {
  name: "start-check",
  summary: "what the check at start adds to a restart with a million entries, and with 1 GB in SQLite",
  layout: {
    columns: [
      { figure: "stopSeconds", title: "stop s", decimals: 2 },
      { figure: "readySeconds", title: "start until ready s", decimals: 2 },
      { figure: "peersSeconds", title: "of it peers s", decimals: 2 },
      { figure: "readyCpuSeconds", title: "CPU s", decimals: 2 },
      { figure: "ownCpuSeconds", title: "of it own log", decimals: 2 },
      { figure: "peersCpuSeconds", title: "of it peers", decimals: 2 }
    ]
  },
  run: (bench) =>
    Effect.forEach(
      stateKinds.filter(({ what }) => what.includes(bench.only)),
      (kind) => Effect.scoped(measure(bench, kind)),
      { discard: true }
    ).pipe(Effect.mapError(({ message }) => new BenchFailed({ message })))
}

const rowsPerCommand = 200

/**
 * Makes `rows` texts of `rowBytes` each, and passes them to `write` in batches of one command, two batches at
 * a time. `firstRow` is the number of a batch's first row.
 */
const fillWith = <E>(
  rows: number,
  rowBytes: number,
  write: (firstRow: number, texts: Array<string>) => Effect.Effect<void, E>
) => {
  const firstRows = Array.from({ length: rows / rowsPerCommand }, (_, command) => command * rowsPerCommand)
  const makeTexts = (firstRow: number) =>
    Array.from({ length: rowsPerCommand }, (_, offset) => String(firstRow + offset).padEnd(rowBytes, "x"))
  return Effect.forEach(firstRows, (firstRow) => write(firstRow, makeTexts(firstRow)), {
    concurrency: 2,
    discard: true
  })
}

/** The size of the user's name in each entry of the `HashMap`. */
const userBytes = 24
/** With its other columns, a row in SQLite has about 1 kB. */
const noteBytes = 980

/** The states that are measured. `program` runs one node, and `fill` writes the state through a client. */
const stateKinds = [
  {
    what: "entries in a HashMap",
    program: "../large/SeatsProcess.ts",
    fill: (rows: number, client: NodeRaft.ClientOptions) =>
      Seats.use((seats) => fillWith(rows, userBytes, (from, users) => seats.Reserve({ from, users }))).pipe(
        Effect.provide(NodeRaft.layerClient(Seats, client))
      )
  },
  {
    what: "rows of 1 kB in SQLite",
    program: "../sqlite/LedgerProcess.ts",
    fill: (rows: number, client: NodeRaft.ClientOptions) =>
      Ledger.use((ledger) =>
        fillWith(rows, noteBytes, (firstRow, notes) => ledger.Record({ name: "", account: firstRow, notes }))
      ).pipe(Effect.provide(NodeRaft.layerClient(Ledger, client)))
  }
]

/**
 * Asks a node's process for its figures until it is ready. They then include the age and the CPU time of the
 * process at two moments: when it had caught up, and when it was ready (see `../probe/ProbedNode.ts`).
 */
const awaitReady = (member: Member.Member) =>
  member.probe.pipe(
    Effect.repeat({ until: (figures) => "readySeconds" in figures, schedule: Schedule.spaced("100 millis") }),
    Effect.timeoutOrElse({
      duration: "5 minutes",
      orElse: () => {
        const log = NodeFs.readFileSync(member.logFile, "utf8").slice(-3000)
        return Effect.fail(new BenchFailed({ message: `${member.id} did not become ready:\n${log}` }))
      }
    })
  )

/**
 * Fills a new cluster with one kind of state, restarts a follower twice, and reports one row of the table.
 */
const measure = Effect.fnUntraced(function* (
  bench: Bench,
  { fill, program, what }: (typeof stateKinds)[number]
) {
  const rows = bench.isQuick ? 20_000 : 1_000_000
  const root = NodeFs.mkdtempSync(NodePath.join(bench.directory, "cluster-"))
  const addresses = (yield* Cluster.reservePorts(6)).map((port) => `127.0.0.1:${port}`)
  const members = { n1: addresses[0], n2: addresses[1], n3: addresses[2] }
  const clientAddresses = addresses.slice(3)
  const makeMember = (index: number, { acceptHistory } = { acceptHistory: false }) => {
    const nodeId = `n${index + 1}`
    const clients = clientAddresses[index]!
    const directory = NodePath.join(root, nodeId)
    const options = { nodeId, members, clients, directory, acceptHistory, preferredLeader: "n1" }
    return Member.make({
      id: nodeId,
      command: process.execPath,
      args: [NodePath.join(import.meta.dirname, program), JSON.stringify(options)],
      env: { NODE_COMPILE_CACHE: NodePath.join(bench.directory, "compile-cache") },
      logFile: `${directory}.log`,
      clientAddress: clients,
      hasProbe: true
    })
  }
  const nodes = yield* Effect.forEach([0, 1, 2], (index) => makeMember(index))
  yield* Effect.forEach(nodes, ({ start }) => start, { concurrency: "unbounded" })
  yield* fill(rows, { endpoints: clientAddresses, timeout: "1 minute" })

  // n3 is a follower, because n1 is the preferred leader. Both of these launch n3, on the same directory.
  const follower = nodes[2]!
  const followerWithoutOwnCheck = yield* makeMember(2, { acceptHistory: true })

  // Stop it cleanly. That records the digest with which the next start compares, unless it takes too long.
  const [stopDuration] = yield* Effect.timed(follower.kill("SIGTERM"))
  if (NodeFs.readFileSync(follower.logFile, "utf8").includes("The next start cannot check")) {
    yield* Effect.logWarning(
      `${what}: the stop has recorded no digest, so the start checks less of its own log`
    )
  }

  // Restart it as usual, and then once more without the check of its own log.
  const usual = yield* Effect.andThen(follower.start, awaitReady(follower))
  yield* follower.kill("SIGTERM")
  const withoutOwnCheck = yield* Effect.andThen(
    followerWithoutOwnCheck.start,
    awaitReady(followerWithoutOwnCheck)
  )

  const figures = {
    stopSeconds: Duration.toSeconds(stopDuration),
    readySeconds: usual["readySeconds"]!,
    peersSeconds: usual["readySeconds"]! - usual["caughtUpSeconds"]!,
    readyCpuSeconds: usual["readyCpuSeconds"]!,
    ownCpuSeconds: usual["caughtUpCpuSeconds"]! - withoutOwnCheck["caughtUpCpuSeconds"]!,
    peersCpuSeconds: usual["readyCpuSeconds"]! - usual["caughtUpCpuSeconds"]!
  }
  yield* bench.report({ subject: "effect-raft", case: { what: `${rows} ${what}` }, round: 1, figures })
})
