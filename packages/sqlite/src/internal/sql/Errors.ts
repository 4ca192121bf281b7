/** Classifies the errors of `node:sqlite`, and converts them for handlers. */
import { isBuiltIn, isShortage } from "@effect-raft/core/unstable"
import { ConstraintViolated } from "./Sql.ts"
import { isResultTooLarge } from "./Values.ts"

const codeOf = (cause: unknown): number | undefined => (cause as { errcode?: number } | undefined)?.errcode

/** ERROR, TOOBIG, CONSTRAINT, MISMATCH, AUTH and RANGE follow from the statement and the rows. */
const deterministicCodes = new Set([1, 18, 19, 20, 23, 25])

/** LOCKED_VTAB: a statement writes an R*Tree while it reads it. */
const lockedByItself = 518

/** CORRUPT_VTAB. A damaged page of the file has another code. */
export const isVirtualTableCorrupt = (cause: unknown): boolean => codeOf(cause) === 267

/** Whether an exception says something about this node, such as its disk or memory, and may not occur on the others. */
export const isFault = (cause: unknown): boolean => {
  const code = codeOf(cause)
  return code === undefined
    ? isShortage(cause)
    : !deterministicCodes.has(code & 0xff) && code !== lockedByItself
}

/** By SQLite's extended result codes. */
const constraintKinds: Readonly<Record<number, ConstraintViolated["kind"]>> = {
  275: "Check",
  787: "ForeignKey",
  1299: "NotNull",
  1555: "Unique",
  1811: "Trigger",
  2067: "Unique",
  2579: "Unique",
  3091: "Type"
}

/** SQLite's code if a handler sees this exception as `ConstraintViolated`, and otherwise 0. */
export const violationOf = (cause: unknown): number => {
  const code = codeOf(cause) ?? 0
  return code in constraintKinds ? code : 0
}

/** What a handler sees of an exception that is not a fault. */
export const toError = (cause: unknown, method: string | undefined): unknown => {
  if (isResultTooLarge(cause) && method !== undefined && !isBuiltIn(method))
    return new Error(`in ${method}, ${cause.message}`, { cause })
  if (!(cause instanceof Error)) return cause
  const { message } = cause
  const kind = constraintKinds[codeOf(cause) ?? 0]
  if (kind === undefined) return cause
  // ON DELETE RESTRICT has the code of a trigger.
  if (message === "FOREIGN KEY constraint failed")
    return new ConstraintViolated({ kind: "ForeignKey", constraint: "" })
  const prefix = /^[A-Z ]+ constraint failed: |^cannot store \w+ value in \w+ column /
  return new ConstraintViolated({
    kind,
    constraint: kind === "Trigger" ? message : message.replace(prefix, "")
  })
}
