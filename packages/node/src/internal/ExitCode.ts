/**
 * The exit codes by which a supervisor knows that it should not start a node again. Every other failure exits
 * with 1.
 *
 * When in doubt, a failure gets 1: a needless retry costs a line in the log, and a missing one leaves the
 * node down. A port, a disk, a certificate's file or an archive may be there at the next attempt.
 */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { HistoryChanged, RaftError, specificOf, StateDiverged } from "@effect-raft/core/RaftError"
import { TransportError } from "@effect-raft/core/RaftTransport"
import * as Config from "effect/Config"
import * as Runtime from "effect/Runtime"
import * as Schema from "effect/Schema"

/** The same as for wrong usage of the `effect-raft` command. */
const wrongSetting = 2
/** If the node is started again, it may serve its wrong state until the next comparison. */
const stateDiverged = 5

const codeOf = (error: unknown): number | undefined => {
  const reason = error instanceof RaftError ? specificOf(error.reason) : error
  if (reason instanceof StateDiverged || reason instanceof HistoryChanged) return stateDiverged
  const isWrongSetting =
    error instanceof InvalidOptions ||
    // The other cause is a source of settings that could not be read, such as a file or a vault.
    (error instanceof Config.ConfigError && Schema.isSchemaError(error.cause)) ||
    (error instanceof TransportError && error.reason._tag === "InvalidAddress")
  return isWrongSetting ? wrongSetting : undefined
}

/** Gives the error the code with which `runMain` exits, unless it has one. */
export const assign = (error: unknown): void => {
  const value = codeOf(error)
  if (value !== undefined && !(Runtime.errorExitCode in (error as object)))
    Object.defineProperty(error, Runtime.errorExitCode, { value })
}
