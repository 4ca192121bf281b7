/** The command line of a node. */
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as CliError from "effect/cli/CliError"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as MaelstromNode from "./MaelstromNode.ts"

/** Node's timers fire at once if they are longer than 2^31 - 1 ms. */
const maxMillis = 1_000_000_000

const millis = (name: string, byDefault: number, description: string) =>
  Flag.Int(name).pipe(
    Flag.filter(
      (value) => value >= 1 && value <= maxMillis,
      () => `milliseconds, from 1 to ${maxMillis}`
    ),
    Flag.withMetavar("MILLIS"),
    Flag.withDescription(`${description}; ${byDefault} by default`),
    Flag.withDefault(byDefault)
  )

const flags = {
  directory: Flag.String("directory").pipe(
    Flag.withMetavar("DIR"),
    Flag.withDescription(
      "Store the data of each node in DIR/NODE_ID. Without this flag all data is in memory, and nodes must not be " +
        "restarted. Use an empty directory for each test"
    ),
    Flag.optional
  ),
  consistency: Flag.Literals("consistency", ["linearizable", "stale"]).pipe(
    Flag.withDescription(
      "stale reads the state of the node itself, which the test then reports as an error; linearizable by default"
    ),
    Flag.withDefault("linearizable")
  ),
  electionTimeoutMillis: millis(
    "election-timeout",
    500,
    "How long a follower waits for its leader, at least"
  ),
  heartbeatIntervalMillis: millis(
    "heartbeat",
    100,
    "The heartbeat interval, at most half of --election-timeout"
  ),
  requestTimeoutMillis: millis(
    "request-timeout",
    3000,
    "How long a request waits for a leader, and then for the leader's answer"
  )
}

const command = Command.make("maelstrom-node", flags, (input) =>
  Effect.scoped(MaelstromNode.run({ ...input, directory: Option.getOrUndefined(input.directory) }))
).pipe(
  Command.validate(({ electionTimeoutMillis, heartbeatIntervalMillis }) =>
    heartbeatIntervalMillis * 2 <= electionTimeoutMillis
      ? Effect.void
      : Effect.fail(
          new CliError.ValidationError({
            message: `--heartbeat (${heartbeatIntervalMillis}) must be at most half of --election-timeout (${electionTimeoutMillis})`
          })
        )
  ),
  Command.withDescription(
    "Run a node of a Maelstrom test (workload lin-kv). It reads messages from standard input and writes messages to " +
      "standard output, one JSON object per line, and stops when standard input ends."
  )
)

/** Runs a node with these flags. Standard output is the network, so the log goes to standard error. */
export const run = (args: ReadonlyArray<string>) =>
  Command.runWith(command, { version: "0.0.0" })(args).pipe(
    Effect.provide(Logger.layer([Logger.withConsoleError(Logger.formatLogFmt)]))
  )
