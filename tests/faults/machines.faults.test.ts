/**
 * Tests real processes with several state machines: how one is added and removed, and what happens when one
 * fails.
 *
 * There are two in-memory state machines, `Orders` and `Visits`. A _binary_ is one build of the application:
 * it runs "orders", "visits" or "both".
 */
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

/** Plans a cluster, and returns the functions that start and call its nodes. It starts no node yet. */
const makeCluster = Effect.fnUntraced(function* (size: number) {
  const specs = yield* Serving.nodeSpecsWithDefaults(size)
  const members = Object.fromEntries(specs.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
  /** Starts the process of a node, and does not wait for it. */
  const launch = ({ clientsPort, directory, httpPort, id }: Serving.NodeSpec, binary: Binary) => {
    const addresses = { http: `127.0.0.1:${httpPort}`, clients: `127.0.0.1:${clientsPort}` }
    const options = { nodeId: id, members, directory, ...addresses }
    return Command.start([binary, JSON.stringify(options)], "", { program })
  }
  /** Starts a node, and waits until it is ready. Dies if the process ends before that. */
  const start = Effect.fnUntraced(function* (spec: Serving.NodeSpec, binary: Binary) {
    const running = yield* launch(spec, binary)
    const isReady = Effect.match(Http.request("GET", `${spec.url}/readyz`), {
      onSuccess: ({ status }) => status === 200,
      onFailure: () => false
    })
    const hasEnded = Effect.flatMap(running.ended, (code) => Effect.die(`${spec.id} has ended with ${code}`))
    return yield* Effect.as(Effect.raceFirst(until(isReady), hasEnded), running)
  })
  const endpoints = specs.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`)
  /** Places an order, and returns the number of orders so far. */
  const placeOrder = Effect.provide(
    Orders.use((orders) => Effect.andThen(orders.Place({ card: "1" }), orders.state())),
    NodeRaft.layerClient(Orders, { endpoints })
  )
  const withVisitsClient = Effect.provide(NodeRaft.layerClient(Visits, { endpoints }))
  /** Runs a subcommand of the CLI against the cluster. */
  const run = (...args: ReadonlyArray<string>) =>
    InProcess.run([...args, "-e", specs.map(({ url }) => url).join(",")])
  return { launch, placeOrder, specs, run, start, withVisitsClient }
})

/** Stops a node, and asserts that it exits cleanly. */
const stop = Effect.fnUntraced(function* (running: Command.Running) {
  running.kill("SIGTERM")
  expect(yield* running.ended).toBe(0)
})

scenario(
  "a state machine is added in a rolling upgrade and then removed, and afterwards the nodes start without it",
  () =>
    Effect.gen(function* () {
      const { placeOrder, specs, run, start, withVisitsClient } = yield* makeCluster(3)
      const nodes = yield* Effect.forEach(specs, (each) => start(each, "orders"), { concurrency: 3 })
      /** Restarts the node at this index of `specs` with another binary. */
      const deploy = Effect.fnUntraced(function* (index: number, binary: Binary) {
        yield* stop(nodes[index]!)
        nodes[index] = yield* start(specs[index]!, binary)
      })
      const status = Effect.map(run("status"), ({ outputLines }) => outputLines.join("\n"))
      expect(yield* placeOrder).toBe(1)

      // Add `Visits`. It becomes active only when all nodes have it, and `Orders` works meanwhile.
      for (const index of [0, 1]) yield* deploy(index, "both")
      expect(yield* status).toMatch(/^app\/Visits +Waiting for n3$/m)
      expect(yield* placeOrder).toBe(2)
      yield* deploy(2, "both")
      yield* until(Effect.map(status, (text) => /^app\/Visits +Active /m.test(text)))
      expect(yield* withVisitsClient(Visits.use((visits) => visits.Count()))).toBe(1)

      // Remove `Visits`. The dry run changes nothing.
      const preview = yield* run("machine", "remove", Visits.key, "--dry-run")
      expect(preview.outputLines.join("\n")).toMatch(
        /would delete: app\/Visits, .*\nwould keep: app\/Orders$/
      )
      expect(yield* withVisitsClient(Visits.use((visits) => visits.Count()))).toBe(2)
      yield* run("machine", "remove", Visits.key, "--force")
      const { message } = yield* withVisitsClient(Effect.flip(Visits.use((visits) => visits.Count())))
      expect(message).toContain("app/Visits was permanently removed")

      // The last state machine cannot be removed. The exit code 2 means wrong usage.
      const last = yield* run("machine", "remove", Orders.key, "--force")
      expect([last.code, last.errorLines]).toEqual([2, [expect.stringContaining("the only state machine")]])

      // Deploy the binary without `Visits`. A node needs that state machine until it has a snapshot without
      // it, so first wait until `inspect` shows the removal in each directory.
      for (const { directory } of specs)
        yield* until(
          Effect.map(
            InProcess.run(["inspect", directory]),
            ({ code, outputLines }) =>
              code === 0 && /^machine: app\/Visits, removed at/m.test(outputLines.join("\n"))
          )
        )
      for (const index of specs.keys()) yield* deploy(index, "orders")
      expect(yield* placeOrder).toBe(3)
      expect(yield* status).not.toContain(Visits.key)
    })
)

scenario(
  "a node does not start on the directory of another state machine, and exits if one of its two state machines fails",
  () =>
    Effect.gen(function* () {
      const { launch, placeOrder, specs, run, start, withVisitsClient } = yield* makeCluster(1)
      const first = yield* start(specs[0]!, "orders")
      yield* placeOrder
      yield* stop(first)

      // The directory has `Orders`, and this binary has only `Visits`. The exit code 2 means an invalid
      // setting.
      const other = yield* launch(specs[0]!, "visits")
      expect(yield* other.ended).toBe(2)
      const output = other.stdout() + other.stderr()
      expect(output).toContain("it has data of the state machine app/Orders, but this node runs app/Visits")
      expect(output.split("\n").filter(hasStackTrace)).toEqual([])

      // The binary with both starts. Then the handler of `Break` throws, which stops the whole node.
      const both = yield* start(specs[0]!, "both")
      expect(yield* placeOrder).toBe(2)
      yield* until(
        Effect.map(run("status"), ({ outputLines }) => /Visits +Active/.test(outputLines.join("\n")))
      )
      yield* Effect.forkScoped(withVisitsClient(Visits.use((visits) => visits.Break())))
      expect(yield* both.ended).toBe(1)
      expect(both.stdout() + both.stderr()).toMatch(
        /Node n1 stops: .*failed on the entry at index \d+.*as asked/
      )
    })
)
