/**
 * Starts three nodes of a recipe, until Ctrl-C: `node cluster.ts ticks`. A second argument moves their ports
 * from 7000.
 */
import { Effect } from "effect"
import { ChildProcess } from "effect/process"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"

const [recipe = "ticks", basePort = "7000"] = process.argv.slice(2)

const start = (nodeId: string) => {
  const args = [`${import.meta.dirname}/${recipe}/main.ts`, nodeId, basePort]
  return ChildProcess.make(process.execPath, args, { stdout: "inherit", stderr: "inherit" })
}
const main = Effect.andThen(Effect.forEach(["n1", "n2", "n3"], start), Effect.never)
NodeRuntime.runMain(main.pipe(Effect.scoped, Effect.provide(NodeServices.layer)))
