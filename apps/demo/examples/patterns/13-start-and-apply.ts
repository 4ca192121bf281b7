/**
 * Start agreement on a command, and learn later whether it was committed.
 *
 * Go: `rf.Start(command)` returns an index, a term and `isLeader` at once. The service reads `applyCh` until that
 * index arrives. If the entry has another term, a new leader has replaced the command.
 *
 * Effect: `raft.submit` is `Start`, and fails with `NotLeader` instead of returning false. `raft.committed` is
 * `applyCh` as a `Stream`. This example runs three real nodes. Applications usually call `raft.propose`, which does
 * both steps and returns the reply of the state machine.
 */
import * as Machine from "@effect-raft/core/internal/MachineClass"
import * as Raft from "@effect-raft/core/internal/Raft"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { runAlone } from "./runAlone.ts"

/** Stores the last command. */
export class Register extends Machine.Service<Register>()("patterns/Register", {
  command: Schema.String,
  reply: Schema.String,
  make: Machine.reducer({
    state: Schema.String,
    initial: "",
    apply: (previous, command: string) => ({ state: command, reply: previous })
  })
}) {}

type Node = Raft.Raft<string, string, string>

/** Tries each node in turn until one is the leader. */
export const start = (nodes: ReadonlyArray<Node>, command: string) =>
  Effect.firstSuccessOf(nodes.map((raft) => raft.submit(command))).pipe(
    Effect.retry({ schedule: Schedule.spaced("50 millis"), times: 100 })
  )

/** Waits for the first command from `index` on, and returns whether it is the one that was started. */
export const isCommitted = (raft: Node, started: Raft.EntryId) =>
  Stream.runHead(raft.committed({ from: started.index })).pipe(
    Effect.map(Option.exists(({ index, term }) => index === started.index && term === started.term))
  )

const members = { n1: "memory:1", n2: "memory:2", n3: "memory:3" }

export const program = Effect.gen(function* () {
  const nodes = yield* Effect.forEach(Object.keys(members), (nodeId) =>
    Effect.map(Layer.build(Raft.layer(Register, { nodeId, members })), Context.get(Register.Raft))
  )
  const started = yield* start(nodes, "x")
  return yield* Effect.forEach(nodes, (raft) => isCommitted(raft, started))
}).pipe(Effect.scoped, Effect.provide(Layer.merge(RaftTransport.layerMemory, RaftStorage.layerMemory)))

runAlone(import.meta, program)
