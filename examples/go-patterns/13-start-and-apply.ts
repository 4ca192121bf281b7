/**
 * Start agreement on a command, and learn later whether it was committed.
 *
 * Go: `rf.Start(command)` returns an index, a term and `isLeader` at once. The service reads `applyCh` until that
 * index arrives. If the entry has another term, a new leader has replaced the command.
 *
 * Effect: `node.submit` is `Start`, and fails with `NotLeader` instead of returning false. `node.committed` is
 * `applyCh` as a `Stream`. This example runs three real nodes. Applications usually call the method `register.Write`,
 * which does both steps and returns the reply of the state machine.
 */
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { runAlone } from "./runAlone.ts"

/** Stores the last value. */
export class Register extends StateMachine.Service<Register>()("patterns/Register", {
  state: Schema.String,
  initial: "",
  commands: { Write: { payload: { value: Schema.String }, apply: (_, { value }) => ({ state: value }) } }
}) {}

type Node = Pick<(typeof Register.Node)["Service"], "committed" | "submit">

/** Tries each node in turn until one is the leader. */
export const start = (nodes: ReadonlyArray<Node>, value: string) =>
  Effect.firstSuccessOf(nodes.map((node) => node.submit({ _tag: "Write", value }))).pipe(
    Effect.retry({ schedule: Schedule.spaced("50 millis"), times: 100 })
  )

/** Waits for the first command from `index` on, and returns whether it is the one that was started. */
export const isCommitted = (node: Node, started: { readonly index: number; readonly term: number }) =>
  Stream.runHead(node.committed({ from: started.index })).pipe(
    Effect.map(Option.exists(({ index, term }) => index === started.index && term === started.term))
  )

const members = { n1: "memory:1", n2: "memory:2", n3: "memory:3" }

export const program = Effect.gen(function* () {
  const nodes = yield* Effect.forEach(Object.keys(members), (nodeId) =>
    Effect.map(Layer.build(Register.layer({ nodeId, members })), Context.get(Register.Node))
  )
  const started = yield* start(nodes, "x")
  return yield* Effect.forEach(nodes, (node) => isCommitted(node, started))
}).pipe(Effect.scoped, Effect.provide(Layer.merge(RaftTransport.layerMemory, RaftStorage.layerMemory)))

runAlone(import.meta, program)
