/**
 * Runs three nodes of a recipe as child processes, until Ctrl-C: `node cluster.ts ticks`. An optional second
 * argument replaces the base port, 7000, from which `nodeOptions.ts` derives their ports.
 */
import { Effect } from "effect"
import { ChildProcess } from "effect/process"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"

const [recipe = "ticks", basePort = "7000"] = process.argv.slice(2)

const startNode = (nodeId: string) => {
  const args = [`${import.meta.dirname}/${recipe}/main.ts`, nodeId, basePort]
  return ChildProcess.make(process.execPath, args, { stdout: "inherit", stderr: "inherit" })
}

const main = Effect.gen(function* () {
  for (const nodeId of ["n1", "n2", "n3"]) yield* startNode(nodeId)
  // Ctrl-C interrupts this wait and closes the scope, which stops the child processes.
  return yield* Effect.never
})

NodeRuntime.runMain(main.pipe(Effect.scoped, Effect.provide(NodeServices.layer)))
