/**
 * The channel to a state machine without a cluster: one replica in memory, without a log.
 */
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import type { CheckedEntry } from "../calls/Proposals.ts"
import { ResolvedConfig } from "../model/ResolvedConfig.ts"
import { CommandFailed, fromReason, type RaftError } from "../../RaftError.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { CommandResult, Subscribe } from "../model/Machine.ts"
import * as Term from "../model/Term.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import * as ProposalCheck from "../node/ProposalCheck.ts"
import * as Replica from "../node/Replica.ts"
import { type Channel, invalidQuery, type LocalState } from "../calls/Channel.ts"
import { makeQuery } from "../server/LocalChannel.ts"
import * as HandlerChecks from "./HandlerChecks.ts"
import type { Implementation } from "./Implementation.ts"

/** Creates the replica, with the default limits of a node. Tokens have no effect. A mistake of a handler is a defect. */
export const make = Effect.fnUntraced(function* (implementation: Implementation): Effect.fn.Return<Channel> {
  const { machine } = implementation
  const violations: Array<string> = []
  const checks = {
    machineName: machine.name,
    isImmutable: implementation.isImmutable,
    onViolation: (message: string) => void violations.push(message)
  }
  const replica = Replica.make({ ...machine, make: () => HandlerChecks.around(machine.make(), checks) })
  const config = ResolvedConfig.make({})
  let last = LogIndex.zero
  // A clock may be set back, but not the log's time.
  let timestampMillis = (yield* DateTime.now).epochMilliseconds
  const apply = ({ decoded, ...entry }: CheckedEntry) => {
    last = LogIndex.plus(last, 1)
    const result = replica.apply(
      { ...entry, timestampMillis, index: last, term: Term.next(Term.zero) },
      decoded?.command
    )
    if (violations.length > 0) throw new Error(violations.splice(0)[0])
    return result
  }
  const { version } = implementation
  if (version > 0) apply({ kind: "Upgrade", payload: UpgradeEntry.toPayload(version) })
  const check = ProposalCheck.make({ config, machine, machineVersion: replica.version })
  const local: LocalState = {
    read: (f) => Effect.sync(() => f(replica.view())),
    view: replica.view,
    outdated: Effect.never
  }
  return {
    propose: Effect.fnUntraced(function* (payload) {
      timestampMillis = Math.max(timestampMillis, (yield* DateTime.now).epochMilliseconds)
      const checked = check({ kind: "Command", payload })
      if ("_tag" in checked) return yield* fromReason(checked)
      const result = apply(checked)
      if (result instanceof CommandFailed) yield* Effect.logError(result.message)
      const reply =
        result instanceof CommandFailed ? result : Replica.encodeReply(machine, last, result as CommandResult)
      return reply instanceof CommandFailed ? yield* fromReason(reply) : reply
    }),
    query: makeQuery(machine, local, config),
    subscribe: ({ request }) => Stream.unwrap(subscribeTo(replica.subscribe, request)),
    local: () => local
  }
})

const tryQuery = <A>(code: () => A) => Effect.try({ try: code, catch: invalidQuery })

const subscribeTo = Effect.fnUntraced(function* (subscribe: Subscribe, request: () => Uint8Array) {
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
