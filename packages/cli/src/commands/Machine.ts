/**
 * `effect-raft machine` changes the state machines of a running cluster, through the admin API. `remove`
 * deletes a state machine for good, and `retry-migration` lets a SQL machine's failed migration run again.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Argument from "effect/cli/Argument"
import * as CliError from "effect/cli/CliError"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as EndpointFlags from "../flags/EndpointFlags.ts"
import { misuse } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import * as MachinesText from "../output/MachinesText.ts"
import * as Operator from "../client/Operator.ts"
import * as TerminalText from "../output/TerminalText.ts"

const remove = Command.make(
  "remove",
  {
    nodes: EndpointFlags.httpNodes,
    name: Argument.String("name").pipe(
      Argument.withDescription("The state machine, as in `effect-raft status`")
    ),
    dryRun: Flag.Boolean("dry-run").pipe(
      Flag.withDescription("Show what would be deleted, and change nothing"),
      Flag.withDefault(false)
    ),
    force: Flag.Boolean("force").pipe(
      Flag.withDescription("Delete the state machine"),
      Flag.withDefault(false)
    ),
    json: Flags.json('Print {"removed":NAME}, or with --dry-run the machine as in `status --json`')
  },
  Effect.fnUntraced(function* ({ dryRun, json, name, nodes }) {
    if (dryRun) return yield* previewRemoval(nodes, name, json)
    yield* Operator.use(nodes, ({ removeMachine }) => removeMachine(name))
    yield* Console.log(
      json
        ? TerminalText.toJson({ removed: name })
        : `removed: ${name}\nnext: take it out of the application's list of state machines, and restart the nodes one at a time`
    )
  })
).pipe(
  Command.validate(({ dryRun, force }) =>
    // Exactly one of the two flags is required, so that nobody deletes a state machine by forgetting
    // `--dry-run`.
    dryRun === force
      ? Effect.fail(
          new CliError.ValidationError({
            message:
              "Give --dry-run to show what would be deleted, or --force to delete it. It cannot be undone, so take a backup first"
          })
        )
      : Effect.void
  ),
  Command.withDescription(
    "Permanently delete a state machine, with its state and schedule, on all nodes. Calls to it fail from then on, and its " +
      "name cannot be reused. Run this while all nodes still have the machine in their list. " +
      "Exit codes: 0 done, or already removed; 2 wrong usage, the machine is unknown, waiting or the last one, or this " +
      "client is not an operator; 3 no reachable leader, and nothing has changed; 4 it may or may not have taken effect."
  ),
  Command.withShortDescription("Permanently delete a state machine")
)

/**
 * Implements `remove --dry-run`: prints what would be deleted and what would be kept. It fails if the cluster
 * has no active state machine of this name, or no other one.
 */
const previewRemoval = Effect.fnUntraced(function* (nodes: Operator.Nodes, name: string, json: boolean) {
  const allMachines = yield* Operator.use(nodes, ({ machines }) => machines)
  const active = allMachines.filter(({ state }) => state === "Active")
  const target = active.find((each) => each.name === name)
  const keptNames = active.filter((each) => each !== target).map((each) => each.name)
  if (target === undefined)
    return yield* misuse(
      `The cluster has no active state machine ${name}; expected one of: ${keptNames.join(", ")}`
    )
  if (keptNames.length === 0) return yield* misuse(`${name} is the only state machine in the cluster`)
  yield* Console.log(
    json
      ? TerminalText.toJson(target)
      : [
          "dry run: nothing was changed",
          `would delete: ${MachinesText.formatContents(target)}`,
          `would keep: ${keptNames.join(", ")}`
        ].join("\n")
  )
})

const retryMigration = Command.make(
  "retry-migration",
  {
    nodes: EndpointFlags.httpNodes,
    name: Argument.String("name").pipe(
      Argument.withDescription("The SQL machine, as in `effect-raft status`")
    ),
    json: Flags.json('Print {"hadFailed":BOOLEAN}')
  },
  Effect.fnUntraced(function* ({ json, name, nodes }) {
    const hadFailed = yield* Operator.use(nodes, (admin) => admin.retryMigration(name))
    const text = hadFailed
      ? `cleared: the failed migration of ${name}\nnext: start a node with the release that includes it`
      : `unchanged: ${name} has no failed migration`
    yield* Console.log(json ? TerminalText.toJson({ hadFailed }) : text)
  })
).pipe(
  Command.withDescription(
    "Let a failed migration run again, after you have corrected the data. It runs the next time a node that includes it starts. An edited " +
      "migration is retried automatically. Exit codes: 0 done, or none had failed; 2 wrong usage, no such SQL machine, or this client " +
      "is not an operator; 3 no reachable leader, and nothing has changed; 4 it may or may not have taken effect."
  ),
  Command.withShortDescription("Let a failed migration run again")
)

export const machine = Command.make("machine").pipe(
  Command.withDescription(
    "Change the state machines of a running cluster. `effect-raft status` shows them. To add one, deploy it to all nodes."
  ),
  Command.withShortDescription("Remove a state machine, or retry a migration"),
  Command.withSubcommands([remove, retryMigration])
)
