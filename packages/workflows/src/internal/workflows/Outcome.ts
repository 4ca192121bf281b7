/**
 * Finds out from a stored reply how a workflow or a step has ended, and turns its result or error into text
 * for operators. This runs inside the state machine, which does not have the Schemas of the workflows.
 *
 * A reply may take 1 MiB, and every node classifies it while it applies a command. So {@link outcomeOf} does
 * not parse the JSON, but compares its beginning and its end with the forms that Effect's workflow engine
 * writes. The tests check that the engine still writes them.
 *
 * ```text
 * an exit                 {"_tag":"Success","value":VALUE} or {"_tag":"Failure","cause":CAUSE}
 * the body of a reply     the exit of the request's handler
 *
 * If the handler has succeeded, its VALUE is:
 *   for a deferred        an exit
 *   for a run or activity {"_tag":"Complete","exit":EXIT}
 *                         {"_tag":"Suspended",…}
 *                         {"_tag":"Suspended","cause":CAUSE,"failed":true}, after `SuspendOnFailure`
 * ```
 */
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import type { Reply, Request } from "../machine/Message.ts"
import type { State } from "./Views.ts"

export interface Outcome {
  readonly state: State
  /** JSON: the value if it has completed, the cause if it has failed; otherwise empty. */
  readonly json: string
}

const successPrefix = '{"_tag":"Success","value":'
const failurePrefix = '{"_tag":"Failure","cause":'
const completePrefix = '{"_tag":"Complete","exit":'
const suspendedOnFailurePrefix = '{"_tag":"Suspended","cause":'
const suspendedOnFailureSuffix = ',"failed":true}'
/** A cause is an array of reasons. This is how it starts if the first reason is an interruption. */
const interruptedCausePrefix = '[{"_tag":"Interrupt"'

/** The outcome of the request that stores a workflow's run, an activity or a deferred. */
export const outcomeOf = ({ endedMillis, replies, tag }: Request): Outcome => {
  const reply = replies.at(-1)
  if (endedMillis === null || reply === undefined) return { state: "running", json: "" }
  return outcomeOfReply(reply, tag)
}

/** Like {@link outcomeOf}, from the last reply to a request with this tag. */
export const outcomeOfReply = (reply: Pick<Reply, "body" | "isSuspended">, tag: string): Outcome => {
  // The handler itself has failed, for example because the payload could not be decoded.
  if (!reply.body.startsWith(successPrefix)) return outcomeOfExit(reply.body)
  const value = unwrap(reply.body, successPrefix)
  if (tag === "deferred") return outcomeOfExit(value)
  if (!reply.isSuspended) return outcomeOfExit(unwrap(value, completePrefix))
  if (!value.endsWith(suspendedOnFailureSuffix)) return { state: "suspended", json: "" }
  return { state: "failed", json: unwrap(value, suspendedOnFailurePrefix, suspendedOnFailureSuffix) }
}

const outcomeOfExit = (exit: string): Outcome => {
  if (!exit.startsWith(failurePrefix)) return { state: "completed", json: unwrap(exit, successPrefix) }
  const cause = unwrap(exit, failurePrefix)
  // The first reason is enough, because the engine removes the interruptions from a cause that has other
  // reasons.
  return cause.startsWith(interruptedCausePrefix)
    ? { state: "interrupted", json: "" }
    : { state: "failed", json: cause }
}

/**
 * Whether any reason of the failure is a defect. A string can't contain this text, because JSON escapes its
 * quotes. An error that wraps a cause with a defect counts too.
 */
export const hasDefect = ({ json, state }: Outcome): boolean =>
  state === "failed" && json.includes('{"_tag":"Die"')

/** The name of the error with which a runner suspends a blocked workflow (see `Blocking.ts`). */
export const blockedErrorName = "WorkflowBlocked"

const blockedPrefix = `[{"_tag":"Die","defect":{"name":"${blockedErrorName}"`

/** Whether the runner has blocked the workflow. If so, no error of a step has ended it. */
export const isBlocked = ({ json }: Outcome): boolean => json.startsWith(blockedPrefix)

/**
 * How that error's message begins if a step's result could not be saved. The text is stored, and a retry
 * finds the step by it, so it must never change.
 */
export const describeUnsavedResult = (stepName: string): string =>
  `the step "${stepName}" has run, but has no result`

/** Whether the workflow is blocked because the result of this step could not be saved. */
export const isBlockedByStep = ({ json }: Outcome, stepName: string): boolean => {
  const withoutClosingQuote = JSON.stringify(describeUnsavedResult(stepName)).slice(0, -1)
  return json.startsWith(`${blockedPrefix},"message":${withoutClosingQuote}`)
}

/** The text between a prefix and a suffix. It does not check that they are there. */
const unwrap = (json: string, prefix: string, suffix = "}"): string =>
  json.slice(prefix.length, -suffix.length)

// --- texts for operators --------------------------------------------------------------------------------

/** The result as JSON of at most `maxLength` characters; `null` unless the outcome has a value. */
export const resultOf = ({ json, state }: Outcome, maxLength: number): string | null => {
  const hasValue = state === "completed" && json !== "" && json !== "null"
  return hasValue ? truncate(json, maxLength) : null
}

/**
 * One answer can have hundreds of errors, and parsing long ones would be slow. So a cause that is longer than
 * this, and also longer than the requested text, is shown as raw JSON.
 */
const maxParsedLength = 16_000

/**
 * The error as text of at most `maxLength` characters; `null` unless the outcome is a failure. Each reason of
 * the cause starts a new line.
 */
export const errorOf = ({ json, state }: Outcome, maxLength: number): string | null => {
  if (state !== "failed") return null
  const isTooLongToParse = json.length > Math.max(maxParsedLength, maxLength)
  const reasons = isTooLongToParse ? undefined : parse(json)
  if (!Array.isArray(reasons)) return truncate(json, maxLength)
  const texts = reasons.map((reason) =>
    describeError(field(reason, "error") ?? field(reason, "defect") ?? reason)
  )
  return truncate(texts.join("\n"), maxLength)
}

/**
 * Formats an encoded error like `CardDeclined: no funds {"code":51}`. The title consists of its tag or name
 * and its message. The other fields follow as JSON, except for the stack.
 */
const describeError = (error: unknown): string => {
  if (typeof error === "string") return error
  if (!Predicate.isObject(error)) return stringify(error)
  const nameKey = typeof error["_tag"] === "string" ? "_tag" : "name"
  const titleKeys = [nameKey, "message"].filter((key) => typeof error[key] === "string")
  const title = titleKeys
    .map((key) => error[key])
    .filter((part) => part !== "")
    .join(": ")
  const otherFields = Object.entries(error).filter(([key]) => key !== "stack" && !titleKeys.includes(key))
  if (otherFields.length === 0 && title !== "") return title
  return `${title} ${stringify(Object.fromEntries(otherFields))}`.trim()
}

/** Shortens a text to `maxLength` characters, ending in "…". Half of a split surrogate pair is replaced. */
export const truncate = (text: string, maxLength: number): string =>
  text.length <= maxLength ? text : `${text.slice(0, maxLength - 1).toWellFormed()}…`

// --- JSON of any shape, without exceptions --------------------------------------------------------------

const decodeJson = Schema.decodeUnknownOption(Schema.fromJsonString(Schema.Unknown))

/** Parses JSON. Returns `undefined` if the text is not JSON. */
export const parse = (json: string): unknown => Option.getOrUndefined(decodeJson(json))

/** A property of a parsed value; `undefined` if the value is not an object or lacks it. */
export const field = (value: unknown, key: string): unknown =>
  Predicate.hasProperty(value, key) ? value[key] : undefined

const maxDepth = 64

/**
 * Like `JSON.stringify`, but replaces whatever is nested deeper than `maxDepth` with "…". `JSON.stringify`
 * throws if a value is nested too deeply for the stack. The size of the stack may differ between nodes, so a
 * command could then throw on some nodes and succeed on others.
 */
export const stringify = (value: unknown): string => JSON.stringify(limitDepth(value, maxDepth))

const limitDepth = (value: unknown, depth: number): unknown => {
  if (typeof value !== "object" || value === null) return value
  if (depth === 0) return "…"
  return Array.isArray(value)
    ? value.map((item) => limitDepth(item, depth - 1))
    : Object.fromEntries(Object.entries(value).map(([key, item]) => [key, limitDepth(item, depth - 1)]))
}
