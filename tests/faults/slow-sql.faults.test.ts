/**
 * Three processes answer slow queries from their bundle, while children and nodes are killed, snapshots are
 * installed and releases migrate the table. `TEST_SCALE=5` is the long form.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import { build } from "rolldown"
import * as Children from "../support/fixtures/SqlChildren.ts"
import { accounts, makeLedger, runaway } from "../support/fixtures/Ledger.ts"
import { sqlitePlugin } from "../../tools/build/sqlite-programs.ts"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Serving from "../support/Serving.ts"

const Ledger = makeLedger()
const config = { snapshotEveryEntries: 20, snapshotTrailingEntries: 0 }

Command.scenario(
  "every slow answer is linearizable and from one state, no process is left, and the WAL stays bounded",
  () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecsWithDefaults(3)
      const dir = `${places[0]!.directory}-bundle`
      const output = { dir, entryFileNames: "main.mjs", chunkFileNames: "[name]-[hash].mjs" }
      const input = NodePath.join(import.meta.dirname, "slow-sql/node.ts")
      yield* Effect.promise(() => build({ input, platform: "node", plugins: [sqlitePlugin], output }))

      const members = Object.fromEntries(places.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
      const endpoints = places.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`)
      const seen = { release: 0, begun: 0, certain: 0, failures: 0, walBytes: 0, answers: [0, 0, 0] }
      const children = new Set<number>()
      const start = (at: number) => {
        const { directory, httpPort, id } = places[at]!
        const options = {
          nodeId: id,
          members,
          directory,
          config,
          http: `127.0.0.1:${httpPort}`,
          clients: endpoints[at]
        }
        return Command.start([JSON.stringify(options), `${seen.release}`], "", {
          program: NodePath.join(dir, "main.mjs")
        })
      }
      const nodes = yield* Effect.forEach([0, 1, 2], start)
      const awaitReady = Effect.forEach(places, ({ url }) =>
        Command.until(Effect.isSuccess(Http.awaitReady(url)))
      )
      yield* awaitReady
      const connect = (to: ReadonlyArray<string>) =>
        Effect.map(Layer.build(NodeRaft.layerClient(Ledger, { endpoints: to, queryAt: "any" })), (context) =>
          Context.get(context, Ledger)
        )
      const writer = yield* connect(endpoints)
      const readers = yield* Effect.forEach(endpoints, (endpoint) => connect([endpoint]))
      const listFiles = (at: number) =>
        NodeFs.globSync("**/state.*.db-wal", { cwd: places[at]!.directory }).map((name) =>
          NodePath.join(places[at]!.directory, name)
        )

      const write = Effect.gen(function* () {
        const before = seen.certain
        seen.begun += 1
        if (yield* Effect.isSuccess(writer.Move())) seen.certain = Math.max(seen.certain, before + 1)
        yield* Effect.result(
          writer.Write({ text: `REPLACE INTO filler VALUES (${seen.begun % 10}, zeroblob(300000))` })
        )
        for (const file of [0, 1, 2].flatMap(listFiles))
          seen.walBytes = Math.max(seen.walBytes, NodeFs.statSync(file, { throwIfNoEntry: false })?.size ?? 0)
        yield* Effect.sleep(20)
      })
      // The count only grows. So a read is linearizable if it has all that was certain before it, and nothing
      // that has not begun.
      const read = Effect.fnUntraced(function* (at: number) {
        const least = seen.certain
        const result = yield* Effect.result(readers[at]!.Report())
        if (Result.isFailure(result)) {
          expect(
            result.failure.isRetryable || result.failure.reason._tag === "QueryTooExpensive",
            result.failure.message
          ).toBe(true)
          seen.failures += 1
        } else {
          const { counted } = result.success
          expect(result.success).toEqual({ money: 100 * accounts, counted, recorded: counted })
          expect(counted).toBeGreaterThanOrEqual(least)
          expect(counted).toBeLessThanOrEqual(seen.begun)
          seen.certain = Math.max(seen.certain, counted)
          seen.answers[at]! += 1
        }
        yield* Effect.sleep(30)
      })

      const awaitMore = Effect.fnUntraced(function* (count: () => number, more: number) {
        const goal = count() + more
        yield* Command.until(Effect.sync(() => count() >= goal))
      })
      const kill = (at: number) => {
        for (const child of Children.of(nodes[at]!.pid)) children.add(child)
        nodes[at]!.kill("SIGKILL")
        return nodes[at]!.ended
      }
      const inject = Effect.fnUntraced(function* (
        fault: "child" | "node" | "snapshot" | "migration",
        at: number
      ) {
        if (fault === "child")
          return Children.of(nodes[at]!.pid).forEach((pid) => process.kill(pid, "SIGKILL"))
        // The child of the killed node is in a statement that would take hours.
        if (fault === "node")
          yield* Effect.timeoutOption(Effect.result(readers[at]!.Read({ texts: [runaway] })), 300)
        yield* kill(at)
        if (fault === "snapshot") yield* awaitMore(() => seen.certain, 40)
        if (fault === "migration") seen.release += 1
        nodes[at] = yield* start(at)
      })
      const injectAll = Effect.gen(function* () {
        for (let round = 0; round < scaled(2); round++)
          for (const fault of yield* Random.shuffle(["child", "node", "snapshot", "migration"] as const)) {
            for (const at of [0, 1, 2]) yield* awaitMore(() => seen.answers[at]!, 3)
            yield* inject(fault, yield* Random.nextIntBetween(0, 2))
            yield* awaitReady
          }
      })
      yield* Effect.raceAllFirst([
        injectAll,
        Effect.forever(write),
        ...[0, 1, 2].map((at) => Effect.forever(read(at)))
      ])

      yield* Effect.forEach([0, 1, 2], kill)
      yield* Command.until(Effect.sync(() => !Array.from(children).some(Children.isRunning)))
      yield* Effect.log(JSON.stringify({ ...seen, children: children.size }))
      expect(children.size).toBeGreaterThan(3)
      expect(
        [0, 1, 2].flatMap(listFiles).some((file) => !file.endsWith("state.0.db-wal")),
        "a snapshot was installed"
      ).toBe(true)
      expect(seen.walBytes).toBeLessThan(100e6)
    }),
  scaled(2) * 120_000
)
