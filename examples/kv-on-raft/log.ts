import { Raft, RaftStorage, RaftTransport } from "@effect-raft/core"
import { Console, Context, Effect, Layer, Queue } from "effect"

const members = { n1: "memory:1", n2: "memory:2", n3: "memory:3" }

const startNode = (nodeId: string) =>
  Effect.map(Layer.build(Raft.layer({ nodeId, members })), Context.get(Raft.Raft))

const program = Effect.gen(function* () {
  const nodes = yield* Effect.forEach(Object.keys(members), startNode)

  // Only the leader accepts commands, so try each node until one of them has been elected.
  const command = new TextEncoder().encode("hello")
  const tryEach = Effect.firstSuccessOf(nodes.map((raft) => raft.start(command)))
  const started = yield* tryEach.pipe(Effect.delay("50 millis"), Effect.retry({ times: 100 }))
  yield* Console.log("started", started)

  // Each node delivers two messages: the leader's first entry, and then our command.
  for (const raft of nodes) {
    const messages = yield* Effect.replicateEffect(Queue.take(raft.applyCh), 2)
    for (const { _tag, index, term } of messages) yield* Console.log(raft.nodeId, _tag, { index, term })
  }
})

await program.pipe(
  Effect.scoped,
  Effect.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]),
  Effect.runPromise
)
