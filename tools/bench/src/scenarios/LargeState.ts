/**
 * Three processes with default timeouts and 1,000,000 entries in a `HashMap`, under writes. It fails if there
 * is an election, a call fails, or the digests differ. Only snapshots and digests are more frequent than by
 * default.
 *
 * The third node joins when the others are full. Each row has the worst figures of the nodes in that phase.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HashMap from "effect/HashMap"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Cluster from "../cluster/Cluster.ts"
import * as Member from "../cluster/Member.ts"
import { Seats } from "../large/Seats.ts"
import * as Blocks from "../probe/Blocks.ts"
import { type Bench, BenchFailed, type Figures, type Scenario } from "../Scenario.ts"

export const largeState: Scenario = {
  name: "large-state",
  summary:
    "a million entries in a HashMap, through snapshots, digests, a join, a restart and a remote state()",
  defaults: { rounds: 1, seconds: 4 },
  layout: {
    columns: [
      { figure: "seconds", title: "s", decimals: 1 },
      { figure: "writes", title: "writes", decimals: 0 },
      { figure: "slowestWriteMillis", title: "slowest write ms", decimals: 0 },
      { figure: "blockCpuMillis", title: "longest block, CPU ms", decimals: 0 },
      { figure: "blockMillis", title: "wall ms", decimals: 0 },
      { figure: "residentMegabytes", title: "RSS MB", decimals: 0 },
      { figure: "clientBlockCpuMillis", title: "client's block, CPU ms", decimals: 0 }
    ]
  },
  run: (bench) => Effect.mapError(run(bench), ({ message }) => new BenchFailed({ message }))
}

const program = NodePath.join(import.meta.dirname, "../large/SeatsProcess.ts")
const seatsPerCommand = 200
const timeout = "5 minutes"

const makeMembers = Effect.fnUntraced(function* ({ directory, isQuick }: Bench) {
  const addresses = (yield* Cluster.reservePorts(6)).map((port) => `127.0.0.1:${port}`)
  const members = { n1: addresses[0]!, n2: addresses[1]! }
  const config = {
    snapshotEveryEntries: isQuick ? 500 : 4000,
    consistencyCheckInterval: isQuick ? "3 seconds" : "20 seconds"
  }
  return yield* Effect.forEach(["n1", "n2", "n3"], (nodeId, at) => {
    const clients = addresses[3 + at]!
    const place = nodeId in members ? { members } : { join: true, address: addresses[2] }
    const options = { nodeId, ...place, clients, config, directory: NodePath.join(directory, nodeId) }
    return Member.make({
      id: nodeId,
      command: process.execPath,
      args: [program, JSON.stringify(options), addresses[2]!],
      logFile: NodePath.join(directory, `${nodeId}.log`),
      clientAddress: clients,
      hasProbe: true
    })
  })
})

const connect = (members: ReadonlyArray<Member.Member>) =>
  Effect.map(
    Layer.build(
      NodeRaft.layerClient(Seats, { endpoints: members.map(({ clientAddress }) => clientAddress) })
    ),
    Context.get(Seats)
  )

const fail = (message: string) => Effect.fail(new BenchFailed({ message }))

const repeatUntil = <A, E>(effect: Effect.Effect<A, E>, until: (result: A) => boolean) =>
  Effect.repeat(effect, { until, schedule: Schedule.spaced("250 millis") })

const run = Effect.fnUntraced(function* (bench: Bench) {
  const size = bench.isQuick ? 50_000 : 1_000_000
  const members = yield* makeMembers(bench)
  const [bootstrapMembers, newcomer] = [members.slice(0, 2), members[2]!]
  yield* Effect.forEach(bootstrapMembers, ({ start }) => start, { concurrency: "unbounded" })
  const seats = yield* connect(bootstrapMembers)
  yield* seats.Size()
  const clientBlocks = Blocks.watch()

  /** The highest figures in this phase. */
  let worst: Record<string, number> = {}
  const note = (figures: Figures) => {
    for (const [name, value] of Object.entries(figures)) worst[name] = Math.max(worst[name] ?? 0, value)
  }
  const probe = (member: Member.Member) =>
    Effect.tap(member.probe, (figures) => Effect.sync(() => note(figures)))
  const probeAll = Effect.forEach(members, probe)
  /** Reported at the end, so that all phases are measured. */
  const problems: Array<string> = []
  let term = Math.max(...(yield* probeAll).map((figures) => figures["term"] ?? 0))

  const write = Effect.fnUntraced(function* (from: number, count: number) {
    const users = Array.from({ length: count }, (_, n) => `user-${from + n}@example.org`)
    const beganMillis = performance.now()
    yield* seats.Reserve({ from, users })
    note({ slowestWriteMillis: performance.now() - beganMillis, writes: (worst["writes"] ?? 0) + 1 })
  })

  let next = 0
  const writeForever = Effect.forever(
    Effect.andThen(
      Effect.suspend(() => write((next += 7919) % size, 1)),
      Effect.sleep("10 millis")
    )
  )
  const writers = yield* Effect.forkScoped(Effect.raceAllFirst(Array.from({ length: 4 }, () => writeForever)))

  const phase = Effect.fnUntraced(function* <E>(what: string, effect: Effect.Effect<unknown, E>) {
    const beganMillis = performance.now()
    yield* Effect.raceFirst(effect, Fiber.join(writers)).pipe(
      Effect.timeoutOrElse({ duration: timeout, orElse: () => fail(`${what} took more than ${timeout}`) })
    )
    yield* probeAll
    note({
      seconds: (performance.now() - beganMillis) / 1000,
      clientBlockCpuMillis: clientBlocks().blockCpuMillis
    })
    yield* bench.report({ subject: "effect-raft", case: { what }, round: 1, figures: worst })
    if (worst["term"]! > term) problems.push(`There was an election during: ${what}`)
    term = Math.max(term, worst["term"] ?? 0)
    if (worst["differences"] !== 0) problems.push(`The digests have differed after: ${what}`)
    worst = {}
  })

  /** Waits until a node has taken a snapshot and computed a digest, both begun after this call. */
  const snapshotAndDigest = Effect.fnUntraced(function* (member: Member.Member) {
    const before = yield* repeatUntil(probe(member), (figures) => "term" in figures)
    yield* repeatUntil(probe(member), (now) =>
      ["snapshots", "digests"].every((name) => (now[name] ?? 0) >= before[name]! + 2)
    )
  })

  /** Only this node serves the stream, and only when it is up to date. */
  const caughtUp = (member: Member.Member) =>
    connect([member]).pipe(
      Effect.flatMap(({ Size }) => Stream.runHead(Stream.filter(Size.changes(), (found) => found === size))),
      Effect.scoped,
      Effect.retry(Schedule.spaced("250 millis"))
    )

  const expectSize = (found: number) =>
    found === size ? Effect.void : fail(`The client got ${found} entries, expected ${size}`)

  const starts = Array.from({ length: size / seatsPerCommand }, (_, n) => n * seatsPerCommand)
  yield* phase(
    "fill",
    Effect.forEach(starts, (from) => write(from, seatsPerCommand), { concurrency: 2, discard: true })
  )
  const isFirstLeader = (yield* probe(bootstrapMembers[0]!))["isLeader"] === 1
  const [leader, follower] = isFirstLeader ? bootstrapMembers : bootstrapMembers.toReversed()
  const addLearner = Effect.sync(() => process.kill(leader!.pid(), "SIGUSR2"))
  yield* phase("an empty node joins", Effect.all([newcomer.start, addLearner, caughtUp(newcomer)]))
  if ((yield* probe(newcomer))["installed"] === 0) return yield* fail("The empty node got no snapshot")
  yield* phase(
    "snapshots and digests",
    Effect.forEach(members, snapshotAndDigest, { concurrency: "unbounded" })
  )
  yield* phase(
    "a follower restarts",
    Effect.all([follower!.kill("SIGKILL"), follower!.start, caughtUp(follower!)])
  )
  yield* phase(
    "remote state()",
    Effect.flatMap(seats.state(), (state) => expectSize(HashMap.size(state)))
  )
  const warnings = members.flatMap(
    ({ logFile }) => NodeFs.readFileSync(logFile, "utf8").match(/(?<=Seats: ).* blocked.*? ms(?=\. )/g) ?? []
  )
  if (problems.length > 0) return yield* fail([...problems, ...warnings].join("\n"))
  return [`${size} entries: no election and no failed call.`, ...warnings].join("\n")
})
