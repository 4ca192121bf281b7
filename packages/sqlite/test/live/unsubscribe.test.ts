import * as LiveQueries from "@effect-raft/core/internal/machines/live/LiveQueries"
import { AppliedState } from "@effect-raft/core/internal/machines/model/AppliedState"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"
import { execute } from "../support/Commands.ts"

const schema = "CREATE TABLE t (id INTEGER PRIMARY KEY)"

class Rows extends SqlMachine.Service<Rows>()("test/Rows", {
  migrations: [schema],
  commands: { Do: { apply: constVoid } },
  queries: { Count: { success: Schema.Int, read: (sql) => sql.all`SELECT * FROM t WHERE id = 1`.length } }
}) {}

// The tracker would keep such a run and its answer until the next write of its keys, which may never come.
it.effect("a query does not run if its last subscriber leaves while it waits for a time slice", () =>
  Effect.gen(function* () {
    const { machine } = Rows.internals
    const database = inMemory([schema])
    const applied = new AppliedState<unknown>(database)
    const { follow, run, runs } = LiveQueries.make(machine, applied)
    const reads = yield* Queue.unbounded<() => void>()
    const readLater = <A>(read: () => A) =>
      Effect.callback<A>((resume) => void Queue.offerUnsafe(reads, () => resume(Effect.succeed(read()))))
    yield* Effect.forkChild(run(readLater))
    const subscription = follow(machine.query.encode({ _tag: "Count" }), undefined, constVoid)
    subscription.next()

    execute(database, "INSERT INTO t VALUES (1)")
    applied.change(database, 1)
    const takeOutdated = yield* Queue.take(reads)
    takeOutdated()
    const refresh = yield* Queue.take(reads)
    subscription.close()
    refresh()
    expect(runs.get("Count")).toBe(1)
  })
)
