/**
 * Tests a race between the last subscriber of a live query and the fiber that runs outdated queries again. On
 * a node, that fiber does each step in a _time slice_, a short turn on the event loop. Here there is no node:
 * the steps go into a queue, and the test runs them one by one.
 */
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

/** Only the query matters. The test writes to the database directly. */
class Rows extends SqlMachine.Service<Rows>()("test/Rows", {
  migrations: [schema],
  commands: { Do: { apply: constVoid } },
  queries: { Count: { success: Schema.Int, read: (sql) => sql.all`SELECT * FROM t WHERE id = 1`.length } }
}) {}

// Nobody would stop tracking the reads of such a run. It and its answer would stay in memory until the next
// write of the rows that it has read, which may never come.
it.effect("a query does not run if its last subscriber leaves while it waits for a time slice", () =>
  Effect.gen(function* () {
    const { machine } = Rows.internals
    const database = inMemory([schema])
    const applied = new AppliedState<unknown>(database)
    const { follow, run, runs } = LiveQueries.make(machine, applied)
    const steps = yield* Queue.unbounded<() => void>()
    /** Stands in for a time slice. The fiber waits until the test has taken the step and called it. */
    const enqueueStep = <A>(step: () => A) =>
      Effect.callback<A>((resume) => {
        Queue.offerUnsafe(steps, () => resume(Effect.succeed(step())))
      })
    yield* Effect.forkChild(run(enqueueStep))

    // Subscribe. The first answer is the query's first run.
    const subscription = follow(machine.query.encode({ _tag: "Count" }), undefined, constVoid)
    subscription.next()

    // A write at log index 1 outdates the query, and the fiber's first step finds that.
    execute(database, "INSERT INTO t VALUES (1)")
    applied.change(database, 1)
    const takeOutdated = yield* Queue.take(steps)
    takeOutdated()

    // The subscriber leaves before the second step, which would run the query again.
    const refresh = yield* Queue.take(steps)
    subscription.close()
    refresh()
    expect(runs.get("Count")).toBe(1)
  })
)
