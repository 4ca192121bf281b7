/** `effect-raft txn`: applies a transaction. */
import * as KvHttp from "@effect-raft/kv/KvHttp"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Command from "effect/cli/Command"
import * as EndpointFlags from "../client/EndpointFlags.ts"
import { fail, misuse } from "../client/ExitCode.ts"
import * as Flags from "../client/Flags.ts"
import * as Store from "../client/Store.ts"
import * as Keys from "./Keys.ts"

export const txn = Command.make(
  "txn",
  { ...EndpointFlags.store, json: Flags.json("Print the outcome on one line"), ...Keys.parameters },
  Effect.fnUntraced(function* (input) {
    const bytes = yield* Keys.read(input)
    const text = yield* Effect.try({
      try: () => new TextDecoder("utf-8", { fatal: true }).decode(bytes),
      catch: () => misuse("The transaction is not UTF-8 text, so keys and values would be changed")
    })
    const txn = yield* Effect.mapError(KvHttp.txnFromJson(text, "text"), (message) =>
      misuse(`The transaction is invalid: ${message}`)
    )
    const outcome = yield* Store.use(input, (kv) => kv.txn(txn))
    yield* Console.log(
      JSON.stringify(KvHttp.txnResultToJson(outcome, "text"), undefined, input.json ? undefined : 2)
    )
    if (!outcome.succeeded) return yield* fail("a comparison does not hold, so `else` was applied")
  })
).pipe(
  Command.validate((input) => Keys.validate(input)),
  Command.withDescription(
    "Apply a transaction, given as JSON, and print its outcome. If all comparisons in `if` hold, the operations in `then` are applied, otherwise " +
      "those in `else`. A comparison names a key and one of value, revision, createRevision, version and lease; a key that does not exist has " +
      "0 in all numbers. An operation is a put, get, delete or txn. " +
      "Exit codes: 0 `then` was applied; 1 `else` was applied, or nothing because of a limit; 2 wrong usage; 3 no node could do it, and nothing was " +
      "written; 4 it may or may not have taken effect."
  ),
  Command.withShortDescription("Apply several operations together"),
  Command.withExamples([
    {
      command: `effect-raft txn '{"if":[{"key":"owner","version":0}],"then":[{"put":{"key":"owner","value":"me"}}]}'`,
      description: "Write a key if it does not exist"
    }
  ])
)
