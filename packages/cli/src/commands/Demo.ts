/**
 * `effect-raft demo`: the same as `up` on a terminal, and a scripted failover otherwise.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stdio from "effect/Stdio"
import * as Command from "effect/cli/Command"
import { misuse } from "../ExitCode.ts"
import * as ClusterPlan from "../cluster/ClusterPlan.ts"
import * as Ports from "../cluster/Ports.ts"
import * as Story from "../story/Story.ts"
import * as StoryKeys from "../story/StoryKeys.ts"
import * as Up from "./Up.ts"

export const demo = Command.make(
  "demo",
  Up.flags,
  Effect.fnUntraced(function* (input) {
    const stdio = yield* Stdio.Stdio
    const watched = (yield* stdio.stdinIsTerminal) && (yield* stdio.stdoutIsTerminal)
    yield* watched ? Up.upHandler(input) : tellStory(input)
  })
).pipe(
  Command.validate(Up.validateTiming),
  Command.withDescription(
    "On a terminal, the same as `effect-raft up`. If standard input or output is a pipe or a file, it shows a failover: " +
      "start the nodes, write the key=value lines from standard input (or a built-in list), read them from another node, " +
      "kill the leader with SIGKILL, read the data from the other nodes, restart the killed node, and stop. It uses free " +
      "ports and a temporary directory unless flags are given. Exit codes: 0 all checks passed; 1 a check failed; 2 wrong usage."
  ),
  Command.withShortDescription("Show a failover, or start a cluster on a terminal")
)

const tellStory = Effect.fnUntraced(function* (input: Up.LocalCluster) {
  if (Option.exists(input.nodes, (count) => count < Story.fewestNodes)) {
    return yield* misuse(
      `--nodes must be at least ${Story.fewestNodes}: the demo kills a node and continues with the others`
    )
  }
  const keys = yield* StoryKeys.read
  const plan = yield* Up.planOf(input, {
    directory: Option.isNone(input.directory) ? yield* ClusterPlan.temporaryDirectory : input.directory.value,
    basePort: (nodes) => Ports.reserve((base) => ClusterPlan.portsFrom(base, nodes))
  })
  yield* Story.tell(plan, keys, Up.serveFlags(input))
}, Effect.scoped)
