/**
 * Nodes as Maelstrom would run them: three processes, a network that loses messages, a leader that is
 * killed and restarted, and a linearizability check of the clients' history.
 *
 * A failure prints the seed; `MAELSTROM_SEED=17 pnpm test:processes maelstrom` repeats its faults and
 * requests.
 */
import * as Linearizability from "@effect-raft/testing/internal/linearizability/Linearizability"
import { RegisterModel } from "@effect-raft/testing/internal/linearizability/RegisterModel"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { describe, expect, it } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FileSystem from "effect/FileSystem"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"
import * as Clients from "./fixtures/Clients.ts"
import * as Network from "./fixtures/Network.ts"
import * as NodeProcess from "./fixtures/NodeProcess.ts"

const nodeIds = ["n1", "n2", "n3"] as const
const keys = ["x", "y", "z"] as const
const timing = ["--election-timeout", "400", "--heartbeat", "50", "--request-timeout", "400"]

const seed = process.env["MAELSTROM_SEED"] ?? String(Math.trunc(Math.random() * 2 ** 32))

const until = (condition: Effect.Effect<boolean>) =>
  Effect.repeat(Effect.delay(condition, 20), { until: (holds) => holds })

/** Starts three nodes and their clients. */
const startCluster = Effect.fnUntraced(function* (options: {
  readonly faults: Network.Faults
  readonly flags: ReadonlyArray<string>
}) {
  const network = yield* Network.make({ ...options, nodeIds, flags: [...timing, ...options.flags] })
  yield* Effect.forEach(nodeIds, network.boot, { concurrency: "unbounded" })
  const clients = yield* Clients.make({ network, keys, count: 8 })
  const running = yield* Effect.forkChild(clients.run)
  const finish = Effect.suspend(() => {
    clients.stop()
    return Effect.andThen(Fiber.join(running), clients.history)
  })
  return { network, clients, finish }
})

/** The verdict of the checker for every key. */
const verdictsOf = (history: Clients.History) =>
  Array.from(history, ([key, operations]) => {
    const verdict = Linearizability.check(RegisterModel, operations)
    return { verdict: verdict._tag, report: `key ${key}: ${Linearizability.render(RegisterModel, verdict)}` }
  })

const scenario = <E>(
  name: string,
  test: Effect.Effect<void, E, NodeServices.NodeServices | Scope.Scope>
): void =>
  it.live(name, () =>
    test.pipe(
      Random.withSeed(seed),
      Effect.scoped,
      Effect.onError(() => Console.error(`MAELSTROM_SEED=${seed}\n${NodeProcess.transcript.join("")}`)),
      Effect.provide(NodeServices.layer)
    )
  )

describe("three processes", () => {
  scenario(
    "have a linearizable history although messages are lost and the leader is killed and restarted",
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const directory = yield* fs.makeTempDirectoryScoped({ prefix: "effect-raft-test-" })
      const { network, clients, finish } = yield* startCluster({
        faults: { maxDelayMillis: 8, peerLoss: 0.03, clientLoss: 0.01 },
        flags: ["--directory", directory]
      })

      yield* until(Effect.sync(() => clients.answered() >= 100))
      const killed = network.leader()!
      yield* network.kill(killed)
      const atKill = clients.answered()
      yield* until(Effect.sync(() => clients.answered() >= atKill + 50 && network.leader() !== killed))
      const byKilled = clients.answered(killed)
      yield* network.boot(killed)
      yield* until(Effect.sync(() => clients.answered(killed) >= byKilled + 15))

      for (const { report, verdict } of verdictsOf(yield* finish))
        expect(verdict, report).toBe("Linearizable")
      expect(yield* network.end).toEqual([0, 0, 0])
      expect(network.invalidLines).toEqual([])
    })
  )

  scenario(
    "have a history that is not linearizable if they answer reads without a quorum",
    Effect.gen(function* () {
      const { clients, finish } = yield* startCluster({
        // Followers learn of a write so late that some reads miss it.
        faults: { maxDelayMillis: 50, peerLoss: 0, clientLoss: 0 },
        flags: ["--consistency", "stale"]
      })
      yield* until(Effect.sync(() => clients.answered() >= 300))
      expect(verdictsOf(yield* finish).map(({ verdict }) => verdict)).toContain("NotLinearizable")
    })
  )
})
