import { Cause, Data, Redacted } from "effect"
import { expect, it } from "vitest"
import { describeError } from "../../src/internal/util/ErrorText.ts"

class DbError extends Data.TaggedError("DbError")<Record<string, unknown>> {}

const full = new Error("ENOSPC")
const circular = new Error("again")
circular.cause = circular

it.each([
  ["an ordinary error", full, "ENOSPC"],
  ["a tagged error without fields", new DbError({}), "DbError"],
  [
    "one with fields",
    new DbError({ table: "t", key: Redacted.make("k") }),
    'DbError {"table":"t","key":<redacted>}'
  ],
  [
    "one with a message and a cause",
    new DbError({ message: "no put", cause: full }),
    "DbError: no put; caused by: ENOSPC"
  ],
  ["the wrapper of Effect.tryPromise", new Cause.UnknownError(full, "An error occurred"), "ENOSPC"],
  ["a wrapper that quotes its cause", new Error("no put: ENOSPC", { cause: full }), "no put: ENOSPC"],
  ["an error that is its own cause", circular, "again"],
  [
    "one with much data",
    new DbError({ rows: Array(1e5).fill(0), bytes: new Uint8Array(1e6) }),
    'DbError {"rows":[0,0,0,0,0,0,0,0],"bytes":"…"}'
  ],
  [
    "one whose getter throws",
    Object.defineProperty(new DbError({}), "row", { enumerable: true, get: () => expect.fail() }),
    "an error whose fields cannot be read"
  ],
  ["a plain object", { code: 28 }, '{"code":28}']
])("%s is described", (_, thrown, text) => expect(describeError(thrown)).toBe(text))
