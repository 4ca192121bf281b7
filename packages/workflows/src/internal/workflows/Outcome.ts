/**
 * Reads the replies of Effect's workflow engine without the schemas of the workflows.
 *
 * A reply may take 1 MiB, and each node classifies it while it applies a command. So the state is read from
 * the beginning of the JSON, and only errors of moderate size are parsed. The tests pin the engine's format.
 */
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import type { Request } from "../machine/Message.ts"
import type { State } from "./Views.ts"

export interface Outcome {
  readonly state: State
  /** JSON: the value if it has completed, the cause if it has failed; otherwise empty. */
  readonly json: string
}

const success = '{"_tag":"Success","value":'
const failure = '{"_tag":"Failure","cause":'
const complete = '{"_tag":"Complete","exit":'
const suspendedBy = '{"_tag":"Suspended","cause":'
const failedEnd = ',"failed":true}'

const inside = (json: string, start: string, end = "}"): string => json.slice(start.length, -end.length)

const ofExit = (exit: string): Outcome => {
  if (!exit.startsWith(failure)) return { state: "completed", json: inside(exit, success) }
  const cause = inside(exit, failure)
  // The engine removes the interruptions from a cause that has other reasons.
  return cause.startsWith('[{"_tag":"Interrupt"')
    ? { state: "interrupted", json: "" }
    : { state: "failed", json: cause }
}

/** Of a run, an activity or a deferred. */
export const outcomeOf = ({ endedMillis, replies, tag }: Request): Outcome => {
  const reply = replies.at(-1)
  if (endedMillis === null || reply === undefined) return { state: "running", json: "" }
  // The handler itself has failed, for example because the payload could not be decoded.
  if (!reply.body.startsWith(success)) return ofExit(reply.body)
  const value = inside(reply.body, success)
  if (tag === "deferred") return ofExit(value)
  if (!reply.isSuspended) return ofExit(inside(value, complete))
  return value.endsWith(failedEnd)
    ? { state: "failed", json: inside(value, suspendedBy, failedEnd) }
    : { state: "suspended", json: "" }
}

export const cut = (text: string, length: number): string =>
  text.length <= length ? text : `${text.slice(0, length - 1).toWellFormed()}…`

export const resultOf = ({ json, state }: Outcome, length: number): string | null =>
  state !== "completed" || json === "" || json === "null" ? null : cut(json, length)

const decodeJson = Schema.decodeUnknownOption(Schema.fromJsonString(Schema.Unknown))

/** `undefined` if the text is not JSON. */
export const parse = (json: string): unknown => Option.getOrUndefined(decodeJson(json))

export const field = (value: unknown, key: string): unknown =>
  Predicate.hasProperty(value, key) ? value[key] : undefined

/**
 * `JSON.stringify` throws if a value is nested too deeply for the stack, whose size may differ between nodes.
 */
export const stringify = (value: unknown): string => JSON.stringify(pruned(value, 64))

const pruned = (value: unknown, depth: number): unknown => {
  if (typeof value !== "object" || value === null) return value
  if (depth === 0) return "…"
  return Array.isArray(value)
    ? value.map((item) => pruned(item, depth - 1))
    : Object.fromEntries(Object.entries(value).map(([key, item]) => [key, pruned(item, depth - 1)]))
}

/** A page has hundreds of errors, so a longer one is shown as JSON. */
const maxParsedLength = 16_000

/** One line for each reason, such as `CardDeclined: no funds {"code":51}`. */
export const errorOf = ({ json, state }: Outcome, length: number): string | null => {
  if (state !== "failed") return null
  const reasons = json.length > Math.max(maxParsedLength, length) ? undefined : parse(json)
  if (!Array.isArray(reasons)) return cut(json, length)
  const texts = reasons.map((reason) => textOf(field(reason, "error") ?? field(reason, "defect") ?? reason))
  return cut(texts.join("\n"), length)
}

const textOf = (error: unknown): string => {
  if (typeof error === "string") return error
  if (!Predicate.isObject(error)) return stringify(error)
  const titles = [typeof error["_tag"] === "string" ? "_tag" : "name", "message"].filter(
    (key) => typeof error[key] === "string"
  )
  const title = titles.flatMap((key) => (error[key] === "" ? [] : [error[key]])).join(": ")
  const rest = Object.entries(error).filter(([key]) => key !== "stack" && !titles.includes(key))
  return rest.length === 0 && title !== "" ? title : `${title} ${stringify(Object.fromEntries(rest))}`.trim()
}
