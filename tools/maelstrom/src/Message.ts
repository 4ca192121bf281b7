/**
 * Maelstrom's messages: one JSON object per line, with a sender, a receiver and a body with a `type`.
 *
 * Keys and values of lin-kv are any JSON. They are compared and stored as canonical texts: members sorted by name, no spaces.
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SchemaIssue from "effect/SchemaIssue"
import * as SchemaTransformation from "effect/SchemaTransformation"

/** Equal JSON values have the same canonical text. Throws if the value is nested too deeply. */
const canonicalText = (value: unknown): string => JSON.stringify(value, sortMembers)

const sortMembers = (_name: string, value: unknown): unknown =>
  typeof value !== "object" || value === null || Array.isArray(value)
    ? value
    : Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1)))

const decode = (value: unknown): Effect.Effect<string, SchemaIssue.InvalidValue> =>
  Effect.try({
    try: () => canonicalText(value),
    catch: () => new SchemaIssue.InvalidValue({ message: "the value is nested too deeply" })
  })

/** A JSON value as its canonical text. */
export const JsonText = Schema.Unknown.pipe(
  Schema.decodeTo(
    Schema.String,
    SchemaTransformation.transformEffect({
      decode,
      encode: (text: string) => Effect.sync((): unknown => JSON.parse(text))
    })
  )
)
export type JsonText = typeof JsonText.Type

/** The value of a canonical text. */
export const toValue = (text: JsonText): unknown => JSON.parse(text)

/** A body that is not decoded yet. */
export const Body = Schema.Record(Schema.String, Schema.Unknown)
export type Body = typeof Body.Type

/** One line. */
export const Envelope = Schema.Struct({ src: Schema.String, dest: Schema.String, body: Body })
export type Envelope = typeof Envelope.Type

/** The first message to a node: its name, and the names of all nodes. */
export const Init = Schema.Struct({
  type: Schema.Literal("init"),
  node_id: Schema.String,
  node_ids: Schema.Array(Schema.String)
})
export type Init = typeof Init.Type

const Read = Schema.Struct({ type: Schema.Literal("read"), key: JsonText })

const Write = Schema.Struct({ type: Schema.Literal("write"), key: JsonText, value: JsonText })

/** Writes `to` if the value is `from`, or if the key does not exist and `create_if_not_exists` is set. */
const Cas = Schema.Struct({
  type: Schema.Literal("cas"),
  key: JsonText,
  from: JsonText,
  to: JsonText,
  create_if_not_exists: Schema.optionalKey(Schema.Boolean)
})

/** A request of a client. */
export const Request = Schema.Union([Read, Write, Cas])
export type Request = typeof Request.Type

/** The type of the bodies that nodes send each other. */
export const peerType = "raft"

/** The answer of a node; `in_reply_to` is added when it is sent. */
export type Reply =
  | { readonly type: "init_ok" | "write_ok" | "cas_ok" }
  | { readonly type: "read_ok"; readonly value: unknown }
  | { readonly type: "error"; readonly code: number; readonly text: string }

export const error = (code: number, text: string): Reply => ({ type: "error", code, text })

/** The id of a request, which its answer repeats. */
export const messageId = (body: Body): number | undefined =>
  Number.isSafeInteger(body["msg_id"]) ? Number(body["msg_id"]) : undefined

// Maelstrom's error codes. After a definite error the operation has not taken effect and never will. After an indefinite one it
// may have, or may still do so.

/** Indefinite: no answer in time. */
const timeout = 0
/** Definite: a type of message that this node does not know. */
export const notSupported = 10
/** Definite: no leader, too many requests, not initialised, or stopping. */
export const temporarilyUnavailable = 11
/** Definite: the request is invalid. */
export const malformedRequest = 12
/** Indefinite: the node failed during the request. */
const crash = 13
/** Definite: the node cannot do it for another reason. */
export const abort = 14
/** Definite: the key does not exist. */
export const keyDoesNotExist = 20
/** Definite: the key has another value. */
export const preconditionFailed = 22

/** The error code for a failed call. */
export const ofRaftError = (error: RaftError): number => {
  switch (error.reason._tag) {
    case "OutcomeUnknown":
      return timeout
    case "CommandTooLarge":
    case "InvalidCommand":
      return malformedRequest
    default:
      return error.outcome === "unknown" ? crash : temporarilyUnavailable
  }
}
