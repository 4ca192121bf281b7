/**
 * `effect-raft lock NAME -- COMMAND` runs a command as a child process while it holds a lock in the key-value
 * store.
 *
 * The lock is tied to a lease, which this process keeps renewing. If the renewals fail, the child process is
 * stopped before the lease expires and somebody else can get the lock.
 *
 * The CLI exits with the child process's exit code. So that scripts can tell the two apart, its own failures
 * use the high codes of `ExitCode.ofLock`, and not the CLI's usual 1 to 4.
 */
import * as NodeOs from "node:os"
import { Kv } from "@effect-raft/kv/Kv"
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
import * as TerminalText from "../output/TerminalText.ts"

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
  /** Closed while the child process runs, and open before and after. */
  const childIdle = Latch.makeUnsafe(true)
  /**
   * Set when the child process exits. It stays `undefined` if the process is stopped because the lock was
   * lost.
   */
  let childExitCode: number | undefined
  /** Whether the lock was acquired, and so the command may have run. */
  let wasAcquired = false

  const runChild = ({ fencingToken }: Lock.Held) =>
    Effect.suspend(() => {
      childIdle.closeUnsafe()
      wasAcquired = true
      return Child.run({
        command,
        env: { EFFECT_RAFT_FENCING_TOKEN: String(fencingToken) },
        // Without a renewal, this process gives up its lease after 8/10 of the TTL, while the store keeps it
        // for at least 9/10. That leaves the child process a tenth of the TTL between SIGTERM and SIGKILL.
        graceMillis: ttlSeconds * 100
      })
    }).pipe(
      Effect.tap((code) =>
        Effect.sync(() => {
          childExitCode = code
        })
      ),
      Effect.ensuring(childIdle.open)
    )

  const runChildWithLock = Lock.withLock(name, {
    ttl: ttlSeconds * 1000,
    value,
    wait: Option.getOrElse(waitSeconds, () => Infinity) * 1000,
    onWait: (holder) =>
      Console.error(
        `effect-raft: waiting for ${TerminalText.escape(name)}, which is held by ${holder === "" ? "another process" : TerminalText.toJson(holder)}`
      )
  })(runChild).pipe(
    Effect.catchTag("KvError", ({ message, reason }) => {
      const codeIfNotRun = reason._tag === "LockBusy" ? ofLock.busy : ofLock.notRun
      return new CommandFailed({ message, exitCode: wasAcquired ? ofLock.lost : codeIfNotRun })
    })
  )

  // Before it takes the lock, the client waits up to `statusMillis` for all endpoints to confirm that they
  // belong to the same cluster. That is longer than other commands wait.
  const connectAndRun = Store.use(
    nodes,
    (kv) => Effect.provideService(runChildWithLock, Kv, kv),
    statusMillis
  ).pipe(Effect.mapError(withLockExitCode))
  // While the child process runs, a signal must not release the lock. The child process gets the signal too,
  // and this process waits until it has exited.
  const awaitChildIdle = Effect.map(childIdle.await, () => childExitCode)
  return Child.leaveSignalsTo(awaitChildIdle, connectAndRun)
}

/**
 * Replaces the CLI's usual exit codes, which are all below `ofLock.lost`, with `ofLock.notRun`. They occur if
 * the client fails before the command has run, for example because a certificate cannot be read.
 */
const withLockExitCode = ({ exitCode, message }: CommandFailed): CommandFailed =>
  new CommandFailed({ message, exitCode: exitCode < ofLock.lost ? ofLock.notRun : exitCode })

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
