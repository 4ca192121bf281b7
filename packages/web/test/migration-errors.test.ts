/** What a web user is told about a write that has waited for a migration. */
import { fromReason, MigrationPending, OutcomeUnknown, Overloaded } from "@effect-raft/core/RaftError"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Failures from "../src/internal/Failures.ts"

const migration = { machine: "app/secret", position: 2, name: "migration 2 (secret)", runningMillis: 41_200 }

it.effect.each([
  [
    new Overloaded({ kind: "Maintenance", bound: "commandWaitMillis", limit: 3000, maintenance: migration }),
    503,
    "none"
  ],
  [new MigrationPending({ machine: migration.machine, migration }), 503, "none"],
  [new OutcomeUnknown({ detail: "secret", maintenance: migration }), 504, "unknown"]
] as const)(
  "the error has the migration's number and time, no names, and the true outcome (%#)",
  ([reason, status, outcome]) =>
    Effect.gen(function* () {
      const shown = yield* Effect.flip(
        Failures.make(() => Effect.void).failPublicly("Add", fromReason(reason))
      )
      expect(shown).toMatchObject({ status, outcome })
      expect(shown.message).toMatch(
        /^Writes wait for migration 2 of the database, which has been running for 41 s\./
      )
      expect(shown.message).not.toContain("secret")
      expect(shown.message.includes("no effect")).toBe(outcome === "none")
    })
)
