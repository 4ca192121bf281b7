/**
 * The store of Maelstrom's lin-kv workload. Every request gets exactly one answer.
 */
import type { Consistency, Raft } from "@effect-raft/core/internal/Raft"
import type { RaftError } from "@effect-raft/core/RaftError"
import * as Machine from "@effect-raft/core/internal/MachineClass"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Message from "./Message.ts"

export interface LinKv {
  readonly answer: (request: Message.Request) => Effect.Effect<Message.Reply>
}

export const make = (options: {
  readonly raft: Raft<LinKvCommand, LinKvReply, LinKvState>
  /** With "stale" the store is not linearizable, and a test must detect that. */
  readonly consistency: Consistency
}): LinKv => {
  const { raft, consistency } = options

  const read = (key: string) =>
    Effect.map(
      raft.read((state) => HashMap.get(state, key), { consistency }),
      Option.match({
        onNone: () => absent(key),
        onSome: (text): Message.Reply => ({ type: "read_ok", value: Message.toValue(text) })
      })
    )

  const write = (command: LinKvCommand) =>
    Effect.map(raft.propose(command), (reply) => describe(command, reply))

  return {
    answer: (request) =>
      Effect.catch(request.type === "read" ? read(request.key) : write(toCommand(request)), (error) =>
        Effect.succeed(failure(error))
      )
  }
}

const toCommand = (request: Exclude<Message.Request, { readonly type: "read" }>): LinKvCommand => {
  if (request.type === "write") return { _tag: "Write", key: request.key, value: request.value }
  const { key, from, to, create_if_not_exists: createIfAbsent = false } = request
  return { _tag: "CompareAndSet", key, from, to, createIfAbsent }
}

const describe = (command: LinKvCommand, reply: LinKvReply): Message.Reply => {
  switch (reply._tag) {
    case "Written":
      return { type: command._tag === "Write" ? "write_ok" : "cas_ok" }
    case "Absent":
      return absent(command.key)
    case "Different":
      return Message.error(
        Message.preconditionFailed,
        `the key ${excerpt(command.key)} has the value ${excerpt(reply.found)}`
      )
  }
}

const absent = (key: string): Message.Reply =>
  Message.error(Message.keyDoesNotExist, `the key ${excerpt(key)} has no value`)

const failure = (error: RaftError): Message.Reply => Message.error(Message.ofRaftError(error), error.message)

const excerptLength = 60

const excerpt = (text: string): string =>
  text.length > excerptLength ? `${text.slice(0, excerptLength)}…` : text

// Keys and values are canonical JSON texts.

export const LinKvCommand = Schema.TaggedUnion({
  Write: { key: Schema.String, value: Schema.String },
  /** `createIfAbsent`: also writes if the key does not exist. */
  CompareAndSet: {
    key: Schema.String,
    from: Schema.String,
    to: Schema.String,
    createIfAbsent: Schema.Boolean
  }
})
export type LinKvCommand = typeof LinKvCommand.Type

export const LinKvReply = Schema.TaggedUnion({
  Written: {},
  /** Nothing was changed: the key does not exist. */
  Absent: {},
  /** Nothing was changed: the key has the value `found`. */
  Different: { found: Schema.String }
})
export type LinKvReply = typeof LinKvReply.Type

const State = Schema.HashMap(Schema.String, Schema.String)
export type LinKvState = typeof State.Type

interface Applied {
  readonly state: LinKvState
  readonly reply: LinKvReply
}

const apply = (state: LinKvState, command: LinKvCommand): Applied => {
  if (command._tag === "Write") return write(state, command.key, command.value)
  const { key, from, to, createIfAbsent } = command
  const found = Option.getOrUndefined(HashMap.get(state, key))
  if (found === from || (found === undefined && createIfAbsent)) return write(state, key, to)
  return { state, reply: found === undefined ? { _tag: "Absent" } : { _tag: "Different", found } }
}

const write = (state: LinKvState, key: string, value: string): Applied => ({
  state: HashMap.set(state, key, value),
  reply: { _tag: "Written" }
})

/** The state machine; `LinKvMachine.Raft` is the service of its node. */
export class LinKvMachine extends Machine.Service<LinKvMachine>()("effect-raft/maelstrom/LinKv", {
  command: LinKvCommand,
  reply: LinKvReply,
  make: Machine.reducer<LinKvCommand, LinKvReply, LinKvState, unknown>({
    state: State,
    initial: HashMap.empty(),
    apply
  })
}) {}
