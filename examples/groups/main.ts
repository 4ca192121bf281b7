/** `node main.ts 2` starts two groups. It runs `node.ts` once for each group and node, until Ctrl-C. */
import { Effect } from "effect"
import { ChildProcess } from "effect/process"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { addressOf, nodeIds } from "./places.ts"

const count = process.argv[2] ?? "1"
const groupIndexes = Array.from({ length: Number(count) }, (_, index) => index)

const main = Effect.gen(function* () {
  for (const nodeId of nodeIds) {
    for (const index of groupIndexes) {
      const args = [`${import.meta.dirname}/node.ts`, nodeId, String(index), count]
      const { pid } = yield* ChildProcess.make(process.execPath, args, {
        stdout: "inherit",
        stderr: "inherit"
      })
      yield* Effect.log(
        `Group ${index} on ${nodeId}: process ${pid}, http://${addressOf("http", nodeId, index)}`
      )
    }
  }
  return yield* Effect.never
})
NodeRuntime.runMain(main.pipe(Effect.scoped, Effect.provide(NodeServices.layer)))
