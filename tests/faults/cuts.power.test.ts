/**
 * Tests that acknowledged writes survive a power cut. Other tests check that an fsync is requested; these
 * check that the data has reached the disk.
 *
 * Three real nodes each get a file system of their own (see `power/Disks.ts`). A test kills them during
 * writes, and _cuts the power_: it drops everything that has not reached the disks. An acknowledged write was
 * durable on a majority, so any two of the nodes must then have it.
 */
import * as NodeFs from "node:fs"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { describe, expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Serving from "../support/Serving.ts"
import * as Shell from "../support/Shell.ts"
import * as Disks from "./power/Disks.ts"
import { Notes } from "./power/Notes.ts"

/** Why this host cannot run these tests, or `undefined` if it can. */
const blocker = await Effect.runPromise(Disks.findBlocker)
if (blocker !== undefined) {
  if (process.env["GITHUB_ACTIONS"]) throw new Error(`The power cuts must run on GitHub, but ${blocker}`)
  process.stderr.write(`The power cuts are skipped, because ${blocker}\n`)
}

/** There are two cuts, so that the second hits files that the nodes have recovered after the first. */
const cutCount = 2
/** How many writes are in flight at a time. */
const writerCount = 4

/** What a test writes, and how its nodes are configured. */
interface Workload {
  /** The key-value store, or the SQL machine `Notes`. */
  readonly machine: "store" | "sql"
  readonly valueBytes: number
  /** The least number of acknowledged writes before each cut. */
  readonly writes: number
  readonly config?: NodeRaft.Options["config"]
  /** The directory to which the cluster archives. Default: it has no archive. */
  readonly archive?: string | undefined
}

/** The same two operations for both state machines. */
interface Client {
  readonly write: (key: string, value: string) => Effect.Effect<unknown, Error>
  /** Returns all values of the key: none if it was lost, and in `Notes` two if it was written twice. */
  readonly read: (key: string) => Effect.Effect<ReadonlyArray<string>, Error>
}

/** Makes a remote client for these nodes. */
const connect = Effect.fnUntraced(function* (
  { machine }: Workload,
  specs: ReadonlyArray<Serving.NodeSpec>
): Effect.gen.Return<Client, Error, Scope.Scope> {
  const options = {
    endpoints: specs.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`),
    ...LongTimeouts.client
  }
  if (machine === "sql") {
    const notes = Context.get(yield* Layer.build(NodeRaft.layerClient(Notes, options)), Notes)
    return { write: (key, value) => notes.Add({ key, value }), read: (key) => notes.Find({ key }) }
  }
  const kv = Context.get(
    yield* Layer.build(Layer.provide(Kv.layer, NodeRaft.layerClient(KvMachine, options))),
    Kv
  )
  return {
    write: (key, value) => kv.put(key, Buffer.from(value)),
    read: (key) =>
      Effect.map(kv.get(key), (entry) =>
        Option.toArray(entry).map(({ value }) => Buffer.from(value).toString())
      )
  }
})

/** Runs `effect`, but dies as soon as one of the nodes exits, as a node does if its files are damaged. */
const whileRunning = <A, E, R>(nodes: ReadonlyArray<Command.Running>, effect: Effect.Effect<A, E, R>) =>
  Effect.raceAll(nodes.map(({ ended }) => ended)).pipe(
    Effect.flatMap((code) => Effect.die(`A node exited with ${code}`)),
    Effect.raceFirst(effect)
  )

/** Plans three nodes, each on a disk of its own. It starts none of them yet. */
const makeCluster = Effect.fnUntraced(function* (workload: Workload) {
  const disks = yield* Effect.replicateEffect(Disks.make, 3)
  const specs = (yield* Serving.nodeSpecs(3)).map((spec, index) => ({
    ...spec,
    directory: `${disks[index]}/data`
  }))
  const members = Object.fromEntries(specs.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
  /** The key, repeated up to the size of a value, so that each key has a different value. */
  const valueOf = (key: string) => "".padEnd(workload.valueBytes, `${key};`)
  /** The keys of all acknowledged writes, including those before earlier cuts. */
  const acknowledged: Array<string> = []
  let sentCount = 0

  /** Starts these nodes, waits until they are ready, and connects a client. The archive "" means none. */
  const start = Effect.fnUntraced(function* (toStart: ReadonlyArray<Serving.NodeSpec>, archive = "") {
    const nodes = yield* Effect.forEach(toStart, ({ clientsPort, directory, httpPort, id }) => {
      const addresses = { http: `127.0.0.1:${httpPort}`, clients: `127.0.0.1:${clientsPort}` }
      const options = { nodeId: id, directory, members, config: workload.config, ...addresses }
      return Command.start([workload.machine, JSON.stringify(options), archive], "", {
        program: `${import.meta.dirname}/power/node.ts`
      })
    })
    for (const { url } of toStart)
      yield* whileRunning(nodes, Effect.andThen(Http.awaitListening(`${url}/livez`), Http.awaitReady(url)))
    return { nodes, client: yield* connect(workload, toStart) }
  })

  /**
   * Starts all nodes, and writes to them without a pause. Kills them in the middle of that, as soon as
   * `workload.writes` more writes are acknowledged and `condition` holds.
   */
  const writeAndKill = Effect.fnUntraced(function* (condition: Effect.Effect<boolean, Error>) {
    const { client, nodes } = yield* start(specs, workload.archive)
    const write = Effect.suspend(() => {
      const key = `key-${sentCount}`
      sentCount += 1
      return Effect.map(client.write(key, valueOf(key)), () => acknowledged.push(key))
    })
    const goal = acknowledged.length + workload.writes
    const load = yield* Effect.forkScoped(
      Effect.replicateEffect(Effect.forever(write), writerCount, { concurrency: writerCount })
    )
    const hasWritten = Command.until(Effect.sync(() => acknowledged.length >= goal))
    yield* whileRunning(
      nodes,
      Effect.raceFirst(Fiber.join(load), Effect.andThen(hasWritten, Command.until(condition)))
    )
    yield* Shell.kill(nodes)
  }, Effect.scoped)

  /**
   * Starts the two nodes other than `absent`, and asserts that they return every acknowledged write. They run
   * on copies of their directories. Otherwise one could give the other its missing entries, and so hide a
   * loss from the check of the next pair.
   */
  const expectAllWithout = Effect.fnUntraced(function* (absent: Serving.NodeSpec) {
    const copies = yield* Command.temporaryDirectory
    const pair = specs.filter((spec) => spec !== absent)
    for (const { directory, id } of pair) NodeFs.cpSync(directory, `${copies}/${id}`, { recursive: true })
    const { client, nodes } = yield* start(
      pair.map((spec) => ({ ...spec, directory: `${copies}/${spec.id}` }))
    )
    const isWrong = (key: string) => Effect.map(client.read(key), (values) => values.join() !== valueOf(key))
    const wrong = yield* whileRunning(nodes, Effect.filter(acknowledged, isWrong, { concurrency: 8 }))
    expect(wrong, `acknowledged writes that are lost or changed without ${absent.id}`).toEqual([])
  }, Effect.scoped)

  return {
    disks,
    specs,
    writeAndKill,
    expectAllInEachPair: Effect.forEach(specs, (spec) => expectAllWithout(spec))
  }
})

/**
 * The body of most tests: it writes, cuts the power and checks each pair of nodes, `cutCount` times. Each cut
 * waits until `isReadyForCut` holds for all nodes.
 */
const expectToSurviveCuts = Effect.fnUntraced(function* (
  workload: Workload,
  isReadyForCut: (spec: Serving.NodeSpec) => Effect.Effect<boolean, Error> = () => Effect.succeed(true)
) {
  const { disks, expectAllInEachPair, specs, writeAndKill } = yield* makeCluster(workload)
  const areAllReady = Effect.map(Effect.forEach(specs, isReadyForCut), (answers) => answers.every(Boolean))
  for (let cut = 0; cut < cutCount; cut++) {
    yield* writeAndKill(areAllReady)
    yield* Disks.cutPower(disks)
    yield* expectAllInEachPair
  }
})

/** Whether the node has taken a snapshot since it started. */
const hasTakenSnapshot = ({ url }: Serving.NodeSpec) =>
  Effect.map(Http.request("GET", `${url}/metrics`), ({ text }) =>
    /^raft_snapshot_duration_seconds_count\S* [1-9]/m.test(text)
  )

/**
 * The _published_ files of an archive: those that have their final names. Unfinished ones are in the
 * directory `.incomplete`, which the pattern doesn't match.
 */
const listPublished = (archive: string) => NodeFs.globSync(`${archive}/**/*.{backup,marker,segment}`)

describe.skipIf(blocker !== undefined)("a power cut", () => {
  // This tests the simulated cut itself. If it lost nothing, the other tests would pass without any fsync.
  Command.scenario("keeps what was fsynced, and loses what was not", () =>
    Effect.gen(function* () {
      const disk = yield* Disks.make
      const files = [`${disk}/overwritten`, `${disk}/appended`] as const
      for (const file of files) NodeFs.writeFileSync(file, "old", { flush: true })
      NodeFs.writeFileSync(files[0], "new", { flag: "r+" })
      NodeFs.appendFileSync(files[1], "new")
      yield* Disks.cutPower([disk])
      expect(files.map((file) => NodeFs.readFileSync(file, "utf8"))).toEqual(["old", "old"])
    })
  )

  Command.scenario("loses no small value of the key-value store, in its snapshots or in its log", () =>
    expectToSurviveCuts(
      { machine: "store", valueBytes: 100, writes: 500, config: { snapshotEveryEntries: 200 } },
      hasTakenSnapshot
    )
  )

  // All values are large here, because the fsync for a small one would also cover the large ones before it.
  Command.scenario("loses no value that is so large that the thread pool writes it", () =>
    expectToSurviveCuts({ machine: "store", valueBytes: 600_000, writes: 20 })
  )

  Command.scenario("loses no row of a SQL machine that takes snapshots", () => {
    const config = { snapshotEveryBytes: "1 MiB", snapshotTrailingEntries: 10 } as const
    return expectToSurviveCuts({ machine: "sql", valueBytes: 20_000, writes: 200, config }, hasTakenSnapshot)
  })

  Command.scenario("leaves every published file of an archive complete", () =>
    Effect.gen(function* () {
      const archiveDisk = yield* Disks.make
      const archive = `${archiveDisk}/archive`
      const cluster = yield* makeCluster({ machine: "store", valueBytes: 1_000, writes: 100, archive })
      const countSegments = () => listPublished(archive).filter((file) => file.endsWith(".segment")).length
      for (let cut = 0; cut < cutCount; cut++) {
        // Write until two more segments of the log are published, and note the files before the cut.
        const segmentsAtStart = countSegments()
        yield* cluster.writeAndKill(Effect.sync(() => countSegments() >= segmentsAtStart + 2))
        const contentsBeforeCut = new Map(
          listPublished(archive).map((file) => [file, NodeFs.readFileSync(file)])
        )
        const segmentsBeforeCut = countSegments()
        yield* Disks.cutPower([archiveDisk, ...cluster.disks])

        // A file that has kept its name must have kept its contents.
        const changed = listPublished(archive).filter(
          (file) => !contentsBeforeCut.get(file)?.equals(NodeFs.readFileSync(file))
        )
        expect(changed, "incomplete files").toEqual([])
        // The name of the newest segment may not have been durable yet.
        expect(countSegments()).toBeGreaterThanOrEqual(segmentsBeforeCut - 1)
      }

      // What is left of the archive can still be exported.
      const backup = `${yield* Command.temporaryDirectory}/backup`
      const { code, stderr } = yield* Command.run([
        "archive",
        "export",
        `file:${archive}`,
        backup,
        "--at",
        "latest"
      ])
      expect(code, stderr).toBe(0)
    })
  )
})
