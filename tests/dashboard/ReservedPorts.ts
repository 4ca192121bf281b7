/** Ports for test files that are written with promises, and so have no Scope. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { afterAll } from "vitest"
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"

/** Reserves the ports of `effect-raft up` until the tests of a file have ended. Call it at the top of that file. */
export const reserveBasePort = (nodes: number): Promise<number> => {
  const scope = Scope.makeUnsafe()
  afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))
  const reserve = Ports.reserve((base) => ClusterPlan.portsFrom(base, nodes))
  return Effect.runPromise(Scope.provide(reserve, scope))
}
