/**
 * Tests `describeError`, which turns whatever a user's code has thrown into a short text for the log. Errors
 * that are not `instanceof Error` are tested in `foreign-errors.test.ts`.
 */
import { Cause, Data, Redacted } from "effect"
import { expect, it } from "vitest"
import { describeError } from "../../src/internal/util/ErrorText.ts"

/** A user's tagged error, which can have any fields. */
class DbError extends Data.TaggedError("DbError")<Record<string, unknown>> {}

const diskFull = new Error("ENOSPC")

const circular = new Error("again")
circular.cause = circular

// Each row has the title, what was thrown, and the expected text.
it.each([
  ["an ordinary error is described by its message", diskFull, "ENOSPC"],
  ["a tagged error without fields is described by its tag", new DbError({}), "DbError"],
  [
    "a tagged error without a message shows its fields, but no redacted value",
    new DbError({ table: "t", key: Redacted.make("k") }),
    'DbError {"table":"t","key":<redacted>}'
  ],
  [
    "a tagged error with a message and a cause shows both",
    new DbError({ message: "no put", cause: diskFull }),
    "DbError: no put; caused by: ENOSPC"
  ],
  [
    "the UnknownError in which Effect.tryPromise wraps an exception is left out",
    new Cause.UnknownError(diskFull, "An error occurred"),
    "ENOSPC"
  ],
  [
    "a cause is not repeated if the message already quotes it",
    new Error("no put: ENOSPC", { cause: diskFull }),
    "no put: ENOSPC"
  ],
  ["an error that is its own cause is described once", circular, "again"],
  [
    "a long array in a field is cut to eight items, and bytes are left out",
    new DbError({ rows: Array(1e5).fill(0), bytes: new Uint8Array(1e6) }),
    'DbError {"rows":[0,0,0,0,0,0,0,0],"bytes":"…"}'
  ],
  [
    "an error with a getter that throws is described as unreadable",
    Object.defineProperty(new DbError({}), "row", { enumerable: true, get: () => expect.fail() }),
    "an error whose fields cannot be read"
  ],
  ["a plain object is described by its fields", { code: 28 }, '{"code":28}']
])("%s", (_title, thrown, expected) => expect(describeError(thrown)).toBe(expected))
