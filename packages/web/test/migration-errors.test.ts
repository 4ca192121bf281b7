/**
 * Tests what a web user is told about a write that has failed because a migration is running. No node runs
 * here: the tests pass the node's errors to `Failures`, which turns them into the errors that web users get.
 */
import { fromReason, MigrationPending, OutcomeUnknown, Overloaded } from "@effect-raft/core/RaftError"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Failures from "../src/internal/Failures.ts"

/** A web user may learn its number (`position`) and how long it has run, but nothing marked "secret". */
const migration = { machine: "app/secret", position: 2, name: "migration 2 (secret)", runningMillis: 41_200 }

it.effect.each([
  {
    reason: new Overloaded({
      kind: "Maintenance",
      bound: "commandWaitMillis",
      limit: 3000,
      maintenance: migration
    }),
    status: 503,
    outcome: "none"
  },
  { reason: new MigrationPending({ machine: migration.machine, migration }), status: 503, outcome: "none" },
  {
    reason: new OutcomeUnknown({ detail: "secret", maintenance: migration }),
    status: 504,
    outcome: "unknown"
  }
])(
  "$reason._tag becomes a $status with the migration's number and time, no names, and the true outcome",
  ({ outcome, reason, status }) =>
    Effect.gen(function* () {
      const { failPublicly } = Failures.make(() => Effect.void)
      const shown = yield* Effect.flip(failPublicly("Add", fromReason(reason)))
      expect(shown).toMatchObject({ status, outcome })
      expect(shown.message).toMatch(
        /^Writes wait for migration 2 of the database, which has been running for 41 s\./
      )
      expect(shown.message).not.toContain("secret")
      expect(shown.message.includes("no effect")).toBe(outcome === "none")
    })
)
