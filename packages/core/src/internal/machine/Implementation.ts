/**
 * Makes the implementation of a state machine from its definition: its codecs and running copies.
 *
 * A reply begins with a byte that says whether the success or the error of the command follows. Only the caller knows the
 * command and therefore the schema, so a reply that comes from another process or through a session stays encoded until
 * `resultOf` decodes it.
 */
import * as BinaryCodec from "../../BinaryCodec.ts"
import { type ApplyMeta, type RemoteMachine, type Subscription, verified } from "../model/Machine.ts"
import * as Codecs from "./Codecs.ts"
import type { AnySchemas, Tagged } from "./Codecs.ts"
import type { Cursor, PlainSchema, Structure } from "./Definition.ts"
import type { History, Update } from "./History.ts"
import * as Instance from "./Instance.ts"
import * as RemoteStreams from "./RemoteStreams.ts"
import type { ReplayedMachine } from "./StateReplay.ts"

export type { Tagged }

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
  readonly streams?: Readonly<Record<string, AnyStream>>
}

interface AnyCommand extends AnySchemas {
  readonly since?: number
  readonly apply: (
    state: unknown,
    payload: object,
    meta: ApplyMeta
  ) => { readonly state?: unknown; readonly success?: unknown; readonly error?: unknown }
}

interface AnyQuery extends AnySchemas {
  readonly read: (state: unknown, payload: object) => unknown
}

interface AnyStream extends Omit<AnySchemas, "error"> {
  readonly open: (state: unknown, payload: object, onReady: () => void) => Cursor<unknown>
}

/** What nodes and clients need (`machine`), and what the methods of the service need. */
export interface Implementation {
  readonly machine: RemoteMachine<Tagged, Reply, History<unknown>, Tagged, Uint8Array>
  /** For subscribers to `changes`, which apply the commands to a copy of the state themselves. */
  readonly replayed: ReplayedMachine<unknown, Tagged>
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
  /** Decodes the answer to a query, or an item of a stream. */
  readonly decodeAnswer: (tag: string, bytes: Uint8Array) => Codecs.Exit
  /** The request that subscribes to a stream of the definition. */
  readonly streamRequest: (stream: Tagged) => Uint8Array
  readonly openStream: (state: unknown, payload: Uint8Array, onReady: () => void) => Subscription
  /** Decodes an item of the subscription for `changes`. */
  readonly decodeUpdate: (bytes: Uint8Array) => Update<unknown>
}

/** The query for the whole state, which every machine with a Schema has. */
export const stateQuery = "~State"

const reservedNames = ["state", "changes"]

export const make = (name: string, definition: AnyDefinition): Implementation => {
  const { commands, queries = {}, state: form, streams = {} } = definition
  checkDefinition(name, definition)
  const version = Math.max(definition.version ?? 0, ...Object.values(commands).map(({ since }) => since ?? 0))
  const command = verified(Codecs.ofMethods(name, "command", commands))
  const replies = new Map(Object.entries(commands).map(([tag, schemas]) => [tag, Codecs.ofExit(schemas)]))
  const upgrade: ReplayedMachine<unknown, Tagged>["upgrade"] = (state, versions) =>
    definition.upgrade?.(state, versions) ?? state

  const apply: Implementation["apply"] = (state, { _tag: tag, ...payload }, meta) => {
    const outcome = withoutStackTraces(() => commands[tag]!.apply(state, payload, meta))
    return outcome.error === undefined
      ? { state: outcome.state, result: { tag, isError: false, value: outcome.success } }
      : { state, result: { tag, isError: true, value: outcome.error } }
  }

  const answers = new Map(
    Object.entries({ ...queries, ...streams }).map(([tag, schemas]) => [tag, Codecs.ofAnswer(schemas)])
  )
  answers.set(stateQuery, Codecs.ofAnswer(Instance.isSchema(form) ? { success: form } : {}))
  const stateCodec = Codecs.ofSchema(Instance.isSchema(form) ? form : undefined)
  const query = Codecs.ofMethods(name, "query", { ...queries, [stateQuery]: {} })
  const stream = Codecs.ofMethods(name, "stream", streams)
  const read = (state: unknown, { _tag: tag, ...payload }: Tagged) =>
    tag === stateQuery ? state : queries[tag]!.read(state, payload)
  const answer: Implementation["answer"] = (state, asked) =>
    answers.get(asked._tag)!.encode(read(state, asked))

  const implementation: Implementation = {
    apply,
    streamRequest: (asked) => RemoteStreams.request.encode({ _tag: "Stream", payload: stream.encode(asked) }),
    openStream: (state, bytes, onReady) => {
      const { _tag: tag, ...payload } = stream.decode(bytes)
      const cursor = streams[tag]!.open(state, payload, onReady)
      const { encode } = answers.get(tag)!
      return {
        next: () => {
          const item = cursor.next()
          return item === undefined ? undefined : encode(item)
        },
        close: () => cursor.close()
      }
    },
    answer,
    replayed: {
      version,
      decode: command.decode,
      upgrade,
      apply: (state, given, meta) => apply(state, given, meta).state
    },
    resultOf: (tag, reply) =>
      reply instanceof Uint8Array ? { tag, ...replies.get(tag)!.decode(reply) } : reply,
    payloadMaker: (tag) => {
      const schema = Codecs.payloadOf({ ...commands, ...queries, ...streams }[tag]!)
      return (payload = {}) => schema.make(payload as never)
    },
    decodeAnswer: (tag, bytes) => answers.get(tag)!.decode(bytes),
    decodeUpdate: (bytes) => RemoteStreams.decodeUpdate(bytes, stateCodec),
    machine: {
      name,
      version,
      command,
      sinceVersion: ({ _tag }) => commands[_tag]?.since ?? 0,
      reply: {
        encode: (reply) => (reply instanceof Uint8Array ? reply : replies.get(reply.tag)!.encode(reply)),
        decode: (bytes) => bytes.slice()
      },
      queries: { query, answer: BinaryCodec.bytes },
      ask: (history, bytes) => answer(history.state, query.decode(bytes)),
      make: () =>
        Instance.make(
          implementation,
          form,
          Instance.isSchema(form) ? definition.initial : (definition.initial as () => unknown)()
        )
    }
  }
  return implementation
}

const checkDefinition = (name: string, { commands, queries, state, streams }: AnyDefinition): void => {
  const methods = [commands, queries, streams].flatMap((kind) => Object.entries<AnySchemas>(kind ?? {}))
  for (const [tag, schemas] of methods) {
    if (reservedNames.includes(tag))
      throw new Error(
        `${name}: every machine has a method "${tag}"; use another name for the command or query`
      )
    if (methods.filter(([other]) => other === tag).length > 1)
      throw new Error(`${name}: "${tag}" names more than one command, query or stream; use two names`)
    if ("_tag" in Codecs.payloadOf(schemas).fields)
      throw new Error(`${name}: the payload of "${tag}" has a field _tag, which holds the name; rename it`)
  }
  if (streams !== undefined && Instance.isSchema(state))
    throw new Error(
      `${name}: streams need a Structure as the state; with a Schema, use changes() of the machine or of a query`
    )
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
