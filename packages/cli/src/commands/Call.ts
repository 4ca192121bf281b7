/**
 * `effect-raft call` calls a command or query of any state machine, through the admin API. The CLI doesn't
 * know the machine's Schemas: it sends the payload as JSON, and prints the JSON that the node answers.
 */
import type * as Admin from "@effect-raft/node/Admin"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as StandardOutput from "../StandardOutput.ts"
import * as EndpointFlags from "../flags/EndpointFlags.ts"
import { fail, misuse, untilStopped } from "../ExitCode.ts"
import * as Operator from "../client/Operator.ts"
import * as TerminalText from "../output/TerminalText.ts"

const decodePayload = Schema.decodeEffect(Schema.fromJsonString(Schema.Record(Schema.String, Schema.Json)))

export const call = Command.make(
  "call",
  {
    nodes: EndpointFlags.httpNodes,
    name: Argument.String("name").pipe(Argument.withDescription("The command or query, such as Increment")),
    json: Argument.String("json").pipe(
      Argument.withDescription("The payload, as a JSON object; {} by default"),
      Argument.withDefault("{}")
    ),
    machine: Flag.String("machine").pipe(
      Flag.withMetavar("NAME"),
      Flag.withDescription(
        "The state machine, as in `effect-raft status`. Required if several have a method with that name"
      ),
      Flag.optional,
      Flag.map(Option.getOrUndefined<string>)
    ),
    asUser: Flag.String("as-user").pipe(
      Flag.withMetavar("ID"),
      Flag.withDescription(
        "Call as the web user with this id, whom the method's `allow` rule must accept. Write --as-user=ID, because an id may begin with a dash. By default you call as an operator, who skips that rule and has no user's id"
      ),
      Flag.optional,
      Flag.map(Option.getOrUndefined<string>)
    ),
    follow: Flag.Boolean("follow").pipe(
      Flag.withAlias("f"),
      Flag.withDescription("Print a query's result again whenever it changes, until Ctrl-C"),
      Flag.withDefault(false)
    )
  },
  Effect.fnUntraced(function* ({ asUser, follow, json, machine, name, nodes }) {
    const payload = yield* Effect.mapError(decodePayload(json), () =>
      misuse(
        `The payload must be a JSON object, such as '{"by":2}' with these quotes; got ${json.slice(0, 200)}`
      )
    )
    const request = { name, machine, payload, ...(asUser !== undefined && { asUser }) }
    // An error that the method declares arrives as an answer with `isError`, and ends the CLI with exit code
    // 1.
    const printAnswer = ({ isError, value }: Admin.Answer) =>
      isError
        ? Effect.fail(fail(`${name} failed: ${TerminalText.toJson(value)}`))
        : StandardOutput.printLine(TerminalText.toJson(value))
    yield* Operator.use(
      nodes,
      (admin) =>
        follow
          ? untilStopped(Stream.runForEach(admin.follow(request), printAnswer))
          : Effect.flatMap(admin.call(request), printAnswer),
      // If the outcome is unknown, the error tells the user to check it with this command.
      "effect-raft call QUERY"
    )
  })
).pipe(
  Command.withDescription(
    "Call a command or query of any state machine, and print its result as one line of JSON; null if it has none. " +
      "The client must be an operator, that is, it must pass `allow.operate` of every machine. The payload can be up to 64 KiB. " +
      "Exit codes: 0 done; 1 the method failed with a declared error, or threw; 2 an unknown name, an invalid " +
      "payload, or permission denied; 3 there is no leader (or, during a deploy, none that understands the call), and nothing " +
      "has changed; 4 the command may or may not have been applied."
  ),
  Command.withShortDescription("Call a command or query of your state machine"),
  Command.withExamples([
    { command: `effect-raft call Increment '{"by":2}'`, description: "A command" },
    { command: "effect-raft call Total --follow", description: "A live query" },
    { command: `effect-raft call Hold '{"seat":"A1"}' --as-user=ann`, description: "A command of a web user" }
  ])
)
