/** Starts a process for each group of each node. */
import { Effect } from "effect"
import { ChildProcess } from "effect/process"
import { NodeRuntime, NodeServices } from "@effect/platform-node"
import { indexes, nodeIds, urlsOf } from "./places.ts"

const main = Effect.gen(function* () {
  for (const nodeId of nodeIds) {
    for (const index of indexes) {
      const args = [`${import.meta.dirname}/node.ts`, nodeId, String(index)]
      yield* ChildProcess.make(process.execPath, args, { stdout: "inherit", stderr: "inherit" })
    }
  }
  yield* Effect.log(`All groups of n1: ${urlsOf("n1")[0]}/overview`)
  return yield* Effect.never
})
NodeRuntime.runMain(main.pipe(Effect.scoped, Effect.provide(NodeServices.layer)))
