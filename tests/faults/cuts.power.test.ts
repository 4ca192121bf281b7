/**
 * Three real nodes lose power during writes, and then any two of them have every acknowledged write. Other
 * tests check that an fsync is requested; these check that the data has reached the disk.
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

const blocker = await Effect.runPromise(Disks.findBlocker)
if (blocker !== undefined) {
  if (process.env["GITHUB_ACTIONS"]) throw new Error(`The power cuts must run on GitHub, but ${blocker}`)
  process.stderr.write(`The power cuts are skipped, because ${blocker}\n`)
}

/** The second cut hits files that the nodes have recovered after the first. */
const cuts = 2
const writers = 4

interface Workload {
  readonly machine: "store" | "sql"
  readonly valueBytes: number
  /** The least number of acknowledged writes before each cut. */
  readonly writes: number
  readonly config?: NodeRaft.Options["config"]
  /** The directory of an archive. */
  readonly archive?: string | undefined
}

interface Client {
  readonly write: (key: string, value: string) => Effect.Effect<unknown, Error>
  readonly read: (key: string) => Effect.Effect<ReadonlyArray<string>, Error>
}

const connect = Effect.fnUntraced(function* (
  { machine }: Workload,
  places: ReadonlyArray<Serving.NodeSpec>
): Effect.gen.Return<Client, Error, Scope.Scope> {
  const options = {
    endpoints: places.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`),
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

/** Fails as soon as one of the nodes exits, as it does if its files are damaged. */
const whileRunning = <A, E, R>(nodes: ReadonlyArray<Command.Running>, effect: Effect.Effect<A, E, R>) =>
  Effect.raceAll(nodes.map(({ ended }) => ended)).pipe(
    Effect.flatMap((code) => Effect.die(`A node exited with ${code}`)),
    Effect.raceFirst(effect)
  )

const makeCluster = Effect.fnUntraced(function* (workload: Workload) {
  const disks = yield* Effect.replicateEffect(Disks.make, 3)
  const places = (yield* Serving.nodeSpecs(3)).map((place, at) => ({
    ...place,
    directory: `${disks[at]}/data`
  }))
  const members = Object.fromEntries(places.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
  const valueOf = (key: string) => "".padEnd(workload.valueBytes, `${key};`)
  const acknowledged: Array<string> = []
  let sent = 0

  const start = Effect.fnUntraced(function* (some: ReadonlyArray<Serving.NodeSpec>, archive = "") {
    const nodes = yield* Effect.forEach(some, ({ clientsPort, directory, httpPort, id }) => {
      const addresses = { http: `127.0.0.1:${httpPort}`, clients: `127.0.0.1:${clientsPort}` }
      const options = { nodeId: id, directory, members, config: workload.config, ...addresses }
      return Command.start([workload.machine, JSON.stringify(options), archive], "", {
        program: `${import.meta.dirname}/power/node.ts`,
        env: { NODE_COMPILE_CACHE: Command.compileCache }
      })
    })
    for (const { url } of some)
      yield* whileRunning(nodes, Effect.andThen(Http.awaitListening(`${url}/livez`), Http.awaitReady(url)))
    return { nodes, client: yield* connect(workload, some) }
  })

  /** Starts all nodes, and kills them in the middle of writes, once `condition` holds too. */
  const writeAndKill = Effect.fnUntraced(function* (condition: Effect.Effect<boolean, Error>) {
    const { client, nodes } = yield* start(places, workload.archive)
    const write = Effect.suspend(() => {
      const key = `key-${sent++}`
      return Effect.map(client.write(key, valueOf(key)), () => acknowledged.push(key))
    })
    const goal = acknowledged.length + workload.writes
    const load = yield* Effect.forkScoped(
      Effect.replicateEffect(Effect.forever(write), writers, { concurrency: writers })
    )
    const hasWritten = Command.until(Effect.sync(() => acknowledged.length >= goal))
    yield* whileRunning(
      nodes,
      Effect.raceFirst(Fiber.join(load), Effect.andThen(hasWritten, Command.until(condition)))
    )
    yield* Shell.kill(nodes)
  }, Effect.scoped)

  /** The two nodes run on copies of their directories, so that they cannot repair them for the next pair. */
  const expectAllWithout = Effect.fnUntraced(function* (absent: Serving.NodeSpec) {
    const copies = yield* Command.temporaryDirectory
    const pair = places.filter((place) => place !== absent)
    for (const { directory, id } of pair) NodeFs.cpSync(directory, `${copies}/${id}`, { recursive: true })
    const { client, nodes } = yield* start(
      pair.map((place) => ({ ...place, directory: `${copies}/${place.id}` }))
    )
    const isWrong = (key: string) => Effect.map(client.read(key), (values) => values.join() !== valueOf(key))
    const wrong = yield* whileRunning(nodes, Effect.filter(acknowledged, isWrong, { concurrency: 8 }))
    expect(wrong, `acknowledged writes that are lost or changed without ${absent.id}`).toEqual([])
  }, Effect.scoped)

  return {
    disks,
    places,
    writeAndKill,
    expectAllInEachPair: Effect.forEach(places, (place) => expectAllWithout(place))
  }
})

const survivesCuts = Effect.fnUntraced(function* (
  workload: Workload,
  isReadyForCut: (place: Serving.NodeSpec) => Effect.Effect<boolean, Error> = () => Effect.succeed(true)
) {
  const { disks, expectAllInEachPair, places, writeAndKill } = yield* makeCluster(workload)
  for (let cut = 0; cut < cuts; cut++) {
    yield* writeAndKill(Effect.map(Effect.forEach(places, isReadyForCut), (all) => all.every(Boolean)))
    yield* Disks.cutPower(disks)
    yield* expectAllInEachPair
  }
})

/** Whether the node has taken a snapshot since it started. */
const hasTakenSnapshot = ({ url }: Serving.NodeSpec) =>
  Effect.map(Http.request("GET", `${url}/metrics`), ({ text }) =>
    /^raft_snapshot_duration_seconds_count\S* [1-9]/m.test(text)
  )

/** The pattern doesn't match the files in `.incomplete`. */
const listPublished = (archive: string) => NodeFs.globSync(`${archive}/**/*.{backup,marker,segment}`)

describe.skipIf(blocker !== undefined)("a power cut", () => {
  Command.scenario("keeps what was fsynced and loses the rest, or the other tests would show nothing", () =>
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

  Command.scenario("loses no small value of the store, in its snapshots or in its log", () =>
    survivesCuts(
      { machine: "store", valueBytes: 100, writes: 500, config: { snapshotEveryEntries: 200 } },
      hasTakenSnapshot
    )
  )

  // There are no small values among them, because the fsync of one would also cover the large ones before it.
  Command.scenario("loses no value that is so large that the thread pool writes it", () =>
    survivesCuts({ machine: "store", valueBytes: 600_000, writes: 20 })
  )

  Command.scenario("loses no row of a SQL machine that takes snapshots", () => {
    const config = { snapshotEveryBytes: "1 MiB", snapshotTrailingEntries: 10 } as const
    return survivesCuts({ machine: "sql", valueBytes: 20_000, writes: 200, config }, hasTakenSnapshot)
  })

  Command.scenario("leaves every published file of an archive complete", () =>
    Effect.gen(function* () {
      const share = yield* Disks.make
      const archive = `${share}/archive`
      const cluster = yield* makeCluster({ machine: "store", valueBytes: 1_000, writes: 100, archive })
      const countSegments = () => listPublished(archive).filter((file) => file.endsWith(".segment")).length
      for (let cut = 0; cut < cuts; cut++) {
        const before = countSegments()
        yield* cluster.writeAndKill(Effect.sync(() => countSegments() >= before + 2))
        const written = new Map(listPublished(archive).map((file) => [file, NodeFs.readFileSync(file)]))
        const published = countSegments()
        yield* Disks.cutPower([share, ...cluster.disks])

        const changed = listPublished(archive).filter(
          (file) => !written.get(file)?.equals(NodeFs.readFileSync(file))
        )
        expect(changed, "incomplete files").toEqual([])
        // The name of the newest segment may not have been durable yet.
        expect(countSegments()).toBeGreaterThanOrEqual(published - 1)
      }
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
