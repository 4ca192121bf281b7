/**
 * `effect-raft workflows`: lists, shows, retries, interrupts and deletes the durable workflows of an
 * application that uses @effect-raft/workflows.
 *
 * The workflows are kept in the state machine `ClusterMachine`. The subcommands call it through the service
 * `RaftWorkflows`, as a remote client of the nodes' native protocol (`raft://`), and not through the HTTP
 * admin API. The subcommands that change a workflow are called _actions_ here.
 */
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import {
  type ActionError,
  ActionRefused,
  type Details,
  layer,
  RaftWorkflows,
  State,
  type Step,
  type Summary
} from "@effect-raft/workflows/RaftWorkflows"
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import * as Console from "effect/Console"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as ClientEndpoint from "../client/ClientEndpoint.ts"
import * as EndpointFlags from "../flags/EndpointFlags.ts"
import * as ExitCode from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import type { Nodes } from "../client/Operator.ts"
import * as Table from "../output/Table.ts"
import * as TerminalText from "../output/TerminalText.ts"

/** Connects to the nodes, runs `f`, and gives each failure its exit code. */
const withWorkflows = <A>(
  nodes: Nodes,
  f: (workflows: RaftWorkflows["Service"]) => Effect.Effect<A, ActionError | InvalidOptions>
) =>
  RaftWorkflows.use(f).pipe(
    Effect.mapError(
      (error) => new ExitCode.CommandFailed({ message: error.message, exitCode: exitCodeOf(error) })
    ),
    // This client uses a session, so a command that is sent again after a lost reply is not applied twice.
    // That matters for `retry`, which would otherwise run a failed step one time too many.
    Effect.provide(Layer.provide(layer, ClientEndpoint.layerNative(ClusterMachine, nodes)))
  )

const exitCodeOf = (error: ActionError | InvalidOptions): number => {
  if (error._tag === "InvalidOptions") return ExitCode.usage
  // The workflow does not exist, or its state does not allow the action.
  if (error._tag !== "RaftError") return ExitCode.failed
  if (error.outcome === "unknown") return ExitCode.outcomeUnknown
  // `QueryStalled` means that a node stopped responding during a query. It is not retryable, because the
  // query may be the cause, but it is no wrong usage either.
  return error.isRetryable || error.reason._tag === "QueryStalled" ? ExitCode.unavailable : ExitCode.usage
}

/** The part of the help about the exit codes 2 and 3, which every subcommand has. */
const commonCodesHelp = "2 wrong usage, or the nodes refuse this client; 3 no node could serve the request"

const optional = <A>(flag: Flag.Flag<A>, description: string) =>
  flag.pipe(Flag.withDescription(description), Flag.optional, Flag.map(Option.getOrUndefined<A>))

const booleanFlag = (name: string, description: string) =>
  Flag.Boolean(name).pipe(Flag.withDescription(description), Flag.withDefault(false))

const list = Command.make(
  "list",
  {
    nodes: EndpointFlags.nativeNodes,
    json: Flags.json(
      'Print {"workflows":[{"id","name","state","startedMillis","endedMillis","error"},...],"next":CURSOR}'
    ),
    name: optional(Flag.String("name").pipe(Flag.withMetavar("NAME")), "Only workflows with this name"),
    state: optional(Flag.Literals("state", State.literals), "Only workflows in this state"),
    olderThan: optional(
      Flags.duration("older-than"),
      "Only workflows that started at least this long ago, such as 2h"
    ),
    newerThan: optional(
      Flags.duration("newer-than"),
      "Only workflows that started at most this long ago, such as 10m"
    ),
    limit: optional(Flags.intBetween("limit", 1, 500), "The page size, up to 500; 50 by default"),
    cursor: optional(Flags.intAtLeast("cursor", 0), "Continue after the page that printed this cursor")
  },
  Effect.fnUntraced(function* ({ json, nodes, ...options }) {
    const page = yield* withWorkflows(nodes, ({ list }) => list(options))
    if (json) return yield* Console.log(TerminalText.toJson(page))
    yield* Console.log(formatList(page.workflows))
    if (page.next !== null) yield* Console.error(`There are more: repeat with --cursor ${page.next}`)
  })
).pipe(
  Command.withDescription(`Print a page of workflows, newest first. Exit codes: 0 done; ${commonCodesHelp}.`),
  Command.withShortDescription("List workflows by name, state and age")
)

/** The flags of a subcommand that is about one workflow. */
const workflowFlags = {
  nodes: EndpointFlags.nativeNodes,
  id: Argument.String("id").pipe(Argument.withDescription("The execution id, as in `workflows list`"))
}

const show = Command.make(
  "show",
  {
    ...workflowFlags,
    json: Flags.json("Print one JSON object: `RaftWorkflows.Details` of @effect-raft/workflows")
  },
  Effect.fnUntraced(function* ({ id, json, nodes }) {
    const details = yield* withWorkflows(nodes, ({ show }) => show(id))
    yield* Console.log(json ? TerminalText.toJson(details) : formatDetails(details))
  })
).pipe(
  Command.withDescription(
    `Print a workflow with its payload, its result or error, and its last 500 steps. Exit codes: 0 done; 1 no workflow has this id; ${commonCodesHelp}.`
  ),
  Command.withShortDescription("Show a workflow with its steps and its error")
)

const actionFlags = { ...workflowFlags, json: Flags.json('Print {"id":ID,"action":ACTION}') }
const actionCodesHelp =
  "Exit codes: 0 done; 1 no workflow has this id, or its state does not allow it; " +
  `${commonCodesHelp}; 4 it may or may not have taken effect.`

/** Confirms that an action has succeeded. `verb` begins the line of text, as in "deleted ID". */
const printDone = (
  action: string,
  verb: string,
  { id, json }: { readonly id: string; readonly json: boolean }
) => Console.log(json ? TerminalText.toJson({ id, action }) : `${verb} ${id}`)

const fromStartWarning =
  "--from-start forgets the workflow's signals, and sends the same idempotency keys again, so other systems " +
  "may ignore a step that has been undone. If your steps send such keys, start a workflow with a new key instead"

/** A refusal to resume a failed workflow may recommend `--from-start`, without naming its risk. */
const addFromStartWarning = ({ action, id, reason }: ActionRefused) =>
  new ActionRefused({ action, id, reason: `${reason}. Note that ${fromStartWarning}` })

const retry = Command.make(
  "retry",
  {
    ...actionFlags,
    fromStart: booleanFlag(
      "from-start",
      `Repeat all steps, and the children that it has started and waited for. ${fromStartWarning}`
    ),
    force: booleanFlag(
      "force",
      "Retry it although its compensations or finalizers have run, or a child from an earlier release may have expired"
    )
  },
  Effect.fnUntraced(function* (flags) {
    const { force, fromStart, id, nodes } = flags
    const { parent } = yield* withWorkflows(
      nodes,
      Effect.fnUntraced(function* ({ retry, show }) {
        // Read the workflow first, because the hints need its state and its parent.
        const details = yield* show(id)
        const isResuming = details.state === "failed" && !fromStart
        yield* Effect.catchTag(retry(id, { fromStart, force }), "ActionRefused", (refusal) =>
          Effect.fail(isResuming ? addFromStartWarning(refusal) : refusal)
        )
        return details
      })
    )
    if (parent !== null)
      yield* Console.error(`If its parent has failed too, retry that next: ${parent.name} ${parent.id}`)
    yield* printDone("retry", "retrying", flags)
  })
).pipe(
  Command.withDescription(
    "Resume a failed workflow at the step that failed, without waiting for its result. Completed steps are not repeated, " +
      `so it is refused if compensations have run: then use --from-start, or --force if they have undone nothing.  ${actionCodesHelp}`
  ),
  Command.withShortDescription("Resume a failed workflow")
)

const interruptHint =
  "A running step without undo or abortable must finish first, and is retried even beyond its last attempt. " +
  "If the workflow doesn't stop, look for that step's error in the runner's log"

const interrupt = Command.make("interrupt", actionFlags, (flags) =>
  withWorkflows(flags.nodes, ({ interrupt }) => interrupt(flags.id)).pipe(
    Effect.andThen(printDone("interrupt", "interrupting", flags)),
    Effect.andThen(Console.error(interruptHint))
  )
).pipe(
  Command.withDescription(
    `Ask a workflow to stop, without waiting for it. Its compensations then run. ${interruptHint}. ${actionCodesHelp}`
  ),
  Command.withShortDescription("Stop a workflow")
)

const remove = Command.make(
  "delete",
  {
    ...actionFlags,
    force: booleanFlag("force", "Delete the workflow even if it has not finished. No compensations run")
  },
  (flags) =>
    withWorkflows(flags.nodes, (service) => service.delete(flags.id, { force: flags.force })).pipe(
      Effect.andThen(printDone("delete", "deleted", flags))
    )
).pipe(
  Command.withDescription(
    `Delete a finished workflow, with its steps and timers, but not its children. Its idempotency key stays taken for keepFinished. ${actionCodesHelp}`
  ),
  Command.withShortDescription("Delete a workflow")
)

export const workflows = Command.make("workflows").pipe(
  Command.withDescription(
    "Manage the durable workflows of an application that uses @effect-raft/workflows. Its nodes must listen for clients (the `clients` option)."
  ),
  Command.withShortDescription("List, show, retry, interrupt and delete Effect's workflows"),
  Command.withSubcommands([list, show, retry, interrupt, remove]),
  Command.withExamples([
    {
      command: "effect-raft workflows list --state failed --newer-than 1h --endpoint raft://127.0.0.1:7201",
      description: "The failed workflows that started in the last hour"
    }
  ])
)

/** How long a workflow or a step took; "-" if it has not ended. */
const formatDuration = ({ endedMillis, startedMillis }: Step | Summary): string =>
  endedMillis === null ? "-" : Duration.format(Duration.millis(Math.round(endedMillis - startedMillis)))

const formatList = (workflows: ReadonlyArray<Summary>): string =>
  Table.formatUntrusted([
    ["ID", "NAME", "STATE", "STARTED", "TOOK", "ERROR"],
    ...workflows.map((workflow) => [
      workflow.id,
      workflow.name,
      workflow.state,
      Table.formatTime(workflow.startedMillis),
      formatDuration(workflow),
      workflow.error ?? ""
    ])
  ])

/**
 * The cell DETAILS of a step: its child workflow, its due time, and its error or result, as far as it has
 * them.
 */
const formatStepDetails = ({ childId, dueMillis, error, result }: Step): string =>
  [childId, dueMillis === null ? null : `due ${Table.formatTime(dueMillis)}`, error ?? result]
    .filter((part) => part !== null)
    .join(" ")

/** A row that ends with `text`. Each further line of the text gets its own row, in the same column. */
const toRows = (cells: ReadonlyArray<string>, text: string): ReadonlyArray<ReadonlyArray<string>> => {
  const blanks = cells.map(() => "")
  return text.split("\n").map((line, index) => [...(index === 0 ? cells : blanks), line])
}

/** The output of `show`: the workflow's fields that are not `null`, and then a table of its steps. */
const formatDetails = (details: Details): string => {
  const { endedMillis, omittedSteps, parent, steps } = details
  const facts = {
    id: details.id,
    name: details.name,
    state: details.isInterrupting ? `${details.state}, being interrupted` : details.state,
    started: Table.formatTime(details.startedMillis),
    ended: endedMillis === null ? null : Table.formatTime(endedMillis),
    parent: parent && `${parent.name} ${parent.id}`,
    runner: `${details.runner ?? "none"} (shard ${details.shard})`,
    payload: details.payload,
    result: details.result,
    error: details.error
  }
  const head = Table.formatUntrusted(
    Object.entries(facts).flatMap(([name, value]) => (value === null ? [] : toRows([name], value)))
  )
  if (steps.length === 0) return head
  const rows = steps.flatMap((step) => {
    const { attempt, kind, name, startedMillis, state } = step
    const cells = [name, kind, String(attempt), state, Table.formatTime(startedMillis), formatDuration(step)]
    return toRows(cells, formatStepDetails(step))
  })
  const omitted = omittedSteps === 0 ? "" : `(${omittedSteps} earlier steps are not shown)\n`
  const stepTable = Table.formatUntrusted([
    ["STEP", "KIND", "ATTEMPT", "STATE", "STARTED", "TOOK", "DETAILS"],
    ...rows
  ])
  return `${head}\n\n${omitted}${stepTable}`
}
