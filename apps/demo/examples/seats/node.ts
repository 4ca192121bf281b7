import { Effect, Layer, Schedule } from "effect"
import { Leadership } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import { NodeRuntime } from "@effect/platform-node"
import { Seats } from "./Seats.ts"

const n = Number(process.argv[2])

const node = NodeRaft.layer(Seats, {
  nodeId: `n${n}`,
  members: { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" },
  directory: `data/n${n}`,
  http: `127.0.0.1:${7100 + n}`,
  clients: `127.0.0.1:${7200 + n}`
})

const sweep = Seats.use((seats) => seats.Sweep()).pipe(Effect.ignore({ log: "Warn" }))
const sweeper = Leadership.run(() => Effect.repeat(sweep, Schedule.spaced("1 minute")))

const app = Layer.provideMerge(Layer.effectDiscard(Effect.forkScoped(sweeper)), node)
NodeRuntime.runMain(NodeRaft.launch(app))
