/**
 * Three `serve` processes: every node has the acknowledged writes and keeps them, whichever node is killed.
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
  readonly place: Serving.NodeSpec
  readonly running: Running
}

const startAll = (places: ReadonlyArray<Serving.NodeSpec>) =>
  Effect.forEach(
    places,
    (place) => Effect.map(Serving.serve(place), (running): Node => ({ place, running })),
    {
      concurrency: "unbounded"
    }
  )

const statusOf = (node: Node) =>
  Http.request("GET", `${node.place.url}/status`).pipe(
    Effect.flatMap(({ text }) => Schema.decodeEffect(Schema.fromJsonString(Status))(text))
  )

/** The leader, as soon as one of these nodes is elected. */
const leaderOf = Effect.fnUntraced(function* (nodes: ReadonlyArray<Node>) {
  while (true) {
    const statuses = yield* Effect.forEach(nodes, statusOf)
    const leader = nodes.find((_, at) => statuses[at]?.role === "Leader")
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
  scenario("stop in order at SIGINT and SIGTERM", () =>
    Effect.gen(function* () {
      const nodes = yield* startAll(yield* Serving.nodeSpecs(3))
      for (const [at, signal] of (["SIGTERM", "SIGINT", "SIGTERM"] as const).entries()) {
        const { running } = nodes[at]!
        running.kill(signal)
        expect(yield* running.ended, signal).toBe(0)
      }
    })
  )

  scenario("keep every acknowledged write through kill -9 of the leader, and of all nodes", () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecs(3)
      const nodes = yield* startAll(places)
      const [first, second] = places
      const bytes = Uint8Array.from({ length: 1_000 }, (_, at) => at % 256)
      const put = yield* Http.requestKey("PUT", first!.url, "host", bytes)
      expect(put.status, put.text).toBe(200)
      expect((yield* Http.requestKey("GET", second!.url, "host")).bytes).toEqual(Buffer.from(bytes))

      const leader = yield* leaderOf(nodes)
      const survivors = nodes.filter((node) => node !== leader)
      const written: Acknowledged = new Map()
      const writer = yield* Effect.forkChild(
        writeForever(
          survivors.map(({ place }) => place.url),
          written,
          Http.putDuringFault
        )
      )
      yield* until(Effect.sync(() => written.size >= 20))
      yield* kill(leader)
      const before = written.size
      yield* until(Effect.sync(() => written.size >= before + 20))
      yield* Fiber.interrupt(writer)
      yield* Effect.forEach(survivors, ({ place }) => expectAll(place.url, written), { concurrency: 2 })

      yield* Effect.forEach(survivors, kill)
      const again = yield* startAll(places)
      yield* Effect.forEach(again, ({ place }) => expectAll(place.url, written), { concurrency: 3 })
      expect((yield* Http.request("GET", `${first?.url}/kv/host`)).bytes).toEqual(Buffer.from(bytes))

      for (const { running } of again) running.kill("SIGTERM")
      expect(yield* Effect.forEach(again, ({ running }) => running.ended)).toEqual([0, 0, 0])
    })
  )
})

describe("a node", () => {
  scenario("continues after the signals of hooks and log rotation, and opens no debugger", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
      const node = yield* Serving.serveWith(place!, [], { env: { NODE_OPTIONS: "--inspect-port=0" } })
      for (const signal of ["SIGUSR1", "SIGHUP", "SIGUSR2", "SIGALRM"] as const) {
        node.kill(signal)
        const isLogged = Effect.sync(() => new RegExp(`${signal}|Debugger`).test(node.stderr()))
        expect(yield* Effect.raceFirst(node.ended, until(isLogged)), signal).toBeUndefined()
        expect(node.stderr()).not.toContain("Debugger")
      }
      yield* Http.put(place!.url, "key", "value")
      node.kill("SIGTERM")
      expect(yield* node.ended).toBe(0)
    })
  )
})
