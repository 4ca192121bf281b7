/** Ports and clusters for test files that are written with promises, and so have no Scope. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { afterAll, beforeAll } from "vitest"
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { start, temporaryDirectory } from "../support/Command.ts"

const makeFileScope = () => {
  const scope = Scope.makeUnsafe()
  afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))
  return scope
}

/**
 * Reserves the ports of `effect-raft up` until the tests of a file have ended. Call it at the top of that
 * file.
 */
export const reserveBasePort = (nodes: number): Promise<number> => {
  const reserve = Ports.reserve((base) => ClusterPlan.portsFrom(base, nodes))
  return Effect.runPromise(Scope.provide(reserve, makeFileScope()))
}

/**
 * Runs `effect-raft up` for the tests of a file, which begin when all nodes know a leader. Call it at the top
 * of that file.
 */
export const useCluster = async (nodes: number) => {
  const base = await reserveBasePort(nodes)
  const scope = makeFileScope()
  const startCluster = Effect.gen(function* () {
    const place = ["--directory", yield* temporaryDirectory, "--base-port", String(base)]
    // With a long timeout, a busy machine causes no elections.
    const timing = ["--election-timeout", "3000", "--heartbeat", "300"]
    const up = yield* start(["up", "--nodes", String(nodes), ...timing, ...place])
    // After SIGKILL its nodes would still write while their directory is removed.
    yield* Effect.addFinalizer(() =>
      Effect.andThen(
        Effect.sync(() => up.kill("SIGTERM")),
        up.ended
      )
    )
    yield* up.waitForOutput(/^in a browser:/m)
    for (let n = 1; n <= nodes; n++) yield* up.waitForOutput(new RegExp(`^n${n} .*leader n\\d`, "m"))
  })
  beforeAll(() => Effect.runPromise(Scope.provide(startCluster, scope)))
  return { dashboard: `http://127.0.0.1:${base + 100}`, node: `http://127.0.0.1:${base + 101}` }
}
