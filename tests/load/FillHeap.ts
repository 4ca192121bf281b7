/**
 * A program that `memory-quota.e2e.test.ts` runs with a small heap. It adds notes to an in-memory state
 * machine until the node refuses one because of its memory quota. It then takes a backup, deletes all notes,
 * and adds one again. The test checks the two lines that it prints.
 *
 *     node FillHeap.ts DIRECTORY text|bytes
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { Console, Effect, HashMap, Schedule, Schema, Stream } from "effect"
import * as NodeRaft from "@effect-raft/node/NodeRaft"

const [directory, contentKind] = process.argv.slice(2)

const Content = Schema.Union([Schema.String, Schema.Uint8Array])

class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.HashMap(Schema.Int, Content),
  initial: HashMap.empty(),
  commands: {
    Add: {
      payload: { content: Content },
      apply: (notes, { content }, { index }) => ({ state: HashMap.set(notes, index, content) })
    },
    // Beyond the quota, a node runs only commands with `freesSpace`.
    Clear: { freesSpace: true, apply: () => ({ state: HashMap.empty<number, typeof Content.Type>() }) }
  },
  queries: { Count: { success: Schema.Int, read: (notes) => HashMap.size(notes) } }
}) {}

const program = Effect.gen(function* () {
  const notes = yield* Notes
  // Strings are in V8's heap. The contents of a Uint8Array are outside it, but the quota must count them too.
  const content = contentKind === "bytes" ? new Uint8Array(512 * 1024) : "x".repeat(64 * 1024)
  const add = notes.Add({ content })

  // Fill the state. If all these notes are accepted, `flip` fails the program.
  const { reason } = yield* Effect.flip(Effect.repeat(add, { times: 3000 }))
  yield* Console.log(`${reason._tag} after ${yield* notes.Count()} notes`)

  // A backup of the full state must not exhaust the rest of the heap.
  const node = yield* RaftNode
  yield* Effect.scoped(Effect.flatMap(node.backup, ({ bytes }) => Stream.runDrain(bytes)))

  // The quota's alarm ends only after a garbage collection has freed the deleted notes, which can take a
  // while.
  yield* notes.Clear()
  yield* Effect.retry(add, { schedule: Schedule.spaced("1 second"), times: 90 })
  yield* Console.log(`${yield* notes.Count()} note after the alarm`)
})

const layer = NodeRaft.layerDev(Notes, {
  directory: directory!,
  http: "127.0.0.1:0",
  config: { requestTimeout: "1 minute" }
})
await Effect.runPromise(Effect.provide(program, layer))
