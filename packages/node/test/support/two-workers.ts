/**
 * Two workers of `node:cluster`. The first starts a node with the options in the first argument. The second
 * then tries those in each further argument. Each attempt prints one line.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as ManagedRuntime from "effect/ManagedRuntime"
import cluster from "node:cluster"
import { once } from "node:events"
import { Total } from "./Total.ts"

const attempts = process.argv.slice(2)

if (cluster.isPrimary) {
  for (const args of [attempts.slice(0, 1), attempts.slice(1)]) {
    cluster.setupPrimary({ args })
    const [lines] = (await once(cluster.fork(), "message")) as [string]
    process.stdout.write(`${lines}\n`)
  }
  for (const worker of Object.values(cluster.workers!)) worker!.process.kill("SIGKILL")
} else {
  const lines: Array<string> = []
  for (const options of attempts) {
    const node = NodeRaft.layer(Total, JSON.parse(options) as NodeRaft.Options)
    const runtime = ManagedRuntime.make(Layer.provide(node, Logger.layer([])))
    lines.push(await runtime.context().then(() => "started", String))
  }
  process.send!(lines.join("\n"))
}
