/**
 * A state machine without a cluster: one replica in memory, without a log.
 */
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import { RaftConfig } from "../../RaftConfig.ts"
import { CommandTooLarge, fromReason, InvalidCommand, messageOf } from "../../RaftError.ts"
import type { LogEntry } from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import { CommandFailed } from "../model/Machine.ts"
import * as Term from "../model/Term.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import * as Replica from "../node/Replica.ts"
import * as Changes from "./Changes.ts"
import type { History } from "./History.ts"
import type { Implementation, Reply } from "./Implementation.ts"
import { type Access, localQueries } from "./Methods.ts"

/** Creates the replica, with the default limits of a node. Tokens have no effect. */
export const make = (implementation: Implementation): Access => {
  const { command: codec, reply: replyCodec } = implementation.machine
  const replica = Replica.make(implementation.machine)
  const { maxCommandBytes: maxBytes } = RaftConfig.make({})
  let last = LogIndex.zero
  const apply = (entry: Pick<LogEntry, "kind" | "payload" | "timestampMillis">) => {
    last = LogIndex.plus(last, 1)
    return replica.apply({ ...entry, index: last, term: Term.next(Term.zero) })
  }
  const read = <A>(f: (history: History<unknown>) => A) => Effect.sync(() => f(replica.view()))
  const { version } = implementation.replayed
  if (version > 0) apply({ kind: "Upgrade", payload: UpgradeEntry.toPayload(version), timestampMillis: 0 })
  return {
    propose: Effect.fnUntraced(function* (command) {
      const { epochMilliseconds: timestampMillis } = yield* DateTime.now
      const payload = yield* Effect.try({
        try: () => codec.encode(command),
        catch: (cause) => fromReason(new InvalidCommand({ detail: messageOf(cause) }))
      })
      if (payload.byteLength > maxBytes)
        return yield* fromReason(new CommandTooLarge({ bytes: payload.byteLength, maxBytes }))
      const result = apply({ kind: "Command", payload, timestampMillis })
      const reply =
        result instanceof CommandFailed ? result : Replica.encodeReply(replyCodec, last, result as Reply)
      return reply instanceof CommandFailed ? yield* fromReason(reply) : reply
    }),
    ...localQueries(implementation, read, maxBytes),
    changes: (after) => Changes.fromNode(implementation, after, read),
    attributes: () => ({})
  }
}
