/** Starts a process for each group of each node. */
import { Effect } from "effect"
import { ChildProcess } from "effect/process"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { addressOf, indexes, nodeIds } from "./places.ts"

const main = Effect.gen(function* () {
  for (const nodeId of nodeIds) {
    for (const index of indexes) {
      const args = [`${import.meta.dirname}/node.ts`, nodeId, String(index)]
      yield* ChildProcess.make(process.execPath, args, { stdout: "inherit", stderr: "inherit" })
    }
  }
  for (const index of indexes) yield* Effect.log(`Group ${index}: http://${addressOf("http", "n1", index)}`)
  return yield* Effect.never
})
NodeRuntime.runMain(main.pipe(Effect.scoped, Effect.provide(NodeServices.layer)))
