/**
 * What the check at start adds to the restart of a follower with a large state, in an idle cluster of three.
 *
 * The check of the node's own log ends before the node has caught up, so a second restart omits it, with
 * `acceptHistory`. The comparison with the peers is the time between having caught up and being ready.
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
      states.filter(({ what }) => what.includes(bench.only)),
      (state) => Effect.scoped(measure(bench, state)),
      { discard: true }
    ).pipe(Effect.mapError(({ message }) => new BenchFailed({ message })))
}

const rowsPerCommand = 200

/** Calls `write` with the texts of each command. */
const fillWith = <E>(
  rows: number,
  rowBytes: number,
  write: (from: number, texts: Array<string>) => Effect.Effect<void, E>
) =>
  Effect.forEach(
    Array.from({ length: rows / rowsPerCommand }, (_, at) => at * rowsPerCommand),
    (from) =>
      write(
        from,
        Array.from({ length: rowsPerCommand }, (_, row) => String(from + row).padEnd(rowBytes, "x"))
      ),
    { concurrency: 2, discard: true }
  )

const states = [
  {
    what: "entries in a HashMap",
    program: "../large/SeatsProcess.ts",
    fill: (rows: number, client: NodeRaft.ClientOptions) =>
      Seats.use((seats) => fillWith(rows, 24, (from, users) => seats.Reserve({ from, users }))).pipe(
        Effect.provide(NodeRaft.layerClient(Seats, client))
      )
  },
  {
    what: "rows of 1 kB in SQLite",
    program: "../sqlite/LedgerProcess.ts",
    fill: (rows: number, client: NodeRaft.ClientOptions) =>
      Ledger.use((ledger) =>
        fillWith(rows, 980, (account, notes) => ledger.Record({ name: "", account, notes }))
      ).pipe(Effect.provide(NodeRaft.layerClient(Ledger, client)))
  }
]

/** Returns the figures of the probe, with the times of the start. */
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

const measure = Effect.fnUntraced(function* (bench: Bench, { fill, program, what }: (typeof states)[number]) {
  const rows = bench.isQuick ? 20_000 : 1_000_000
  const root = NodeFs.mkdtempSync(NodePath.join(bench.directory, "cluster-"))
  const addresses = (yield* Cluster.reservePorts(6)).map((port) => `127.0.0.1:${port}`)
  const members = { n1: addresses[0], n2: addresses[1], n3: addresses[2] }
  const makeMember = (at: number, acceptHistory = false) => {
    const [nodeId, clients] = [`n${at + 1}`, addresses[3 + at]!]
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
  const nodes = yield* Effect.forEach([0, 1, 2], (at) => makeMember(at))
  yield* Effect.forEach(nodes, ({ start }) => start, { concurrency: "unbounded" })
  yield* fill(rows, { endpoints: addresses.slice(3), timeout: "1 minute" })

  const [checking, accepting] = [nodes[2]!, yield* makeMember(2, true)]
  const [stop] = yield* Effect.timed(checking.kill("SIGTERM"))
  if (NodeFs.readFileSync(checking.logFile, "utf8").includes("The next start cannot check"))
    yield* Effect.logWarning(
      `${what}: the stop has recorded no digest, so the start checks less of its own log`
    )
  const checked = yield* Effect.andThen(checking.start, awaitReady(checking))
  yield* checking.kill("SIGTERM")
  const accepted = yield* Effect.andThen(accepting.start, awaitReady(accepting))
  const figures = {
    stopSeconds: Duration.toSeconds(stop),
    readySeconds: checked["readySeconds"]!,
    peersSeconds: checked["readySeconds"]! - checked["caughtUpSeconds"]!,
    readyCpuSeconds: checked["readyCpuSeconds"]!,
    ownCpuSeconds: checked["caughtUpCpuSeconds"]! - accepted["caughtUpCpuSeconds"]!,
    peersCpuSeconds: checked["readyCpuSeconds"]! - checked["caughtUpCpuSeconds"]!
  }
  yield* bench.report({ subject: "effect-raft", case: { what: `${rows} ${what}` }, round: 1, figures })
})
