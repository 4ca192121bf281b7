/**
 * Runs the command of examples/recipes/README.md, which starts three nodes as real processes. In the recipe
 * `ticks`, the leader runs a task twice a second, and prints the number of each run, which it calls a
 * _turn_.
 *
 * `tests/faults/recipes.faults.test.ts` tests what happens when the nodes of the recipes are killed.
 */
import * as NodeNet from "node:net"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, startExample, temporaryDirectory, until } from "../support/Command.ts"
import * as Shell from "../support/Shell.ts"

// The ports of the three nodes, as examples/recipes/nodeOptions.ts derives them from the base port.
const peerPorts = (base: number) => [base + 1, base + 2, base + 3]
const clientPorts = (base: number) => [base + 11, base + 12, base + 13]
const allPorts = (base: number) => [...peerPorts(base), ...clientPorts(base)]

/**
 * Whether a server accepts connections at this port. `Ports.taken` would find out by listening there, which
 * could take the port from a node that is still starting.
 */
const isListening = (port: number) =>
  Effect.callback<boolean>((resume) => {
    const socket = NodeNet.connect(port, "127.0.0.1", () => {
      socket.destroy()
      resume(Effect.succeed(true))
    })
    socket.on("error", () => resume(Effect.succeed(false)))
  })

scenario("one command starts three nodes whose leader repeats its task, and Ctrl-C stops all of them", () =>
  Effect.gen(function* () {
    const base = yield* Ports.reserve(allPorts)
    const directory = yield* temporaryDirectory
    const cluster = yield* startExample(directory, "examples/recipes/cluster.ts", ["ticks", `${base}`])

    const awaitRunning = Effect.gen(function* () {
      yield* cluster.waitForOutput(/turn 2 of n\d/)
      // Two nodes are enough for a leader, so make sure that all three are up.
      for (const port of clientPorts(base)) yield* until(isListening(port))
    })
    // Send Ctrl-C even if the wait fails. The Scope's SIGKILL would leave the three child processes running.
    yield* Effect.ensuring(awaitRunning, Shell.kill([cluster], "SIGINT"))

    // A node that was still running would hold its ports.
    expect(yield* Ports.taken(allPorts(base))).toEqual([])
  })
)
