/** Processes with several state machines: how one is added and removed, and what happens when one fails. */
import * as NodePath from "node:path"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, until } from "../support/Command.ts"
import * as Command from "../support/Command.ts"
import { hasStackTrace } from "../security/fuzz/Library.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import { Orders, Visits } from "../support/fixtures/machines/Machines.ts"
import type { Binary } from "../support/fixtures/machines/node.ts"
import * as Serving from "../support/Serving.ts"

const program = NodePath.resolve(import.meta.dirname, "../support/fixtures/machines/node.ts")

const makeCluster = Effect.fnUntraced(function* (size: number) {
  const places = yield* Serving.nodeSpecsWithDefaults(size)
  const members = Object.fromEntries(places.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
  const launch = ({ clientsPort, directory, httpPort, id }: Serving.NodeSpec, binary: Binary) => {
    const addresses = { http: `127.0.0.1:${httpPort}`, clients: `127.0.0.1:${clientsPort}` }
    const options = { nodeId: id, members, directory, ...addresses }
    return Command.start([binary, JSON.stringify(options)], "", { program })
  }
  const start = Effect.fnUntraced(function* (place: Serving.NodeSpec, binary: Binary) {
    const running = yield* launch(place, binary)
    const isReady = Effect.match(Http.request("GET", `${place.url}/readyz`), {
      onSuccess: ({ status }) => status === 200,
      onFailure: () => false
    })
    const hasEnded = Effect.flatMap(running.ended, (code) => Effect.die(`${place.id} has ended with ${code}`))
    return yield* Effect.as(Effect.raceFirst(until(isReady), hasEnded), running)
  })
  const endpoints = places.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`)
  const place = Effect.provide(
    Orders.use((orders) => Effect.andThen(orders.Place({ card: "1" }), orders.state())),
    NodeRaft.layerClient(Orders, { endpoints })
  )
  const withVisits = Effect.provide(NodeRaft.layerClient(Visits, { endpoints }))
  const run = (...args: ReadonlyArray<string>) =>
    InProcess.run([...args, "-e", places.map(({ url }) => url).join(",")])
  return { launch, place, places, run, start, withVisits }
})

const stop = Effect.fnUntraced(function* (running: Command.Running) {
  running.kill("SIGTERM")
  expect(yield* running.ended).toBe(0)
})

scenario("a machine is added in a rolling upgrade and removed, and then the nodes start without it", () =>
  Effect.gen(function* () {
    const { place, places, run, start, withVisits } = yield* makeCluster(3)
    const nodes = yield* Effect.forEach(places, (each) => start(each, "orders"), { concurrency: 3 })
    const deploy = Effect.fnUntraced(function* (at: number, binary: Binary) {
      yield* stop(nodes[at]!)
      nodes[at] = yield* start(places[at]!, binary)
    })
    const status = Effect.map(run("status"), ({ outputLines }) => outputLines.join("\n"))
    expect(yield* place).toBe(1)

    for (const at of [0, 1]) yield* deploy(at, "both")
    expect(yield* status).toMatch(/^app\/Visits +Waiting for n3$/m)
    expect(yield* place).toBe(2)
    yield* deploy(2, "both")
    yield* until(Effect.map(status, (text) => /^app\/Visits +Active /m.test(text)))
    expect(yield* withVisits(Visits.use((visits) => visits.Count()))).toBe(1)

    const preview = yield* run("machine", "remove", Visits.key, "--dry-run")
    expect(preview.outputLines.join("\n")).toMatch(/would delete: app\/Visits, .*\nwould keep: app\/Orders$/)
    expect(yield* withVisits(Visits.use((visits) => visits.Count()))).toBe(2)
    yield* run("machine", "remove", Visits.key, "--force")
    const { message } = yield* withVisits(Effect.flip(Visits.use((visits) => visits.Count())))
    expect(message).toContain("app/Visits was permanently removed")
    const last = yield* run("machine", "remove", Orders.key, "--force")
    expect([last.code, last.errorLines]).toEqual([2, [expect.stringContaining("the only state machine")]])

    // As the guide says: a node needs the machine until it has a snapshot without it.
    for (const { directory } of places)
      yield* until(
        Effect.map(
          InProcess.run(["inspect", directory]),
          ({ code, outputLines }) =>
            code === 0 && /^machine: app\/Visits, removed at/m.test(outputLines.join("\n"))
        )
      )
    for (const at of places.keys()) yield* deploy(at, "orders")
    expect(yield* place).toBe(3)
    expect(yield* status).not.toContain(Visits.key)
  })
)

scenario(
  "a node does not start on the directory of another machine, and exits if one of two machines fails",
  () =>
    Effect.gen(function* () {
      const { launch, place, places, run, start, withVisits } = yield* makeCluster(1)
      const first = yield* start(places[0]!, "orders")
      yield* place
      yield* stop(first)

      const other = yield* launch(places[0]!, "visits")
      expect(yield* other.ended).toBe(2)
      const said = other.stdout() + other.stderr()
      expect(said).toContain("it has data of the state machine app/Orders, but this node runs app/Visits")
      expect(said.split("\n").filter(hasStackTrace)).toEqual([])

      const both = yield* start(places[0]!, "both")
      expect(yield* place).toBe(2)
      yield* until(
        Effect.map(run("status"), ({ outputLines }) => /Visits +Active/.test(outputLines.join("\n")))
      )
      yield* Effect.forkScoped(withVisits(Visits.use((visits) => visits.Break())))
      expect(yield* both.ended).toBe(1)
      expect(both.stdout() + both.stderr()).toMatch(
        /Node n1 stops: .*failed on the entry at index \d+.*as asked/
      )
    })
)
