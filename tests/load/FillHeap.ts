/**
 * A process that fills a machine in memory until it is refused, takes a backup, and frees up space. It prints
 * each result.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { Console, Effect, HashMap, Schedule, Schema, Stream } from "effect"
import * as NodeRaft from "@effect-raft/node/NodeRaft"

const Content = Schema.Union([Schema.String, Schema.Uint8Array])

class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.HashMap(Schema.Int, Content),
  initial: HashMap.empty(),
  commands: {
    Add: {
      payload: { content: Content },
      apply: (notes, { content }, { index }) => ({ state: HashMap.set(notes, index, content) })
    },
    Clear: { freesSpace: true, apply: () => ({ state: HashMap.empty<number, typeof Content.Type>() }) }
  },
  queries: { Count: { success: Schema.Int, read: (notes) => HashMap.size(notes) } }
}) {}

const program = Effect.gen(function* () {
  const notes = yield* Notes
  const add = notes.Add({
    content: process.argv[3] === "bytes" ? new Uint8Array(524_288) : "x".repeat(65_536)
  })
  const { reason } = yield* Effect.flip(Effect.repeat(add, { times: 3000 }))
  yield* Console.log(`${reason._tag} after ${yield* notes.Count()} notes`)
  const node = yield* RaftNode
  yield* Effect.scoped(Effect.flatMap(node.backup, ({ bytes }) => Stream.runDrain(bytes)))
  yield* notes.Clear()
  yield* Effect.retry(add, { schedule: Schedule.spaced("1 second"), times: 90 })
  yield* Console.log(`${yield* notes.Count()} note after the alarm`)
})

const layer = NodeRaft.layerDev(Notes, {
  directory: process.argv[2]!,
  http: "127.0.0.1:0",
  config: { requestTimeout: "1 minute" }
})
await Effect.runPromise(Effect.provide(program, layer))
