/**
 * Smoke tests of `effect-raft serve`, in real processes with real files: how the nodes react to signals, and
 * that they keep every acknowledged write when they are killed. The tests use the HTTP API of the key-value
 * store.
 */
import { Status } from "@effect-raft/node/Admin"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import { type Acknowledged, expectAll, writeForever } from "../support/Acknowledged.ts"
import { type Running, scenario, until } from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Serving from "../support/Serving.ts"

interface Node {
  readonly spec: Serving.NodeSpec
  readonly running: Running
}

/** Starts or restarts these nodes, and waits until all of them accept connections. */
const startAll = (specs: ReadonlyArray<Serving.NodeSpec>) =>
  Effect.forEach(specs, (spec) => Effect.map(Serving.serve(spec), (running): Node => ({ spec, running })), {
    concurrency: "unbounded"
  })

const statusOf = (node: Node) =>
  Http.request("GET", `${node.spec.url}/status`).pipe(
    Effect.flatMap(({ text }) => Schema.decodeEffect(Schema.fromJsonString(Status))(text))
  )

/** Waits until one of these nodes says that it leads, and returns it. */
const awaitLeader = Effect.fnUntraced(function* (nodes: ReadonlyArray<Node>) {
  while (true) {
    const statuses = yield* Effect.forEach(nodes, statusOf)
    const leader = nodes.find((_, index) => statuses[index]?.role === "Leader")
    if (leader !== undefined) return leader
    yield* Effect.sleep(20)
  }
})

const kill = (node: Node) =>
  Effect.suspend(() => {
    node.running.kill("SIGKILL")
    return node.running.ended
  })

describe("three nodes", () => {
  scenario("exit with code 0 when SIGTERM or SIGINT stops them one after another", () =>
    Effect.gen(function* () {
      const nodes = yield* startAll(yield* Serving.nodeSpecs(3))
      for (const [index, signal] of (["SIGTERM", "SIGINT", "SIGTERM"] as const).entries()) {
        const { running } = nodes[index]!
        running.kill(signal)
        expect(yield* running.ended, signal).toBe(0)
      }
    })
  )

  scenario("keep every acknowledged write through kill -9 of the leader, and of all nodes", () =>
    Effect.gen(function* () {
      const specs = yield* Serving.nodeSpecs(3)
      const nodes = yield* startAll(specs)

      // A binary value with every possible byte is written at one node, and can be read at another.
      const [first, second] = specs
      const bytes = Uint8Array.from({ length: 1_000 }, (_, index) => index % 256)
      const put = yield* Http.requestKey("PUT", first!.url, "host", bytes)
      expect(put.status, put.text).toBe(200)
      expect((yield* Http.requestKey("GET", second!.url, "host")).bytes).toEqual(Buffer.from(bytes))

      // Kill the leader while a writer uses the other two nodes. Wait for 20 writes before and 20 after that.
      const leader = yield* awaitLeader(nodes)
      const survivors = nodes.filter((node) => node !== leader)
      const written: Acknowledged = new Map()
      const writer = yield* Effect.forkChild(
        writeForever(
          survivors.map(({ spec }) => spec.url),
          written,
          Http.putDuringFault
        )
      )
      yield* until(Effect.sync(() => written.size >= 20))
      yield* kill(leader)
      const writesBeforeKill = written.size
      yield* until(Effect.sync(() => written.size >= writesBeforeKill + 20))
      yield* Fiber.interrupt(writer)
      yield* Effect.forEach(survivors, ({ spec }) => expectAll(spec.url, written), { concurrency: 2 })

      // Kill the other two as well, and restart all three. Each must have every write.
      yield* Effect.forEach(survivors, kill)
      const restarted = yield* startAll(specs)
      yield* Effect.forEach(restarted, ({ spec }) => expectAll(spec.url, written), { concurrency: 3 })
      expect((yield* Http.request("GET", `${first?.url}/kv/host`)).bytes).toEqual(Buffer.from(bytes))

      for (const { running } of restarted) running.kill("SIGTERM")
      expect(yield* Effect.forEach(restarted, ({ running }) => running.ended)).toEqual([0, 0, 0])
    })
  )
})

describe("a node", () => {
  scenario("keeps serving after SIGUSR1, SIGHUP, SIGUSR2 and SIGALRM, and opens no debugger", () =>
    Effect.gen(function* () {
      // Tools such as log rotation send these signals. By default, SIGUSR1 makes Node open its debugger, and
      // the others end the process. With port 0, a debugger would find a free port, and announce itself.
      const [spec] = yield* Serving.nodeSpecs(1)
      const node = yield* Serving.serveWith(spec!, [], { env: { NODE_OPTIONS: "--inspect-port=0" } })
      for (const signal of ["SIGUSR1", "SIGHUP", "SIGUSR2", "SIGALRM"] as const) {
        node.kill(signal)
        // The node must log the signal. If the process ends instead, the race returns its exit code or
        // signal.
        const isLogged = Effect.sync(() => new RegExp(`${signal}|Debugger`).test(node.stderr()))
        expect(yield* Effect.raceFirst(node.ended, until(isLogged)), signal).toBeUndefined()
        expect(node.stderr()).not.toContain("Debugger")
      }
      yield* Http.put(spec!.url, "key", "value")
      node.kill("SIGTERM")
      expect(yield* node.ended).toBe(0)
    })
  )
})
