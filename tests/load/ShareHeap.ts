/**
 * A process that fills a machine until it is refused, while a cache or a failing upgrade uses the heap too.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import { Console, Effect, Schema } from "effect"
import * as NodeRaft from "@effect-raft/node/NodeRaft"

const kind = process.argv[3]
const state = Schema.Array(Schema.String)
const makeNote = () =>
  Buffer.alloc(100_000, "x")
    .toString()
    .slice(0, kind === "slices" ? 40 : undefined)

class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state,
  initial: [],
  commands: { Add: { apply: (notes) => ({ state: [...notes, makeNote()] }) } }
}) {}

class Broken extends StateMachine.Service<Broken>()("test/Notes", {
  previous: Notes,
  state,
  commands: { Add: { apply: (notes) => ({ state: [...notes, makeNote()] }) } },
  migrate: (notes) => {
    if (notes.length > 0) throw new Error("a faulty migration")
    return notes
  }
}) {}

const options = {
  nodeId: "n1",
  members: { n1: `127.0.0.1:${process.argv[4]!}` },
  directory: process.argv[2]!,
  config: { requestTimeout: "1 minute", memoryQuotaBytes: kind === "explicit" ? 100_000_000 : undefined }
} as const

const fill = Effect.fnUntraced(function* (notes: Pick<Notes["Service"], "Add">) {
  const cache = Array.from({ length: kind === "upgrade" ? 0 : 110 }, () => Buffer.alloc(1_000_000).toString())
  gc!()
  // The node measures after an entry.
  yield* Effect.sleep("200 millis")
  let count = 0
  const add = Effect.andThen(notes.Add(), () => Effect.sleep(count++ === 0 ? 1000 : 1))
  const { reason } = yield* Effect.flip(Effect.forever(add))
  // The process must outlive the moment at which the upgrade is due again.
  if (kind === "upgrade") yield* Effect.sleep("65 seconds")
  yield* Console.log(`${count} notes, then ${reason._tag}, beside ${cache.length} MB`)
})

if (kind === "upgrade") {
  const prepare = Notes.use((notes) => Effect.repeat(notes.Add(), { times: 300 }))
  await Effect.runPromise(Effect.provide(prepare, NodeRaft.layer(Notes, options)))
  await Effect.runPromise(Effect.provide(Broken.use(fill), NodeRaft.layer(Broken, options)))
} else await Effect.runPromise(Effect.provide(Notes.use(fill), NodeRaft.layer(Notes, options)))
