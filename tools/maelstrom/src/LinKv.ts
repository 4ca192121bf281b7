/**
 * The store of Maelstrom's lin-kv workload. Every request gets exactly one answer.
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Message from "./Message.ts"

export interface LinKv {
  readonly answer: (request: Message.Request) => Effect.Effect<Message.Reply>
}

export const make = (options: {
  readonly machine: LinKvMachine["Service"]
  /** With "stale" the store is not linearizable, and a test must detect that. */
  readonly consistency: StateMachine.Consistency
}): LinKv => {
  const { machine, consistency } = options
  const answer = (request: Message.Request) => {
    const { key } = request
    switch (request.type) {
      case "read":
        return Effect.map(machine.Read({ key }, { consistency }), (text): Message.Reply =>
          text === null ? absent(key) : { type: "read_ok", value: Message.toValue(text) }
        )
      case "write":
        return Effect.as(machine.Write({ key, value: request.value }), { type: "write_ok" } as const)
      case "cas": {
        const { from, to, create_if_not_exists: createIfAbsent = false } = request
        return machine.CompareAndSet({ key, from, to, createIfAbsent }).pipe(
          Effect.as<Message.Reply>({ type: "cas_ok" }),
          Effect.catchTag("Mismatch", ({ found }) =>
            Effect.succeed(found === null ? absent(key) : different(key, found))
          )
        )
      }
    }
  }
  return { answer: (request) => Effect.catch(answer(request), (error) => Effect.succeed(failure(error))) }
}

const different = (key: string, found: string): Message.Reply =>
  Message.error(Message.preconditionFailed, `the key ${excerpt(key)} has the value ${excerpt(found)}`)

const absent = (key: string): Message.Reply =>
  Message.error(Message.keyDoesNotExist, `the key ${excerpt(key)} has no value`)

const failure = (error: RaftError): Message.Reply => Message.error(Message.ofRaftError(error), error.message)

const excerptLength = 60

const excerpt = (text: string): string =>
  text.length > excerptLength ? `${text.slice(0, excerptLength)}…` : text

/** Keys and values are canonical JSON texts. */
export class LinKvMachine extends StateMachine.Service<LinKvMachine>()("effect-raft/maelstrom/LinKv", {
  state: Schema.HashMap(Schema.String, Schema.String),
  initial: HashMap.empty(),
  commands: {
    Write: {
      payload: { key: Schema.String, value: Schema.String },
      apply: (state, { key, value }) => ({ state: HashMap.set(state, key, value) })
    },
    CompareAndSet: {
      payload: { key: Schema.String, from: Schema.String, to: Schema.String, createIfAbsent: Schema.Boolean },
      error: Schema.TaggedStruct("Mismatch", { found: Schema.NullOr(Schema.String) }),
      apply: (state, { createIfAbsent, from, key, to }) => {
        const found = Option.getOrNull(HashMap.get(state, key))
        return found === from || (found === null && createIfAbsent)
          ? { state: HashMap.set(state, key, to) }
          : { error: { _tag: "Mismatch", found } }
      }
    }
  },
  queries: {
    Read: {
      payload: { key: Schema.String },
      success: Schema.NullOr(Schema.String),
      read: (state, { key }) => Option.getOrNull(HashMap.get(state, key))
    }
  }
}) {}
