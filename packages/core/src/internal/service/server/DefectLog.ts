/**
 * Logs the exceptions of queries, streams and `allow` that ran for remote clients. Clients get no stack trace, so the
 * node's log is the only place that can show file and line. The applier logs the exceptions of commands.
 */
import type { SpecificReason } from "../../../RaftError.ts"
import * as BoundedLog from "../../util/BoundedLog.ts"
import type { RunningNode } from "../node/RunningNode.ts"

/** Takes any reason for which a request has failed, and ignores those that no exception has caused. */
export type DefectLog = (machineName: string, reason: SpecificReason) => void

export const make = (node: Pick<RunningNode, "runFork">): DefectLog => {
  const warn = BoundedLog.make("Warn")
  return (machineName, reason) => {
    if (!isDefect(reason)) return
    const message = `A client's call to ${machineName} has failed: ${reason.message}`
    node.runFork(warn(machineName, message, reason.cause))
  }
}

const isDefect = (reason: SpecificReason): boolean =>
  reason._tag === "AccessDenied"
    ? reason.isDefect === true
    : reason._tag === "InvalidQuery" && reason.cause !== undefined
