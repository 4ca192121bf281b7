import { Console, Effect, Layer } from "effect"
import { RaftStorage, RaftTransport } from "@effect-raft/core"
import { TcpTransport } from "@effect-raft/transport-tcp"
import { Counter } from "./Counter.ts"

const members = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" }

const transport = (listen: string) =>
  process.argv[2] === "tcp" ? TcpTransport.layer({ listen }) : RaftTransport.layerMemory

const node = (nodeId: keyof typeof members) =>
  Layer.provide(Counter.layer({ nodeId, members }), [transport(members[nodeId]), RaftStorage.layerMemory])

const program = Effect.gen(function* () {
  const counter = yield* Counter // n3's counter; any node accepts calls
  yield* counter.Increment({ by: 2 })
  yield* Console.log(yield* counter.Total())
})

const cluster = Layer.mergeAll(node("n1"), node("n2"), node("n3"))
await Effect.runPromise(Effect.provide(program, cluster))
