/** Three processes with SQLite keep serving writes through what once stopped them all. */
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
const config = { diskQuotaBytes: "2 MiB" }

/**
 * A cluster with five files, and a client that writes all the time. The test fails if one of its writes does.
 */
const underWrites = Effect.gen(function* () {
  const places = yield* Serving.nodeSpecsWithDefaults(3)
  const members = Object.fromEntries(places.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
  const endpoints = places.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`)
  const nodes: Array<Command.Running> = []
  const start = Effect.fnUntraced(function* (at: number, version = 0, place: object = { members }) {
    const { directory, httpPort, id } = places[at]!
    const addresses = { http: `127.0.0.1:${httpPort}`, clients: endpoints[at] }
    const options = JSON.stringify({ nodeId: id, directory, config, ...addresses, ...place })
    const env = { NODE_COMPILE_CACHE: Command.compileCache }
    nodes[at] = yield* Command.start([`${version}`, options], "", { program, env })
  })
  const ready = (at: number) =>
    Command.until(
      Effect.orElseSucceed(
        Effect.map(Http.request("GET", `${places[at]!.url}/readyz`), ({ status }) => status === 200),
        () => false
      )
    )
  const stop = (at: number) => Shell.kill([nodes[at]!], "SIGTERM")
  for (const at of places.keys()) yield* start(at)
  for (const at of places.keys()) yield* ready(at)

  const client = NodeRaft.layerClient(Files, { endpoints, timeout: "1 minute" })
  const files = Context.get(yield* Layer.build(client), Files)
  yield* Effect.replicateEffect(files.Add(), 5)
  const writer = yield* Effect.forkScoped(Effect.forever(Effect.delay(files.Beat(), "20 millis")))
  const expectServing = Effect.map(Effect.andThen(files.Beat(), files.Lengths()), (lengths) => {
    expect(lengths).toEqual(Array.from({ length: 5 }, () => 100_000))
    expect(writer.pollUnsafe()).toBeUndefined()
  })
  const operate = Effect.fnUntraced(function* (...args: ReadonlyArray<string>) {
    const urls = places.map(({ url }) => url).join()
    const { code, stderr, stdout } = yield* Command.run([...args, "--endpoint", urls])
    expect(code, stderr).toBe(0)
    return stdout
  })
  return { places, members, nodes, files, start, ready, stop, operate, expectServing }
})

Command.scenario(
  "a full quota is cleared by a DELETE, and a failing migration leaves the cluster serving",
  () =>
    Effect.gen(function* () {
      const { expectServing, files, nodes, operate, places, ready, start, stop } = yield* underWrites
      expect(yield* Effect.flip(Effect.forever(files.Add()))).toMatchObject({
        reason: { _tag: "QuotaExceeded" }
      })
      for (const node of nodes) yield* node.waitForOutput(/test\/Files has reached its quota/)
      const { text } = yield* Http.request("GET", `${places[0]!.url}/metrics`)
      expect(text).toMatch(/^raft_limit_usage_ratio{.*limit="diskQuotaBytes".*} [1-9]/m)
      yield* files.Keep({ count: 4 })
      for (const node of nodes) yield* node.waitForOutput(/test\/Files is below its quota again/)
      yield* files.Add()
      yield* expectServing

      yield* Effect.all([stop(0), start(0, 1)])
      yield* nodes[0]!.waitForOutput(/migration 2 failed and changed nothing/)
      yield* Effect.all([stop(0), start(0), ready(0)])
      expect(yield* operate("status")).toMatch(
        /UNIQUE constraint failed: files\.text|Unique constraint violated/
      )
      yield* expectServing
    })
)

Command.scenario(
  "a leader whose file is damaged stops, its client asks another node, and it is replaced",
  () =>
    Effect.gen(function* () {
      const { expectServing, members, nodes, operate, places, ready, start, stop } = yield* underWrites
      const { directory, id } = places[0]!
      // A backup makes the node apply and commit the inserts. If its next start had to replay one, it would
      // meet the damage too early.
      expect((yield* Http.request("GET", `${places[0]!.url}/backup`)).status).toBe(200)
      yield* stop(0)
      // The page of an index, which neither the writes nor the digests read.
      const path = NodePath.join(directory, "state.0.db")
      const db = new DatabaseSync(path)
      const page = Number(
        db.prepare("SELECT rootpage FROM sqlite_schema WHERE name = 'by_length'").get()?.["rootpage"]
      )
      db.close()
      NodeFs.writeFileSync(path, NodeFs.readFileSync(path).fill(0, 4096 * (page - 1), 4096 * page))
      yield* Effect.all([start(0), ready(0), operate("transfer", "--to", id)])

      yield* expectServing
      expect(yield* nodes[0]!.ended).toBe(1)
      expect(nodes[0]!.stdout()).toMatch(/state\.0\.db is damaged.*restart the node with an empty directory/)

      yield* operate("member", "remove", id)
      NodeFs.rmSync(directory, { recursive: true })
      yield* start(0, 0, { join: true, address: members[id] })
      yield* operate("member", "add", `${id}=${members[id]}`)
      yield* Effect.all([ready(0), operate("transfer", "--to", id)])
      yield* expectServing
    })
)
