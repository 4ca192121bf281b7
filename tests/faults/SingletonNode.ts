/** One of three processes with a singleton that prints ten times a second: `node SingletonNode.ts 1 7000`. */
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Singleton from "effect/cluster/Singleton"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"

const [number = 1, base = 7000] = process.argv.slice(2).map(Number)
const address = (offset: number) => `127.0.0.1:${base + offset}`
const print = (text: string) => Effect.sync(() => process.stdout.write(`${Date.now()} singleton ${text}\n`))

const task = Effect.andThen(print("starts"), Effect.forever(Effect.delay(print("works"), "100 millis")))
const members = { n1: address(1), n2: address(2), n3: address(3) }
const app = Singleton.make("task", task).pipe(
  Layer.provide(
    RaftRunner.layer({ runner: address(10 + number), sharding: { shardLockExpiration: "6 seconds" } })
  ),
  Layer.provideMerge(
    NodeRaft.layer(ClusterMachine, { nodeId: `n${number}`, members, directory: `n${number}` })
  )
)
NodeRuntime.runMain(NodeRaft.launch(app))
