/**
 * Makes the implementation of a state machine from its definition: its codecs and running copies.
 *
 * A command has the binary encoding of a tagged union. A reply begins with a byte that says whether the success or the
 * error of the command follows. Only the caller knows the command and therefore the schema, so a reply that comes from
 * another process or through a session stays encoded until `resultOf` decodes it.
 */
import * as Bytes from "effect/Bytes"
import * as Schema from "effect/Schema"
import {
  type ApplyMeta,
  binaryCodec,
  type BinaryCodec,
  type Instance,
  type RemoteMachine,
  restoration,
  type Subscription,
  verified
} from "../model/Machine.ts"
import type { Codecs, PlainSchema, Structure } from "./Definition.ts"
import { History, type Update } from "./History.ts"
import type { ReplayedMachine } from "./StateReplay.ts"
import { attempt, encoded } from "./Reducer.ts"
import * as RemoteStreams from "./RemoteStreams.ts"

/** A command or query as a value. */
export interface Tagged {
  readonly _tag: string
}

/** The result of a command. */
export interface CommandResult {
  readonly tag: string
  readonly isError: boolean
  readonly value: unknown
}

/** A result, or the encoded one, which comes from another process or through a session. */
export type Reply = CommandResult | Uint8Array

/** A definition without its types. */
export interface AnyDefinition {
  readonly state: PlainSchema | Structure<unknown>
  readonly initial: unknown
  readonly version?: number
  readonly commands: Readonly<Record<string, AnyCommand>>
  readonly queries?: Readonly<Record<string, AnyQuery>>
  readonly upgrade?: (state: unknown, versions: { readonly from: number; readonly to: number }) => unknown
  readonly codecs?: Codecs<Tagged>
}

export interface AnySchemas {
  readonly payload?: Schema.Struct.Fields
  readonly success?: PlainSchema
  readonly error?: PlainSchema
}

interface AnyCommand extends AnySchemas {
  readonly since?: number
  readonly apply: (
    state: unknown,
    payload: object,
    meta: ApplyMeta
  ) => { readonly state?: unknown; readonly success?: unknown; readonly error?: unknown }
}

interface AnyQuery extends Omit<AnySchemas, "error"> {
  readonly read: (state: unknown, payload: object) => unknown
}

/** What nodes and clients need (`machine`), and what the methods of the service need. */
export interface Implementation {
  readonly machine: RemoteMachine<Tagged, Reply, History<unknown>, Tagged, Uint8Array>
  /** For subscribers to `changes`, which apply the commands to a copy of the state themselves. */
  readonly replayed: ReplayedMachine<unknown, Tagged>
  readonly initial: () => unknown
  /** Applies a command, as every node does. */
  readonly apply: (
    state: unknown,
    command: Tagged,
    meta: ApplyMeta
  ) => { readonly state: unknown; readonly result: CommandResult }
  /** The result of a reply to the command with this tag. */
  readonly resultOf: (tag: string, reply: Reply) => CommandResult
  /** Makes payloads of a command or query: adds the constructor defaults. Throws if a payload is invalid. */
  readonly payloadMaker: (tag: string) => (payload: object | undefined) => object
  /** The encoded answer to a query. */
  readonly answer: (state: unknown, query: Tagged) => Uint8Array
  readonly decodeAnswer: (tag: string, bytes: Uint8Array) => unknown
  /** Decodes an item of the subscription for `changes`. */
  readonly decodeUpdate: (bytes: Uint8Array) => Update<unknown>
}

/** The query for the whole state, which every machine with a Schema has. */
export const stateQuery = "~State"

const reservedNames = ["state", "changes"]

const isSchema = (state: AnyDefinition["state"]): state is PlainSchema => Schema.isSchema(state)

const noValue: BinaryCodec<unknown> = { encode: () => new Uint8Array(0), decode: () => undefined }

const codecOf = (schema: PlainSchema | undefined): BinaryCodec<unknown> =>
  schema === undefined ? noValue : binaryCodec(schema)

const unionOf = (definitions: Readonly<Record<string, AnySchemas>>) =>
  Schema.TaggedUnion(
    Object.fromEntries(Object.entries(definitions).map(([tag, { payload }]) => [tag, payload ?? {}]))
  ) as unknown as Schema.ConstraintCodec<Tagged, unknown>

export const make = (name: string, definition: AnyDefinition): Implementation => {
  const { commands, queries = {}, state: form } = definition
  expectFreeNames(name, [...Object.keys(commands), ...Object.keys(queries)])
  const version = Math.max(definition.version ?? 0, ...Object.values(commands).map(({ since }) => since ?? 0))
  const command = verified(definition.codecs?.command ?? binaryCodec(unionOf(commands)))
  const replies = new Map(
    Object.entries(commands).map(([tag, { error, success }]) => [
      tag,
      { success: codecOf(success), error: codecOf(error) }
    ])
  )
  const initial = () => (isSchema(form) ? definition.initial : (definition.initial as () => unknown)())
  const upgrade: ReplayedMachine<unknown, Tagged>["upgrade"] = (state, versions) =>
    definition.upgrade?.(state, versions) ?? state

  const apply: Implementation["apply"] = (state, { _tag: tag, ...payload }, meta) => {
    const outcome = withoutStackTraces(() => commands[tag]!.apply(state, payload, meta))
    return outcome.error === undefined
      ? { state: outcome.state, result: { tag, isError: false, value: outcome.success } }
      : { state, result: { tag, isError: true, value: outcome.error } }
  }

  const answers = new Map(Object.entries(queries).map(([tag, { success }]) => [tag, codecOf(success)]))
  answers.set(stateQuery, codecOf(isSchema(form) ? form : undefined))
  const query = binaryCodec(unionOf({ ...queries, [stateQuery]: {} }))
  const read = (state: unknown, { _tag: tag, ...payload }: Tagged) =>
    tag === stateQuery ? state : queries[tag]!.read(state, payload)
  const answer: Implementation["answer"] = (state, asked) =>
    answers.get(asked._tag)!.encode(read(state, asked))

  return {
    apply,
    initial,
    answer,
    replayed: {
      version,
      decode: command.decode,
      upgrade,
      apply: (state, given, meta) => apply(state, given, meta).state
    },
    resultOf: (tag, reply) => {
      if (!(reply instanceof Uint8Array)) return reply
      const isError = reply[0] === 1
      const codec = replies.get(tag)![isError ? "error" : "success"]
      return { tag, isError, value: codec.decode(reply.subarray(1)) }
    },
    payloadMaker: (tag) => makerOf({ ...commands, ...queries }[tag]?.payload ?? {}),
    decodeAnswer: (tag, bytes) => answers.get(tag)!.decode(bytes),
    decodeUpdate: (bytes) => RemoteStreams.decodeUpdate(bytes, answers.get(stateQuery)!),
    machine: {
      name,
      version,
      command,
      sinceVersion: ({ _tag }) => commands[_tag]?.since ?? 0,
      reply: {
        encode: (reply) => {
          if (reply instanceof Uint8Array) return reply
          const body = replies.get(reply.tag)![reply.isError ? "error" : "success"].encode(reply.value)
          const bytes = new Uint8Array(1 + body.byteLength)
          bytes[0] = reply.isError ? 1 : 0
          bytes.set(body, 1)
          return bytes
        },
        decode: (bytes) => bytes.slice()
      },
      queries: { query, answer: { encode: (bytes) => bytes, decode: (bytes) => bytes } },
      ask: (history, bytes) => answer(history.state, query.decode(bytes)),
      make: () => instanceOf(form, { answer, apply, codecOfCommand: command, initial, query, upgrade })
    }
  }
}

const expectFreeNames = (name: string, tags: ReadonlyArray<string>): void => {
  for (const tag of tags) {
    if (reservedNames.includes(tag))
      throw new Error(
        `${name}: every machine has a method "${tag}"; use another name for the command or query`
      )
    if (tags.indexOf(tag) !== tags.lastIndexOf(tag))
      throw new Error(`${name}: "${tag}" is a command and a query; use two names`)
  }
}

const makerOf = (fields: Schema.Struct.Fields) => {
  const schema = Schema.Struct(fields)
  return (payload: object = {}): object => schema.make(payload as never)
}

/** V8 has this property; elsewhere it has no effect. */
const errors = Error as { stackTraceLimit?: number | undefined }

/** An error that a handler returns is a reply. Its stack trace is not used, and costs more than the command. */
const withoutStackTraces = <A>(handle: () => A): A => {
  const { stackTraceLimit } = errors
  errors.stackTraceLimit = 0
  try {
    return handle()
  } finally {
    errors.stackTraceLimit = stackTraceLimit
  }
}

const instanceOf = (
  form: AnyDefinition["state"],
  {
    answer,
    apply,
    codecOfCommand,
    initial,
    query,
    upgrade
  }: Pick<Implementation, "answer" | "apply" | "initial"> &
    Pick<ReplayedMachine<unknown, Tagged>, "upgrade"> & {
      readonly codecOfCommand: BinaryCodec<Tagged>
      readonly query: BinaryCodec<Tagged>
    }
): Instance<Tagged, Reply, History<unknown>> => {
  const history = new History<unknown>(initial())
  const codec = isSchema(form) ? verified(binaryCodec(form)) : undefined
  const applyCommand: Implementation["apply"] =
    codec === undefined
      ? apply
      : (state, command, meta) => attempt(() => apply(state, command, meta), command._tag)
  let latest: { query: Uint8Array; index: number; version: number; answer: Uint8Array } | undefined
  /** Most streams have the same query, so its answer is computed once. */
  const answerNow = (bytes: Uint8Array, asked: Tagged): Uint8Array => {
    const { index, state, version } = history
    if (latest?.index !== index || latest.version !== version || !Bytes.Equivalence(latest.query, bytes))
      latest = { query: bytes, index, version, answer: answer(state, asked) }
    return latest.answer
  }
  const open = (request: Uint8Array): Subscription["next"] => {
    const requested = RemoteStreams.request.decode(request)
    if (requested._tag === "Answers") {
      const asked = query.decode(requested.query)
      return RemoteStreams.openAnswers(history, () => answerNow(requested.query, asked), requested.after)
    }
    if (codec === undefined)
      throw new Error("the state has no Schema, so only answers to queries can be replayed")
    return RemoteStreams.openChanges(history, codec, requested)
  }
  return {
    apply: (command, meta, bytes) => {
      const { result, state } = applyCommand(history.state, command, meta)
      if (result.isError) return result
      if (codec === undefined) history.mutate(state, meta)
      else if (state !== history.state) history.change(state, meta, bytes ?? codecOfCommand.encode(command))
      return result
    },
    view: () => history,
    snapshot: () => {
      const { state } = history
      // The state is encoded while the iterator is consumed, not now.
      return isSchema(form) ? { [Symbol.iterator]: () => encoded(codec!, state) } : form.snapshot(state)
    },
    restore: (origin) => {
      if (codec !== undefined)
        return restoration((bytes) => history.replace({ ...origin, state: codec.decode(bytes) }))
      const restoring = (form as Structure<unknown>).restore(origin.version)
      return {
        add: (piece) => restoring.add(piece),
        finish: () => history.replace({ ...origin, state: restoring.finish() })
      }
    },
    upgrade: (from, to) => history.upgrade(upgrade(history.state, { from, to }), to),
    subscribe: (request, onReady) => ({ next: open(request), close: history.onChange(onReady) })
  }
}
