import { Effect, Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"

const migrations = ["CREATE TABLE issues (title TEXT)"]
const nothing = { apply: () => {} }

class Old extends SqlMachine.Service<Old>()("test/Issues", { migrations, commands: { Open: nothing } }) {}

class New extends SqlMachine.Service<New>()("test/Issues", {
  migrations,
  commands: { Open: nothing, Close: nothing },
  queries: { Count: { success: Schema.Int, read: () => 0 } }
}) {}

it.effect("the error names a method that the nodes lack", () =>
  Effect.gen(function* () {
    const client = (yield* RaftTest.make(New, { startWith: Old })).client(New)
    assert.include((yield* Effect.flip(client.Close())).message, `no such command ("Close")`)
    assert.include((yield* Effect.flip(client.Count())).message, `no such query ("Count")`)
  })
)
