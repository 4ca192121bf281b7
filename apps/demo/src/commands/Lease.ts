/** `effect-raft lease`: leases for scripts, which renew them by themselves. */
import * as Lease from "@effect-raft/kv/Lease"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as StandardOutput from "../StandardOutput.ts"
import * as EntryText from "../client/EntryText.ts"
import * as EndpointFlags from "../client/EndpointFlags.ts"
import * as Flags from "../client/Flags.ts"
import * as Store from "../client/Store.ts"

const codesHelp =
  "Exit codes: 0 done; 1 the lease has expired or was revoked; 2 wrong usage; 3 no node could do it; 4 it may or may not have taken effect."

const json = Flags.json('Print {"lease":"ID"}')

const printId = (id: Lease.Id, json: boolean) =>
  Console.log(json ? JSON.stringify({ lease: Lease.formatId(id) }) : Lease.formatId(id))

const grant = Command.make(
  "grant",
  {
    ...EndpointFlags.store,
    json,
    seconds: Flags.argument("seconds", Flags.wholeNumber("whole seconds", 0)).pipe(
      Argument.withDescription(
        "How long the lease lasts after it was granted or renewed, not counting time without a leader: from a second to 285 years"
      )
    )
  },
  Effect.fnUntraced(function* ({ json, seconds, ...nodes }) {
    yield* printId(yield* Store.use(nodes, (kv) => kv.leases.grant(seconds * 1000)), json)
  })
).pipe(
  Command.withDescription(
    `Grant a lease, and print its id. Keys that are written with \`put --lease ID\` are deleted when it ends. ${codesHelp}`
  ),
  Command.withShortDescription("Grant a lease, and print its id")
)

const id = Flags.argument("id", Flags.leaseId).pipe(
  Argument.withDescription("The id of the lease, in hexadecimal")
)

const renew = Command.make("renew", { ...EndpointFlags.store, json, id }, ({ id, json, ...nodes }) =>
  Effect.andThen(
    Store.use(nodes, (kv) => kv.leases.renew(id)),
    printId(id, json)
  )
).pipe(
  Command.withDescription(`Renew a lease: its time begins again. ${codesHelp}`),
  Command.withShortDescription("Renew a lease")
)

const revoke = Command.make("revoke", { ...EndpointFlags.store, json, id }, ({ id, json, ...nodes }) =>
  Effect.andThen(
    Store.use(nodes, (kv) => kv.leases.revoke(id)),
    printId(id, json)
  )
).pipe(
  Command.withDescription(`End a lease, and delete its keys. ${codesHelp}`),
  Command.withShortDescription("End a lease")
)

const list = Command.make(
  "list",
  { ...EndpointFlags.store, json: Flags.json('Print {"leases":["ID",...]}') },
  Effect.fnUntraced(function* ({ json, ...nodes }) {
    const leases = (yield* Store.use(nodes, (kv) => kv.leases.list)).map(Lease.formatId)
    if (json) return yield* Console.log(JSON.stringify({ leases }))
    yield* Effect.forEach(leases, (id) => StandardOutput.printLine(id), { discard: true })
  })
).pipe(
  Command.withDescription(`Print the ids of all leases, the oldest first. ${codesHelp}`),
  Command.withShortDescription("Print the ids of all leases")
)

const show = Command.make(
  "show",
  {
    ...EndpointFlags.store,
    json: Flags.json('Print {"lease":"ID","ttlMillis":N,"remainingMillis":N,"keys":[KEY,...]}'),
    id
  },
  Effect.fnUntraced(function* ({ id, json, ...nodes }) {
    const status = yield* Store.use(nodes, (kv) => kv.leases.get(id))
    if (json) return yield* Console.log(JSON.stringify({ ...status, lease: Lease.formatId(id) }))
    const [remaining, ttl] = [status.remainingMillis, status.ttlMillis].map((millis) => millis / 1000)
    yield* Console.log(`${remaining} of ${ttl} seconds remain`)
    yield* Effect.forEach(status.keys, (key) => StandardOutput.printLine(EntryText.ofText(key)), {
      discard: true
    })
  })
).pipe(
  Command.withDescription(
    `Print how long a lease lasts if it is not renewed, and its keys, one on each line. ${codesHelp}`
  ),
  Command.withShortDescription("Show the time and the keys of a lease")
)

export const lease = Command.make("lease").pipe(
  Command.withDescription("Leases, with which keys end. A script that uses one has to renew it."),
  Command.withShortDescription("Grant, renew, end and show leases"),
  Command.withSubcommands([grant, renew, revoke, list, show]),
  Command.withExamples([
    {
      command: "lease=$(effect-raft lease grant 60) && effect-raft put workers/7 ready --lease $lease",
      description: "The key is deleted after a minute without `effect-raft lease renew $lease`"
    }
  ])
)
