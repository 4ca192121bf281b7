/**
 * The program that `singleton.faults.test.ts` starts three times: `node SingletonNode.ts <1 to 3> <base
 * port>`.
 *
 * Each process is a Raft node, and a runner of Effect's cluster. They share one _singleton_, a task that
 * should run in only one process at a time. It prints "starts" when it begins in a process, and then "works"
 * ten times a second. Each line begins with the time, so that the test can merge the output of the
 * processes.
 */
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Singleton from "effect/cluster/Singleton"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"

const [nodeNumber = 1, basePort = 7000] = process.argv.slice(2).map(Number)
const address = (offset: number) => `127.0.0.1:${basePort + offset}`
const print = (text: string) => Effect.sync(() => process.stdout.write(`${Date.now()} singleton ${text}\n`))

const task = Effect.andThen(print("starts"), Effect.forever(Effect.delay(print("works"), "100 millis")))

const node = NodeRaft.layer(ClusterMachine, {
  nodeId: `n${nodeNumber}`,
  members: { n1: address(1), n2: address(2), n3: address(3) },
  directory: `n${nodeNumber}`
})
const runner = RaftRunner.layer({
  runner: address(10 + nodeNumber),
  // The test suspends a process, and waits until its lock has expired and another one has taken over.
  sharding: { shardLockExpiration: "6 seconds" }
})
const app = Singleton.make("task", task).pipe(Layer.provide(runner), Layer.provideMerge(node))
NodeRuntime.runMain(NodeRaft.launch(app))
