/**
 * Chooses the exit code for an error that ends `NodeRaft.launch`. Two codes tell a supervisor, such as
 * systemd, that it should not start the node again. Every other failure exits with 1.
 *
 * When in doubt, a failure gets 1, because a needless restart only costs a line in the log, whereas a missing
 * one leaves the node down. For example, a port, a disk, a certificate file or an archive that is unavailable
 * now may be available at the next attempt.
 */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { HistoryChanged, RaftError, specificOf, StateDiverged } from "@effect-raft/core/RaftError"
import { TransportError } from "@effect-raft/core/RaftTransport"
import * as Config from "effect/Config"
import * as Runtime from "effect/Runtime"
import * as Schema from "effect/Schema"

/**
 * A setting is invalid, so a restart would fail in the same way. The CLI has the same code for wrong usage.
 */
const invalidSettingCode = 2

/**
 * The node's state differs from that of its peers, or of its own previous run. After a restart, it could
 * serve that wrong state until the states are next compared.
 */
const stateDivergedCode = 5

/**
 * Attaches the exit code to the error, where `runMain` finds it. An error that already has a code keeps it.
 */
export const assign = (error: unknown): void => {
  const code = codeOf(error)
  if (code !== undefined && !(Runtime.errorExitCode in (error as object)))
    Object.defineProperty(error, Runtime.errorExitCode, { value: code })
}

const codeOf = (error: unknown): number | undefined => {
  // A running node fails with a `RaftError` that wraps the reason. A layer fails with the reason itself.
  const reason = error instanceof RaftError ? specificOf(error.reason) : error
  if (reason instanceof StateDiverged || reason instanceof HistoryChanged) return stateDivergedCode
  const isInvalidSetting =
    error instanceof InvalidOptions ||
    // A `ConfigError` with another cause means that a source of settings, such as a file or a vault, could
    // not be read. That may be temporary.
    (error instanceof Config.ConfigError && Schema.isSchemaError(error.cause)) ||
    (error instanceof TransportError && error.reason._tag === "InvalidAddress")
  return isInvalidSetting ? invalidSettingCode : undefined
}
