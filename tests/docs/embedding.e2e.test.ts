/**
 * Tests the programs of docs/guides/machines/embedding.md, which run a node inside an application. Each runs
 * in a real process, as a cluster of one node. `main.ts` only runs the node. `server.ts` is a plain HTTP
 * server that holds its node in a `ManagedRuntime`, and counts its visits.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { scenario, start, temporaryDirectory } from "../support/Command.ts"
import * as Http from "../support/Http.ts"

/**
 * Starts a program of the folder `examples`, with its node's options in `RAFT_OPTIONS`. `env` adds or
 * overrides variables. Returns the node's data directory, the process, and `visit`, which sends a request to
 * the program's HTTP server.
 */
const startProgram = Effect.fnUntraced(function* (program: string, env: Record<string, string> = {}) {
  const directory = NodePath.join(yield* temporaryDirectory, "n1")
  // The first port is for the HTTP server, and the second for the node's peers.
  const port = yield* Effect.orDie(Ports.reserve((from) => [from, from + 1]))
  const running = yield* start([], "", {
    program: NodePath.resolve(import.meta.dirname, "../../examples", program),
    env: {
      RAFT_OPTIONS: JSON.stringify({ nodeId: "n1", members: { n1: `127.0.0.1:${port + 1}` }, directory }),
      PORT: `${port}`,
      ...env
    }
  })
  return { directory, running, visit: Http.request("GET", `http://127.0.0.1:${port}/`) }
})

scenario("a node with options from the environment and a JSON logger logs only JSON", () =>
  Effect.gen(function* () {
    const { running } = yield* startProgram("embedding/main.ts")
    yield* running.waitForOutput(/leads in term/)
    running.kill("SIGTERM")
    expect(yield* running.ended).toBe(0)
    const lines = (running.stdout() + running.stderr()).trim().split("\n")
    expect(lines.filter((line) => !line.startsWith("{"))).toEqual([])
  })
)

for (const signal of ["SIGTERM", "SIGINT"] as const)
  scenario(
    `a server with a ManagedRuntime starts its node before the first request, and exits with 0 on ${signal}`,
    () =>
      Effect.gen(function* () {
        const { directory, running, visit } = yield* startProgram("embedding/server.ts")
        yield* running.waitForOutput(/listening/)
        // A running node keeps this file in its directory.
        expect(NodeFs.readdirSync(directory)).toContain("store.lock")
        expect(yield* visit).toMatchObject({ status: 200, text: "visit 1" })
        running.kill(signal)
        expect(yield* running.ended).toBe(0)
      })
  )

scenario("a server with a ManagedRuntime exits with 1 when its node fails", () =>
  Effect.gen(function* () {
    const { directory, running, visit } = yield* startProgram("embedding/server.ts")
    yield* running.waitForOutput(/listening/)
    yield* visit

    // Without its lock file, the storage refuses all further writes, so the next visit makes the node fail.
    // The process may exit before it answers that visit.
    NodeFs.rmSync(NodePath.join(directory, "store.lock"))
    yield* Effect.exit(visit)
    expect(yield* running.ended).toBe(1)
    expect(running.stdout()).toContain("its storage failed")
  })
)

scenario("a server whose node cannot start exits with 1, although a process manager catches its errors", () =>
  Effect.gen(function* () {
    // A process manager such as pm2 installs a handler like this, which keeps an uncaught error from ending
    // the process.
    const swallowErrors = 'process.on("uncaughtException", () => {})'
    const { running } = yield* startProgram("embedding/server.ts", {
      // The node cannot start without its required options.
      RAFT_OPTIONS: "{}",
      NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(swallowErrors)}`
    })
    expect(yield* running.ended).toBe(1)
    expect(running.stderr()).toContain("nodeId")
  })
)
