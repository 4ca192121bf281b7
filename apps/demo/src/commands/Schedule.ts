/** `effect-raft schedule`: lists and cancels the commands and jobs that state machines have scheduled. */
import type { ScheduledItem } from "@effect-raft/core/RaftNode"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as EndpointFlags from "../client/EndpointFlags.ts"
import { fail } from "../client/ExitCode.ts"
import * as Flags from "../client/Flags.ts"
import * as Operator from "../client/Operator.ts"
import * as Table from "../client/Table.ts"

const [defaultLimit, maxLimit] = [100, 10_000]

const list = Command.make(
  "list",
  {
    nodes: EndpointFlags.httpNodes,
    machine: Flag.String("machine").pipe(
      Flag.withMetavar("NAME"),
      Flag.withDescription("Only the items of this state machine, as in `effect-raft status`"),
      Flag.optional,
      Flag.map(Option.getOrUndefined<string>)
    ),
    limit: Flags.intBetween("limit", 1, maxLimit).pipe(
      Flag.withDescription(`The number of items, up to ${maxLimit}; ${defaultLimit} by default`),
      Flag.withDefault(defaultLimit)
    ),
    json: Flags.json(
      'Print {"items":[{"id","machine","name","kind","key","dueMillis","cancellable","attempts","lastError"},...]}'
    )
  },
  Effect.fnUntraced(function* ({ json, limit, machine, nodes }) {
    const items = yield* Operator.use(nodes, ({ scheduled }) => scheduled({ limit, machine }))
    if (json) return yield* Console.log(JSON.stringify({ items }))
    yield* Console.log(formatItems(items))
    if (items.length === limit)
      yield* Console.error(`These are the first ${limit}; \`effect-raft status\` shows how many there are`)
  })
).pipe(
  Command.withDescription(
    "Print the scheduled commands and jobs, the earliest first. Times are in UTC. FAILED counts the attempts of a job " +
      "under the current leader. Payloads are never shown. " +
      "Exit codes: 0 done; 2 wrong usage, an unknown machine, or this client is not an operator; 3 no leader."
  ),
  Command.withShortDescription("List scheduled commands and jobs")
)

const formatItems = (items: ReadonlyArray<ScheduledItem>): string =>
  Table.formatUntrusted([
    ["ID", "MACHINE", "KIND", "NAME", "DUE", "KEY", "FAILED", "LAST ERROR"],
    ...items.map(({ attempts, dueMillis, id, key, kind, lastError, machine, name }) => [
      ...[id, machine, kind, name, Table.formatTime(dueMillis), key ?? "-"],
      ...[attempts === 0 ? "-" : String(attempts), lastError ?? ""]
    ])
  ])

const cancel = Command.make(
  "cancel",
  {
    nodes: EndpointFlags.httpNodes,
    id: Argument.String("id").pipe(Argument.withDescription("The item, as in `effect-raft schedule list`")),
    json: Flags.json('Print {"cancelled":ID}')
  },
  Effect.fnUntraced(function* ({ id, json, nodes }) {
    const lookAt = "effect-raft schedule list"
    if (!(yield* Operator.use(nodes, ({ cancelScheduled }) => cancelScheduled(id), lookAt)))
      return yield* fail(
        `The schedule has no item with the ID ${id}. It may have run already; see the column ID of \`${lookAt}\``
      )
    yield* Console.log(json ? JSON.stringify({ cancelled: id }) : `cancelled ${id}`)
  })
).pipe(
  Command.withDescription(
    "Remove an item from the schedule, so that it never runs. A job that has begun is not stopped, but is not repeated. " +
      "Exit codes: 0 done; 1 there is no such item; 2 wrong usage, its machine needs the item, or this client is not an " +
      "operator; 3 no leader, and nothing has changed; 4 it may or may not have taken effect."
  ),
  Command.withShortDescription("Cancel a scheduled command or job")
)

export const schedule = Command.make("schedule").pipe(
  Command.withDescription("The commands and jobs that state machines have scheduled with `meta.schedule`."),
  Command.withShortDescription("List and cancel scheduled commands and jobs"),
  Command.withSubcommands([list, cancel])
)
