/** Members whose states on disk have different engines. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import { NodeId } from "../../src/internal/model/NodeId.ts"
import { virtually } from "./ClusterTest.ts"
import { Journal } from "./Journal.ts"

const on = (engine: string) => ({
  internals: {
    machine: {
      ...Journal.internals.machine,
      onDisk: { engine, open: () => Effect.die("the storage has no directory") }
    }
  }
})

it.effect("members warn once about each peer with another engine, and continue to work", () => {
  const warnings: Array<string> = []
  const logger = Logger.make(({ logLevel, message }) => logLevel === "Warn" && warnings.push(String(message)))
  const differences = () =>
    warnings.flatMap((warning) => /^This node runs its state machine on (.*?)\. The/.exec(warning)?.[1] ?? [])
  return virtually(
    "engines",
    Effect.gen(function* () {
      const n3 = NodeId.make("n3")
      let engineOfN3 = "Engine 1.0"
      const cluster = yield* TestCluster.make(Journal, { size: 3, seed: "engines" }, (nodeId) =>
        on(nodeId === n3 ? engineOfN3 : "Engine 1.0")
      )
      yield* cluster.at().Append({ text: "one" })
      assert.deepStrictEqual(differences(), [])

      engineOfN3 = "Engine 1.1"
      yield* cluster.restart(n3)
      yield* cluster.at(n3).Append({ text: "two" })
      assert.sameMembers(differences(), [
        "Engine 1.0, but n3 on Engine 1.1",
        "Engine 1.0, but n3 on Engine 1.1",
        "Engine 1.1, but n1 on Engine 1.0",
        "Engine 1.1, but n2 on Engine 1.0"
      ])

      warnings.length = 0
      yield* cluster.restart(n3)
      yield* cluster.at(n3).Append({ text: "three" })
      assert.sameMembers(differences(), [
        "Engine 1.1, but n1 on Engine 1.0",
        "Engine 1.1, but n2 on Engine 1.0"
      ])
    })
  ).pipe(Effect.provide(Logger.layer([logger])))
})
