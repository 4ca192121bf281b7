/** `effect-raft lock`: runs a command while holding a lock. */
import * as NodeOs from "node:os"
import * as Lock from "@effect-raft/kv/Lock"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Child from "../Child.ts"
import * as EndpointFlags from "../flags/EndpointFlags.ts"
import { CommandFailed, ofLock } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import { type Nodes, statusMillis } from "../client/Operator.ts"
import * as Store from "../client/Store.ts"

const parameters = {
  ...EndpointFlags.httpNodes,
  ttlSeconds: Flags.secondsAtLeast("ttl", 1).pipe(
    Flag.withDescription(
      "How long others wait if this process is killed or loses its connection; 10 by default"
    ),
    Flag.withDefault(10)
  ),
  value: Flag.String("value").pipe(
    Flag.withMetavar("TEXT"),
    Flag.withDescription("What others see as the holder; by default the host name and the process id"),
    Flag.withDefault(`${NodeOs.hostname()} ${process.pid}`)
  ),
  name: Argument.String("name").pipe(Argument.withDescription("The name of the lock"))
}

interface Input extends Nodes {
  readonly ttlSeconds: number
  readonly value: string
  readonly name: string
  readonly command: ReadonlyArray<string>
  readonly waitSeconds: Option.Option<number>
}

const runLocked = ({ command, name, ttlSeconds, value, waitSeconds, ...nodes }: Input) => {
  /** Open while no command runs. */
  const idle = Latch.makeUnsafe(true)
  let exitCode: number | undefined
  let hasRun = false
  const run = ({ fencingToken }: Lock.Held) =>
    Effect.suspend(() => {
      idle.closeUnsafe()
      hasRun = true
      // It has to stop before the lease expires, on which this process relies for 4/5 of its time.
      return Child.run({
        command,
        env: { EFFECT_RAFT_FENCING_TOKEN: String(fencingToken) },
        graceMillis: ttlSeconds * 100
      })
    }).pipe(
      Effect.tap((code) => Effect.sync(() => (exitCode = code))),
      Effect.ensuring(idle.open)
    )
  const held = Lock.withLock(name, {
    ttl: ttlSeconds * 1000,
    value,
    wait: Option.getOrElse(waitSeconds, () => Infinity) * 1000,
    onWait: (holder) =>
      Console.error(
        `effect-raft: waiting for ${name}, which is held by ${holder === "" ? "another process" : JSON.stringify(holder)}`
      )
  })(run).pipe(
    Effect.catchTag("KvError", ({ message, reason }) => {
      const notRun = reason._tag === "LockBusy" ? ofLock.busy : ofLock.notRun
      return new CommandFailed({ message, exitCode: hasRun ? ofLock.lost : notRun })
    })
  )
  return Child.leaveSignalsTo(
    Effect.map(idle.await, () => exitCode),
    // The client itself fails before the command runs, for example because a certificate cannot be read.
    Effect.mapError(
      Store.run(nodes, held, statusMillis),
      ({ exitCode, message }) =>
        new CommandFailed({ message, exitCode: exitCode < ofLock.lost ? ofLock.notRun : exitCode })
    )
  )
}

const commandHelp =
  "Signals are forwarded to the command, and its exit code is passed on. EFFECT_RAFT_FENCING_TOKEN holds a number that " +
  "is higher than any earlier holder's: systems that the command writes to should reject lower tokens (docs/guides/store/locks.md). " +
  "If this process is killed with SIGKILL, the command keeps running even though others can acquire the lock. " +
  "In a terminal, signals from this process do not reach the command's children: the command must stop them itself. "

const codesHelp =
  "Exit codes: the command's own, if it exited on its own; 123 the lock was lost, and the command was stopped. " +
  "The command never ran: 124 the lock was not free within --wait; 126 it cannot be executed; 127 it was not found; " +
  "130 a signal interrupted the wait; 125 any other reason."

export const lock = Command.make(
  "lock",
  {
    ...parameters,
    waitSeconds: Flags.secondsAtLeast("wait", 0).pipe(
      Flag.withDescription(
        "How long to wait while another process holds the lock; 0 does not wait. By default there is no limit"
      ),
      Flag.optional
    ),
    command: Argument.String("command").pipe(
      Argument.withDescription("The command and its arguments, after --"),
      Argument.variadic({ min: 1 })
    )
  },
  runLocked
).pipe(
  Command.withDescription(
    "Wait for a lock, run a command, and release the lock. If the lock is lost because the nodes cannot be reached, the command is stopped: " +
      `with SIGTERM, and then with SIGKILL. ${commandHelp}${codesHelp}`
  ),
  Command.withShortDescription("Run a command while holding a lock"),
  Command.withExamples([
    { command: "effect-raft lock deploy -- ./deploy.sh", description: "One deployment at a time" },
    { command: "effect-raft lock backup --wait 0 -- ./backup.sh", description: "Skip if already running" }
  ])
)
