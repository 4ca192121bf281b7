/**
 * Tests a client that has a newer release of a SQL machine than the nodes, and calls methods that only its
 * own release has. The cluster runs in memory.
 */
import { Effect, Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"

const migrations = ["CREATE TABLE issues (title TEXT)"]
const doNothing = { apply: () => {} }

class OldRelease extends SqlMachine.Service<OldRelease>()("test/Issues", {
  migrations,
  commands: { Open: doNothing }
}) {}

/** Adds the command `Close` and the query `Count`. */
class NewRelease extends SqlMachine.Service<NewRelease>()("test/Issues", {
  migrations,
  commands: { Open: doNothing, Close: doNothing },
  queries: { Count: { success: Schema.Int, read: () => 0 } }
}) {}

it.effect(
  "calling a command or a query that the nodes' release lacks fails with an error that names it",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(NewRelease, { startWith: OldRelease })
      const client = cluster.client(NewRelease)

      const commandError = yield* Effect.flip(client.Close())
      assert.include(commandError.message, `no such command ("Close")`)

      const queryError = yield* Effect.flip(client.Count())
      assert.include(queryError.message, `no such query ("Count")`)
    })
)
