/** `effect-raft snapshot` has one running node take a snapshot, through the admin API. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as EndpointFlags from "../flags/EndpointFlags.ts"
import * as Flags from "../flags/Flags.ts"
import * as Operator from "../client/Operator.ts"
import * as TerminalText from "../output/TerminalText.ts"

export const snapshot = Command.make(
  "snapshot",
  {
    ...EndpointFlags.httpNodes,
    json: Flags.json('Print {"nodeId":NAME,"index":NUMBER}'),
    node: Argument.String("node").pipe(
      Argument.withDescription("The node's name; by default the node at --endpoint, if that is a single URL"),
      Argument.optional
    )
  },
  Effect.fnUntraced(function* ({ json, node, ...nodes }) {
    const taken = yield* Operator.use(nodes, (admin) => admin.takeSnapshot(Option.getOrUndefined(node)))
    const text = `${taken.nodeId} has a snapshot up to index ${taken.index}`
    yield* Console.log(json ? TerminalText.toJson(taken) : TerminalText.escapeLines(text))
  })
).pipe(
  Command.withDescription(
    "Have one node take a snapshot now, to shorten its next start, or to check that its snapshots work again. The snapshot stays in " +
      "the node's directory; to save the data to a file, use `effect-raft backup`. The command waits until the " +
      "snapshot is durable, even beyond --timeout. Exit codes: 0 done, or the newest snapshot is up to date; 1 the snapshot failed; " +
      "2 wrong usage, or this client is not an operator; 3 the node does not answer, is not ready, or has no leader with which to check this client's permission."
  ),
  Command.withShortDescription("Have a node take a snapshot now")
)
