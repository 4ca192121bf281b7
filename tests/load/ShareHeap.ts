/**
 * A program that `memory-quota.e2e.test.ts` runs with a heap of 256 MiB. It adds notes to an in-memory state
 * machine until the node refuses one, while something other than the state uses the heap too. It prints how
 * many notes were accepted. If the node's memory quota does not stop it in time, it runs out of memory.
 *
 *     node --expose-gc ShareHeap.ts DIRECTORY SCENARIO PORT
 *
 * The scenarios are:
 *
 * - `cache`: the application holds a cache of 110 MB, which is more than 40 % of the heap. That share is the
 *   default quota, but the default is higher as long as the state is small.
 * - `slices`: the same, but each note is a short slice of a long string. V8 keeps the whole string alive for
 *   it, so the state looks much smaller than it is.
 * - `explicit`: like `cache`, but `memoryQuotaBytes` is set, and is less than the cache.
 * - `upgrade`: there is no cache. The node tries an upgrade on a copy of the state, and that upgrade always
 *   fails.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import { Console, Effect, Schema } from "effect"
import * as NodeRaft from "@effect-raft/node/NodeRaft"

const [directory, scenario, port] = process.argv.slice(2)

const state = Schema.Array(Schema.String)

/** Allocates a new string of 100 kB each time. */
const makeNote = () => {
  const text = Buffer.alloc(100_000, "x").toString()
  return scenario === "slices" ? text.slice(0, 40) : text
}

class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state,
  initial: [],
  commands: { Add: { apply: (notes) => ({ state: [...notes, makeNote()] }) } }
}) {}

/** The next version of `Notes`. Its migration fails for every state that has a note. */
class BrokenUpgrade extends StateMachine.Service<BrokenUpgrade>()("test/Notes", {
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
  members: { n1: `127.0.0.1:${port!}` },
  directory: directory!,
  config: { requestTimeout: "1 minute", memoryQuotaBytes: scenario === "explicit" ? 100_000_000 : undefined }
} as const

/** Allocates the cache, and adds notes until one is refused. */
const fill = Effect.fnUntraced(function* (notes: Pick<Notes["Service"], "Add">) {
  const cacheMegabytes = scenario === "upgrade" ? 0 : 110
  const cache = Array.from({ length: cacheMegabytes }, () => Buffer.alloc(1_000_000).toString())
  // The quota is compared with the heap's size after the last garbage collection, which must include the
  // cache.
  gc!()
  yield* Effect.sleep("200 millis")

  let accepted = 0
  const add = Effect.andThen(notes.Add(), () => {
    accepted += 1
    // The node measures its heap after it has applied an entry. The long pause after the first note gives it
    // time to do so, and to refuse the second note if the cache alone exceeds the quota.
    return Effect.sleep(accepted === 1 ? 1000 : 1)
  })
  const { reason } = yield* Effect.flip(Effect.forever(add))

  // A failed upgrade is due again after a minute. The node must not try it then, because another copy of the
  // full state could exhaust the heap.
  if (scenario === "upgrade") yield* Effect.sleep("65 seconds")
  // Using `cache` here keeps it from being collected earlier.
  yield* Console.log(`${accepted} notes, then ${reason._tag}, beside ${cache.length} MB`)
})

if (scenario === "upgrade") {
  // Write about 30 MB with the first version, and then restart the node with the second.
  const prepare = Notes.use((notes) => Effect.repeat(notes.Add(), { times: 300 }))
  await Effect.runPromise(Effect.provide(prepare, NodeRaft.layer(Notes, options)))
  await Effect.runPromise(Effect.provide(BrokenUpgrade.use(fill), NodeRaft.layer(BrokenUpgrade, options)))
} else {
  await Effect.runPromise(Effect.provide(Notes.use(fill), NodeRaft.layer(Notes, options)))
}
