/** Starts three nodes, two workers and a reader of the feed, until Ctrl-C. */
import { Effect } from "effect"
import { ChildProcess } from "effect/process"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"

const nodes = ["node.ts n1", "node.ts n2", "node.ts n3"]
const clients = ["client.ts work ann", "client.ts work bob", "client.ts feed"]
const start = (line: string) => {
  const [file, ...args] = line.split(" ")
  const output = { stdout: "inherit", stderr: "inherit" } as const
  return ChildProcess.make(process.execPath, [`${import.meta.dirname}/${file}`, ...args], output)
}
const main = Effect.andThen(Effect.forEach([...nodes, ...clients], start), Effect.never)
NodeRuntime.runMain(main.pipe(Effect.scoped, Effect.provide(NodeServices.layer)))
