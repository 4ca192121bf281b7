/**
 * A state machine without a cluster: one replica in memory, without a log.
 */
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import { ResolvedConfig } from "../model/ResolvedConfig.ts"
import { CommandTooLarge, fromReason, type RaftError } from "../../RaftError.ts"
import type { LogEntry } from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import { CommandFailed, type Subscribe } from "../model/Machine.ts"
import * as Term from "../model/Term.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import * as Replica from "../node/Replica.ts"
import * as Changes from "./Changes.ts"
import { tryCommand, tryQuery } from "./Channel.ts"
import * as HandlerChecks from "./HandlerChecks.ts"
import type { History } from "./History.ts"
import type { Implementation, Reply } from "./Implementation.ts"
import { type Access, localQueries } from "./Methods.ts"

/** Creates the replica, with the default limits of a node. Tokens have no effect. A mistake of a handler is a defect. */
export const make = Effect.fnUntraced(function* (implementation: Implementation): Effect.fn.Return<Access> {
  const { machine } = implementation
  const { command: codec, reply: replyCodec } = machine
  const mistakes: Array<string> = []
  const checks = {
    machineName: machine.name,
    isImmutable: implementation.isImmutable,
    onMistake: (message: string) => void mistakes.push(message)
  }
  const replica = Replica.make({ ...machine, make: () => HandlerChecks.around(machine.make(), checks) })
  const { maxCommandBytes: maxBytes } = ResolvedConfig.make({})
  let last = LogIndex.zero
  // A clock may be set back, but not the log's time.
  let timestampMillis = (yield* DateTime.now).epochMilliseconds
  const apply = (entry: Pick<LogEntry, "kind" | "payload">) => {
    last = LogIndex.plus(last, 1)
    const result = replica.apply({ ...entry, timestampMillis, index: last, term: Term.next(Term.zero) })
    if (mistakes.length > 0) throw new Error(mistakes.splice(0)[0])
    return result
  }
  const read = <A>(f: (history: History<unknown>) => A) => Effect.sync(() => f(replica.view()))
  const { version } = implementation
  if (version > 0) apply({ kind: "Upgrade", payload: UpgradeEntry.toPayload(version) })
  return {
    propose: Effect.fnUntraced(function* (command) {
      timestampMillis = Math.max(timestampMillis, (yield* DateTime.now).epochMilliseconds)
      const payload = yield* tryCommand(() => codec.encode(command))
      if (payload.byteLength > maxBytes)
        return yield* fromReason(new CommandTooLarge({ bytes: payload.byteLength, maxBytes }))
      const result = apply({ kind: "Command", payload })
      if (result instanceof CommandFailed) yield* Effect.logError(result.message)
      const reply =
        result instanceof CommandFailed ? result : Replica.encodeReply(replyCodec, last, result as Reply)
      return reply instanceof CommandFailed ? yield* fromReason(reply) : reply
    }),
    ...localQueries(implementation, read, maxBytes),
    changes: (after) => Changes.fromNode(implementation, after, read),
    subscribe: ({ request }) => Stream.unwrap(itemsOf(replica.subscribe!, request)),
    attributes: () => ({})
  }
})

const itemsOf = Effect.fnUntraced(function* (subscribe: Subscribe, request: () => Uint8Array) {
  const ready = Latch.makeUnsafe()
  const subscription = yield* Effect.acquireRelease(
    tryQuery(() => subscribe(request(), () => void ready.openUnsafe())),
    (opened) => Effect.sync(() => opened.close())
  )
  // The latch opens while a command is applied, and resumes this fiber at once. The command must end first.
  const isReady = Effect.andThen(ready.await, Effect.yieldNow)
  const next: Effect.Effect<Uint8Array, RaftError> = Effect.flatMap(
    tryQuery(() => {
      ready.closeUnsafe()
      return subscription.next()
    }),
    (item) => (item === undefined ? Effect.andThen(isReady, next) : Effect.succeed(item))
  )
  return Stream.fromEffectRepeat(next)
})
