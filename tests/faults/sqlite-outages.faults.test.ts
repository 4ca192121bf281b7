/**
 * Tests that a cluster with a SQL machine keeps serving through three problems that could stop all of its
 * nodes: a full disk quota, a migration that fails, and a damaged database file.
 *
 * Three real processes run the state machine of `files/Files.ts`, with the default timeouts. A "file" of that
 * state machine is a row of 100,000 bytes. The tests name a node by its index, from 0 to 2.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Command from "../support/Command.ts"
import { Files } from "./files/Files.ts"
import * as Http from "../support/Http.ts"
import * as Serving from "../support/Serving.ts"
import * as Shell from "../support/Shell.ts"

const program = NodePath.resolve(import.meta.dirname, "files/node.ts")
/** About 20 files fill this quota. */
const config = { diskQuotaBytes: "2 MiB" }

const fileCount = 5
const fileBytes = 100_000

/** The releases that `files/node.ts` can run. */
const workingRelease = 0
const releaseWithFailingMigration = 1

/**
 * Starts a cluster with five files, and a writer that sends a small command every 20 ms. If one of these
 * commands fails, so does the next `expectServing`.
 */
const startClusterWithWriter = Effect.gen(function* () {
  const specs = yield* Serving.nodeSpecsWithDefaults(3)
  const members = Object.fromEntries(specs.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
  const endpoints = specs.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`)
  /** The latest process of each node. */
  const nodes: Array<Command.Running> = []
  /**
   * Starts a node, without waiting for it. `membership` has the options with which it creates or joins the
   * cluster.
   */
  const start = Effect.fnUntraced(function* (
    index: number,
    release = workingRelease,
    membership: object = { members }
  ) {
    const { directory, httpPort, id } = specs[index]!
    const addresses = { http: `127.0.0.1:${httpPort}`, clients: endpoints[index] }
    const options = JSON.stringify({ nodeId: id, directory, config, ...addresses, ...membership })
    nodes[index] = yield* Command.start([`${release}`, options], "", { program })
  })
  const awaitReady = (index: number) =>
    Command.until(
      Effect.orElseSucceed(
        Effect.map(Http.request("GET", `${specs[index]!.url}/readyz`), ({ status }) => status === 200),
        () => false
      )
    )
  const stop = (index: number) => Shell.kill([nodes[index]!], "SIGTERM")
  for (const index of specs.keys()) yield* start(index)
  for (const index of specs.keys()) yield* awaitReady(index)

  const client = NodeRaft.layerClient(Files, { endpoints, timeout: "1 minute" })
  const files = Context.get(yield* Layer.build(client), Files)
  yield* Effect.replicateEffect(files.Add(), fileCount)
  const writer = yield* Effect.forkScoped(Effect.forever(Effect.delay(files.Beat(), "20 millis")))
  /** Checks that a write and a read succeed, that all files are there, and that the writer has not failed. */
  const expectServing = Effect.map(Effect.andThen(files.Beat(), files.Lengths()), (lengths) => {
    expect(lengths).toEqual(Array.from({ length: fileCount }, () => fileBytes))
    expect(writer.pollUnsafe()).toBeUndefined()
  })
  /** Runs the `effect-raft` CLI on the cluster, asserts that it succeeds, and returns its output. */
  const runCli = Effect.fnUntraced(function* (...args: ReadonlyArray<string>) {
    const urls = specs.map(({ url }) => url).join()
    const { code, stderr, stdout } = yield* Command.run([...args, "--endpoint", urls])
    expect(code, stderr).toBe(0)
    return stdout
  })
  return { specs, members, nodes, files, start, awaitReady, stop, runCli, expectServing }
})

/**
 * Overwrites the root page of the index `by_length` with zeros. Neither the writer's commands nor the digests
 * with which the nodes compare their states read that index, so the damage stays hidden until the query
 * `Lengths` runs.
 */
const damageIndex = (databasePath: string) => {
  const pageBytes = 4096
  const db = new DatabaseSync(databasePath)
  const row = db.prepare("SELECT rootpage FROM sqlite_schema WHERE name = 'by_length'").get()
  db.close()
  // SQLite numbers its pages from 1.
  const page = Number(row?.["rootpage"])
  const bytes = NodeFs.readFileSync(databasePath)
  bytes.fill(0, pageBytes * (page - 1), pageBytes * page)
  NodeFs.writeFileSync(databasePath, bytes)
}

Command.scenario(
  "a full quota is cleared by a DELETE, and a failing migration leaves the cluster serving",
  () =>
    Effect.gen(function* () {
      const { expectServing, files, nodes, runCli, specs, awaitReady, start, stop } =
        yield* startClusterWithWriter

      // Add files until the quota is full. Every node logs that, and the metric shows a usage of at least 1.
      expect(yield* Effect.flip(Effect.forever(files.Add()))).toMatchObject({
        reason: { _tag: "QuotaExceeded" }
      })
      for (const node of nodes) yield* node.waitForOutput(/test\/Files has reached its quota/)
      const { text } = yield* Http.request("GET", `${specs[0]!.url}/metrics`)
      expect(text).toMatch(/^raft_limit_usage_ratio{.*limit="diskQuotaBytes".*} [1-9]/m)

      // A DELETE is still accepted, and makes room for the fifth file again.
      yield* files.Keep({ count: fileCount - 1 })
      for (const node of nodes) yield* node.waitForOutput(/test\/Files is below its quota again/)
      yield* files.Add()
      yield* expectServing

      // One node gets a release whose migration fails.
      yield* stop(0)
      yield* start(0, releaseWithFailingMigration)
      yield* nodes[0]!.waitForOutput(/migration 2 failed and changed nothing/)

      // After the rollback, the status still tells the operator why the migration failed.
      yield* stop(0)
      yield* start(0)
      yield* awaitReady(0)
      expect(yield* runCli("status")).toMatch(
        /UNIQUE constraint failed: files\.text|Unique constraint violated/
      )
      yield* expectServing
    })
)

Command.scenario(
  "a leader with a damaged database stops without failing a call, and can rejoin with an empty directory",
  () =>
    Effect.gen(function* () {
      const { expectServing, members, nodes, runCli, specs, awaitReady, start, stop } =
        yield* startClusterWithWriter
      const { directory, id } = specs[0]!

      // Damage the first node's database, and make that node the leader. The backup makes it apply and commit
      // the inserts first. If its next start had to replay one of them, it would meet the damage too early.
      expect((yield* Http.request("GET", `${specs[0]!.url}/backup`)).status).toBe(200)
      yield* stop(0)
      damageIndex(NodePath.join(directory, "state.0.db"))
      yield* start(0)
      yield* awaitReady(0)
      yield* runCli("transfer", "--to", id)

      // The query of `expectServing` meets the damage. The leader exits, and the client gets its answer from
      // another node.
      yield* expectServing
      expect(yield* nodes[0]!.ended).toBe(1)
      expect(nodes[0]!.stdout()).toMatch(/state\.0\.db is damaged.*restart the node with an empty directory/)

      // Replace the node with an empty one of the same id, which must then be able to lead.
      yield* runCli("member", "remove", id)
      NodeFs.rmSync(directory, { recursive: true })
      yield* start(0, workingRelease, { join: true, address: members[id] })
      yield* runCli("member", "add", `${id}=${members[id]}`)
      yield* awaitReady(0)
      yield* runCli("transfer", "--to", id)
      yield* expectServing
    })
)
