/**
 * A simulation of rolled-back directories beside an archive. Each seed runs a cluster with a busy client
 * under random crashes, stops and partitions, and takes images of the disks meanwhile. Then it puts some of
 * the images back, and continues with the faults.
 *
 * From then on, every read that succeeds must begin with the writes that the archive had at the rollback.
 * Later writes may be lost, because a node that was rolled back has also forgotten its votes.
 */
import { Backup } from "@effect-raft/core"
import { makeReplicas } from "@effect-raft/core/unstable"
import { makeRng } from "@effect-raft/testing/internal/Rng"
import { Effect, Stream } from "effect"
import { expect, it } from "vitest"
import { Journal } from "../../../tests/support/fixtures/Journal.ts"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as Archive from "../src/Archive.ts"
import type * as ObjectStore from "../src/ObjectStore.ts"
import { layerDigest, logTo } from "./support/Archiving.ts"
import * as Servers from "./support/Servers.ts"

/** The texts in the archive's latest state. */
const readArchived = Effect.fnUntraced(
  function* (store: ObjectStore.Service) {
    const { bytes } = yield* Archive.export(store, { at: "latest", machines: [Journal] })
    const { contents, header } = yield* Backup.open(bytes)
    const replicas = makeReplicas([Journal.internals.machine])
    const restoration = replicas.restore(header.snapshot)
    for (const chunk of yield* Stream.runCollect(contents)) restoration.add(chunk)
    restoration.finish()
    return replicas.all[0]!.view().state as ReadonlyArray<string>
  },
  Effect.scoped,
  Effect.provide(layerDigest)
)

/** Runs one seed. Returns whether the cluster served again in the end, or named the archive's writes. */
const run = Effect.fnUntraced(function* (seed: string) {
  const rng = makeRng(seed)
  const { network, servers, store } = yield* Servers.make({
    seed,
    size: rng.oneOf([1, 3, 3, 3, 3, 5]),
    // Small values make some nodes catch up from a snapshot, and some histories end with a backup.
    config: { snapshotEveryEntries: rng.oneOf([10, 10_000]), snapshotTrailingEntries: 2 },
    settings: { backupAfterSegments: rng.oneOf([2, 100]) }
  })
  network.configure({ requestDelayMillis: [0, rng.oneOf([0, 30])], requestLoss: rng.oneOf([0, 0.05]) })
  const running = () => servers.filter((server) => server.isUp())
  /** The errors of the starts that were refused. */
  const refusals: Array<string> = []
  const start = (server: Servers.Server) =>
    server.isUp()
      ? Effect.void
      : Effect.catchTag(server.start(), "InvalidOptions", ({ message }) =>
          Effect.sync(() => refusals.push(message))
        )

  let archived: ReadonlyArray<string> = []
  /** Reads from a node. Returns false if it does not answer. */
  const check = (server: Servers.Server) => {
    const expected = archived
    return Effect.match(server.texts, {
      onFailure: () => false,
      onSuccess: (texts) => {
        expect(texts.slice(0, expected.length), `seed ${seed}, ${server.nodeId}`).toEqual(expected)
        return true
      }
    })
  }

  /** The functions that put an image back, for each server. */
  const images = new Map(servers.map((server) => [server, [] as Array<() => void>]))
  let writes = 0
  /** Causes one fault or ends one, and then lets the client call some nodes. */
  const step = Effect.gen(function* () {
    const server = rng.oneOf(servers)
    yield* rng.oneOf<Effect.Effect<unknown, unknown>>([
      server.kill,
      server.stop,
      start(server),
      Effect.forEach(servers, (each) => (rng.happens(0.7) ? start(each) : Effect.void)),
      Effect.sync(() => network.isolate(server.nodeId)),
      Effect.sync(network.heal),
      Effect.sync(network.heal)
    ])
    const calls = running().flatMap((each) => [Effect.exit(each.append(String(writes++))), check(each)])
    yield* Effect.timeoutOption(Effect.all(calls, { concurrency: "unbounded" }), rng.within([10, 3000]))
    yield* Effect.sleep(rng.within([0, 1500]))
    images.get(server)!.push(server.takeImage())
  })

  // Before the rollback, no node may be refused.
  yield* Effect.forEach(servers, start)
  yield* Effect.sleep("5 seconds")
  for (const server of servers) images.get(server)!.push(server.takeImage())
  yield* Effect.repeat(step, { times: 12 })
  expect(refusals).toEqual([])

  // Most nodes go down with the rollback, so that the next leader often has to be elected without them.
  const rolledBack = servers.filter(() => rng.happens(0.5))
  for (const server of servers) if (rolledBack.includes(server) || rng.happens(0.7)) yield* server.kill
  archived = yield* readArchived(store)
  for (const server of rolledBack) rng.oneOf(images.get(server)!)()
  yield* Effect.repeat(step, { times: 12 })

  // In the end, the cluster must serve, or else say which writes it lacks.
  network.heal()
  network.configure({ requestLoss: 0 })
  yield* Effect.forEach(servers, start)
  yield* Effect.sleep("15 seconds")
  const answers = yield* Effect.forEach(running(), check, { concurrency: "unbounded" })
  if (answers.includes(true)) return "Served"
  const statuses = yield* Effect.forEach(running(), (server) => server.status)
  const problems = [...refusals, ...statuses.map(({ archive }) => archive!.problem)]
  expect(problems.join(), `seed ${seed}`).toContain("the archive has writes up to index")
  return "Refused"
}, logTo([]))

it("no write that was archived is lost when directories are rolled back, under random faults", () => {
  const seeds = Array.from({ length: scaled(40, 10) }, (_, at) => `rollback/${at + 1}`)
  const outcomes = seeds.map((seed) => Servers.simulate(seed, run(seed)))
  process.stdout.write(
    `${seeds.length} seeds: ${outcomes.filter((each) => each === "Refused").length} refused\n`
  )
  // The runs must cover both outcomes, or they would show little.
  expect(new Set(outcomes)).toEqual(new Set(["Served", "Refused"]))
})
