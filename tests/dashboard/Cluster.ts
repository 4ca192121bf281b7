/**
 * Reserves ports and starts clusters for the dashboard's tests. Those tests are written with promises, and so
 * have no Scope. Everything that they get here is released after the last test of their file.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { afterAll, beforeAll } from "vitest"
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { start, temporaryDirectory } from "../support/Command.ts"

/** Makes a Scope that closes after the last test of the calling file. */
const makeFileScope = () => {
  const scope = Scope.makeUnsafe()
  afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))
  return scope
}

/**
 * Reserves the ports that `effect-raft up` would use for this many nodes, and returns the base port. Node n
 * has the base port plus n for its peers, and the base port plus 100 + n for HTTP. Call this at the top of a
 * test file.
 */
export const reserveBasePort = (nodes: number): Promise<number> => {
  const reserve = Ports.reserve((base) => ClusterPlan.portsFrom(base, nodes))
  return Effect.runPromise(Scope.provide(reserve, makeFileScope()))
}

/**
 * Runs `effect-raft up` for the tests of a file, which begin once all nodes know a leader. Call this at the
 * top of that file. It returns two URLs: `dashboard` is the server of `up` itself, which can also kill nodes
 * and cut links, and `node` is the HTTP server of n1.
 */
export const useCluster = async (nodes: number) => {
  const base = await reserveBasePort(nodes)
  const scope = makeFileScope()
  const startCluster = Effect.gen(function* () {
    const location = ["--directory", yield* temporaryDirectory, "--base-port", String(base)]
    // With a long timeout, a busy host causes no elections.
    const timing = ["--election-timeout", "3000", "--heartbeat", "300"]
    const up = yield* start(["up", "--nodes", String(nodes), ...timing, ...location])
    // The Scope would end `up` with SIGKILL, and its nodes would then still be writing while their directory
    // is removed. After SIGTERM, it stops them first.
    yield* Effect.addFinalizer(() =>
      Effect.andThen(
        Effect.sync(() => up.kill("SIGTERM")),
        up.ended
      )
    )
    // `up` prints the address of its dashboard, and a line whenever a node learns of a leader.
    yield* up.waitForOutput(/^in a browser:/m)
    for (let n = 1; n <= nodes; n++) yield* up.waitForOutput(new RegExp(`^n${n} .*leader n\\d`, "m"))
  })
  beforeAll(() => Effect.runPromise(Scope.provide(startCluster, scope)))
  return { dashboard: `http://127.0.0.1:${base + 100}`, node: `http://127.0.0.1:${base + 101}` }
}
