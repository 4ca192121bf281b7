/**
 * Logs the exceptions of queries, streams and `allow` that ran for remote clients. Clients get no stack trace, so the
 * node's log is the only place that can show file and line. The applier logs the exceptions of commands.
 */
import * as Effect from "effect/Effect"
import type { RaftErrorReason } from "../../RaftError.ts"
import * as ErrorText from "../model/ErrorText.ts"
import type { RunningNode } from "../node/RunningNode.ts"

/** A client can repeat a failing query thousands of times a second, which must not fill the disk. */
const quietMillis = 1000

/** Takes any reason for which a request has failed, and ignores those that no exception has caused. */
export type DefectLog = (machineName: string, reason: RaftErrorReason) => void

export const make = (node: Pick<RunningNode, "nowMillis" | "runFork">): DefectLog => {
  let loggedAtMillis = Number.NEGATIVE_INFINITY
  return (machineName, reason) => {
    if (!isDefect(reason) || node.nowMillis() - loggedAtMillis < quietMillis) return
    loggedAtMillis = node.nowMillis()
    const message = `A client's call to ${machineName} has failed: ${reason.message}`
    node.runFork(Effect.logWarning(ErrorText.format({ message, cause: reason.cause })))
  }
}

const isDefect = (reason: RaftErrorReason): boolean =>
  reason._tag === "AccessDenied"
    ? reason.isDefect === true
    : reason._tag === "InvalidQuery" && reason.cause !== undefined
