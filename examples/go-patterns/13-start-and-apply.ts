/**
 * Start agreement on a command, and learn later whether it was committed.
 *
 * Go: `rf.Start(command)` returns an index, a term and `isLeader` at once. The service reads `applyCh` until
 * that index arrives. If the entry has another term, a new leader has replaced the command.
 *
 * Effect: the same with the `Raft` service. `raft.start` fails with `NotLeader` instead of returning false,
 * and `raft.applyCh` is a `Queue`. This example runs three real nodes; `examples/kv-on-raft` is a whole
 * service.
 */
import * as Raft from "@effect-raft/core/Raft"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Schedule from "effect/Schedule"
import { runAlone } from "./runAlone.ts"

type Node = Raft.Raft["Service"]

/**
 * Starts the command on the first node that accepts it. While there is no leader, retries for five seconds.
 */
export const start = (nodes: ReadonlyArray<Node>, command: string) =>
  Effect.firstSuccessOf(nodes.map((raft) => raft.start(new TextEncoder().encode(command)))).pipe(
    Effect.retry({ schedule: Schedule.spaced("50 millis"), times: 100 })
  )

/** Reads `applyCh` up to the index, and returns whether the entry there is the one that was started. */
export const isCommitted = Effect.fnUntraced(function* (
  raft: Node,
  started: { readonly index: number; readonly term: number }
) {
  while (true) {
    const message = yield* Queue.take(raft.applyCh)
    if (message.index === started.index) return message.term === started.term
  }
})

const members = { n1: "memory:1", n2: "memory:2", n3: "memory:3" }

/** Starts three nodes and one command. Returns, for each node, whether the command was committed. */
export const program = Effect.gen(function* () {
  const nodes = yield* Effect.forEach(Object.keys(members), (nodeId) =>
    Effect.map(Layer.build(Raft.layer({ nodeId, members })), Context.get(Raft.Raft))
  )
  const started = yield* start(nodes, "x")
  return yield* Effect.forEach(nodes, (raft) => isCommitted(raft, started))
}).pipe(Effect.scoped, Effect.provide(Layer.merge(RaftTransport.layerMemory, RaftStorage.layerMemory)))

runAlone(import.meta, program)
