/**
 * A program that tries to start nodes in two workers of `node:cluster`. `workers.process.test.ts` checks with
 * it that the second worker cannot share the directory or the ports of the first one's node.
 *
 * Each argument is one attempt: the options of a node, as JSON. The first worker makes the first attempt, and
 * its node keeps running while the second worker makes the others. For each attempt the program prints one
 * line, which is "started" or the error.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as ManagedRuntime from "effect/ManagedRuntime"
import cluster from "node:cluster"
import { once } from "node:events"
import { Total } from "./Total.ts"

const attempts = process.argv.slice(2)

/** Forks each worker when the previous one has reported, and prints the reports. */
const runPrimary = async () => {
  for (const args of [attempts.slice(0, 1), attempts.slice(1)]) {
    // The worker runs this same file, with its own attempts as the arguments.
    cluster.setupPrimary({ args })
    const [report] = (await once(cluster.fork(), "message")) as [string]
    process.stdout.write(`${report}\n`)
  }
  for (const worker of Object.values(cluster.workers!)) worker!.process.kill("SIGKILL")
}

/** Makes this worker's attempts, and reports their results. A node that has started is never stopped. */
const runWorker = async () => {
  const lines: Array<string> = []
  for (const options of attempts) {
    const node = NodeRaft.layer(Total, JSON.parse(options) as NodeRaft.Options)
    // The node gets no logger, so that the output has only the results.
    const runtime = ManagedRuntime.make(Layer.provide(node, Logger.layer([])))
    lines.push(await runtime.context().then(() => "started", String))
  }
  process.send!(lines.join("\n"))
}

if (cluster.isPrimary) await runPrimary()
else await runWorker()
