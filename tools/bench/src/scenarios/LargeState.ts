/**
 * The scenario `large-state`, which checks that a large in-memory state does not block a node's event loop
 * for so long that the cluster notices. The state is a `HashMap` of 1,000,000 seats (`large/Seats.ts`).
 *
 * Three processes run with the default timeouts. Only snapshots and digests (the hashes with which the nodes
 * compare their states) are more frequent than by default. While background writers keep writing, the
 * scenario goes through five phases:
 *
 * 1. The cluster, which begins with n1 and n2, is filled.
 * 2. The empty node n3 joins, and needs a snapshot from the leader.
 * 3. Every node takes a snapshot and computes a digest.
 * 4. A follower is killed and restarted.
 * 5. A remote client reads the whole state.
 *
 * Each phase gives one row of the table, with the highest value that any node has reported for each figure.
 * The scenario fails if there is an election, if a call fails, or if the digests of the nodes differ.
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

/** How many seats one command writes while the cluster is being filled. */
const seatsPerCommand = 200

const backgroundWriters = 4

/**
 * The distance between the seats of two background writes. As a prime, it makes them visit every seat in
 * turn.
 */
const seatStride = 7919

const phaseTimeout = "5 minutes"

const run = Effect.fnUntraced(function* (bench: Bench) {
  const seatCount = bench.isQuick ? 50_000 : 1_000_000
  const members = yield* makeMembers(bench)
  const bootstrapMembers = members.slice(0, 2)
  const newcomer = members[2]!
  yield* Effect.forEach(bootstrapMembers, ({ start }) => start, { concurrency: "unbounded" })
  const seats = yield* connect(bootstrapMembers)
  // This query waits for the first election, which must not count as a problem.
  yield* seats.Size()
  // The client runs in this process. A "block" is a time in which an event loop cannot run anything else.
  const readClientBlocks = Blocks.watch()

  /**
   * The highest value of each figure so far in the current phase. `runPhase` reports it, and then resets it.
   */
  let highest: Record<string, number> = {}
  const record = (figures: Figures) => {
    for (const [name, value] of Object.entries(figures)) highest[name] = Math.max(highest[name] ?? 0, value)
  }
  // A node reports its longest block since the previous probe, so the answer to every probe must be recorded.
  const probe: Probe = (member) => Effect.tap(member.probe, (figures) => Effect.sync(() => record(figures)))
  const probeAll = Effect.forEach(members, probe)

  /**
   * Elections and differing digests. They fail the scenario only at its end, so that all phases are measured.
   */
  const problems: Array<string> = []
  /** The highest term before the current phase. A higher one means that there was an election. */
  let termBeforePhase = Math.max(...(yield* probeAll).map((figures) => figures["term"] ?? 0))

  /** Reserves `count` consecutive seats with one command, and records the write. */
  const write = Effect.fnUntraced(function* (firstSeat: number, count: number) {
    const users = Array.from({ length: count }, (_, offset) => `user-${firstSeat + offset}@example.org`)
    const beganMillis = performance.now()
    yield* seats.Reserve({ from: firstSeat, users })
    record({ slowestWriteMillis: performance.now() - beganMillis, writes: (highest["writes"] ?? 0) + 1 })
  })

  // The background writers write only seats that the first phase fills too, so the final size is `seatCount`.
  let latestSeat = 0
  const writeNextSeat = Effect.suspend(() => {
    latestSeat = (latestSeat + seatStride) % seatCount
    return write(latestSeat, 1)
  })
  const writeForever = Effect.forever(Effect.andThen(writeNextSeat, Effect.sleep("10 millis")))
  /** This fiber ends only if a write fails. */
  const writers = yield* Effect.forkScoped(
    Effect.raceAllFirst(Array.from({ length: backgroundWriters }, () => writeForever))
  )

  /** Runs `work`, reports the row of the phase, and notes its problems. Fails at once if a write fails. */
  const runPhase = Effect.fnUntraced(function* <E>(name: string, work: Effect.Effect<unknown, E>) {
    const beganMillis = performance.now()
    yield* Effect.raceFirst(work, Fiber.join(writers)).pipe(
      Effect.timeoutOrElse({
        duration: phaseTimeout,
        orElse: () => fail(`${name} took more than ${phaseTimeout}`)
      })
    )
    yield* probeAll
    record({
      seconds: (performance.now() - beganMillis) / 1000,
      clientBlockCpuMillis: readClientBlocks().blockCpuMillis
    })
    yield* bench.report({ subject: "effect-raft", case: { what: name }, round: 1, figures: highest })

    const term = highest["term"] ?? 0
    if (term > termBeforePhase) problems.push(`There was an election during: ${name}`)
    if (highest["differences"] !== 0) problems.push(`The digests have differed after: ${name}`)
    termBeforePhase = Math.max(termBeforePhase, term)
    highest = {}
  })

  // Phase 1.
  const firstSeats = Array.from(
    { length: seatCount / seatsPerCommand },
    (_, index) => index * seatsPerCommand
  )
  yield* runPhase(
    "fill",
    Effect.forEach(firstSeats, (firstSeat) => write(firstSeat, seatsPerCommand), {
      concurrency: 2,
      discard: true
    })
  )
  const isN1Leader = (yield* probe(bootstrapMembers[0]!))["isLeader"] === 1
  const leader = bootstrapMembers[isN1Leader ? 0 : 1]!
  const follower = bootstrapMembers[isN1Leader ? 1 : 0]!

  // Phase 2. On SIGUSR2, a node adds n3 to the cluster (see `probe/ProbedNode.ts`).
  const addNewcomer = Effect.sync(() => process.kill(leader.pid(), "SIGUSR2"))
  yield* runPhase(
    "an empty node joins",
    Effect.all([newcomer.start, addNewcomer, awaitCatchUp(newcomer, seatCount)])
  )
  const installedSnapshots = (yield* probe(newcomer))["installed"]
  if (installedSnapshots === 0) return yield* fail("The empty node got no snapshot")

  // Phase 3.
  yield* runPhase(
    "snapshots and digests",
    Effect.forEach(members, (member) => awaitSnapshotAndDigest(member, probe), { concurrency: "unbounded" })
  )

  // Phase 4.
  yield* runPhase(
    "a follower restarts",
    Effect.all([follower.kill("SIGKILL"), follower.start, awaitCatchUp(follower, seatCount)])
  )

  // Phase 5.
  const readWholeState = Effect.flatMap(seats.state(), (state) => {
    const size = HashMap.size(state)
    return size === seatCount ? Effect.void : fail(`The client got ${size} entries, expected ${seatCount}`)
  })
  yield* runPhase("remote state()", readWholeState)

  const warnings = members.flatMap(readBlockWarnings)
  if (problems.length > 0) return yield* fail([...problems, ...warnings].join("\n"))
  return [`${seatCount} entries: no election and no failed call.`, ...warnings].join("\n")
})

const fail = (message: string) => Effect.fail(new BenchFailed({ message }))

/**
 * Prepares the three processes, without starting them. n1 and n2 create the cluster, and n3 waits to be
 * added.
 */
const makeMembers = Effect.fnUntraced(function* ({ directory, isQuick }: Bench) {
  const addresses = (yield* Cluster.reservePorts(6)).map((port) => `127.0.0.1:${port}`)
  const peerAddresses = addresses.slice(0, 3)
  const clientAddresses = addresses.slice(3)
  const bootstrapAddresses = { n1: peerAddresses[0]!, n2: peerAddresses[1]! }
  const newcomerAddress = peerAddresses[2]!
  const config = {
    snapshotEveryEntries: isQuick ? 500 : 4000,
    consistencyCheckInterval: isQuick ? "3 seconds" : "20 seconds"
  }
  return yield* Effect.forEach(["n1", "n2", "n3"], (nodeId, index) => {
    const clientAddress = clientAddresses[index]!
    const membership =
      nodeId in bootstrapAddresses
        ? { members: bootstrapAddresses }
        : { join: true, address: newcomerAddress }
    const options = {
      nodeId,
      ...membership,
      clients: clientAddress,
      config,
      directory: NodePath.join(directory, nodeId)
    }
    return Member.make({
      id: nodeId,
      command: process.execPath,
      args: [program, JSON.stringify(options), newcomerAddress],
      logFile: NodePath.join(directory, `${nodeId}.log`),
      clientAddress,
      hasProbe: true
    })
  })
})

/** Makes a client of `Seats` with these members as its endpoints. It is closed with the scope. */
const connect = (members: ReadonlyArray<Member.Member>) =>
  Effect.map(
    Layer.build(
      NodeRaft.layerClient(Seats, { endpoints: members.map(({ clientAddress }) => clientAddress) })
    ),
    Context.get(Seats)
  )

/**
 * Asks a node's process for its figures, which `probe/ProbedNode.ts` lists. There are none if the process is
 * not running, or does not answer in time.
 */
type Probe = (member: Member.Member) => Effect.Effect<Figures>

/** Waits until `member` has taken a snapshot and computed a digest that both began after this call. */
const awaitSnapshotAndDigest = Effect.fnUntraced(function* (member: Member.Member, probe: Probe) {
  const probeUntil = (until: (figures: Figures) => boolean) =>
    Effect.repeat(probe(member), { until, schedule: Schedule.spaced("250 millis") })
  const hasAnswered = (figures: Figures) => "term" in figures
  const before = yield* probeUntil(hasAnswered)
  // Wait for two more of each, because the first one may have begun already.
  yield* probeUntil((now) =>
    ["snapshots", "digests"].every((count) => (now[count] ?? 0) >= before[count]! + 2)
  )
})

/**
 * Waits until `member` has all seats. The client has no other endpoint, so this node must serve the stream of
 * sizes itself, which it does only when it is up to date.
 */
const awaitCatchUp = (member: Member.Member, seatCount: number) =>
  connect([member]).pipe(
    Effect.flatMap(({ Size }) => Stream.runHead(Stream.filter(Size.changes(), (size) => size === seatCount))),
    Effect.scoped,
    Effect.retry(Schedule.spaced("250 millis"))
  )

/** Finds the library's warnings "… blocked the event loop for N ms" in a node's log, without their advice. */
const readBlockWarnings = ({ logFile }: Member.Member): ReadonlyArray<string> =>
  NodeFs.readFileSync(logFile, "utf8").match(/(?<=Seats: ).* blocked.*? ms(?=\. )/g) ?? []
