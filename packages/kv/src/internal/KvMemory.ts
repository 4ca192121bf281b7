/** One copy of the state machine without a cluster and without a log, for `Kv.layerMemory`. */
import type { LogIndex } from "@effect-raft/core/internal/model/LogIndex"
import type { Term } from "@effect-raft/core/internal/model/Term"
import { CommandTooLarge, RaftError } from "@effect-raft/core/RaftError"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import type { LocalNode } from "./KvLocal.ts"
import { defaultMaxCommandBytes } from "./machine/KvCommand.ts"
import { KvMachine } from "../KvMachine.ts"

export const make: Effect.Effect<LocalNode> = Effect.gen(function* () {
  const { machine } = KvMachine
  const instance = machine.make()
  const { epochMilliseconds: termStartMillis } = yield* DateTime.now
  let applied = 0
  return {
    propose: Effect.fnUntraced(function* (command) {
      const { epochMilliseconds } = yield* DateTime.now
      // A clock may be set back, but not the log's time.
      const timestampMillis = Math.max(epochMilliseconds, termStartMillis)
      // The codecs also copy what the caller may change later.
      const bytes = machine.command.encode(command)
      if (bytes.byteLength > defaultMaxCommandBytes) {
        const reason = new CommandTooLarge({ bytes: bytes.byteLength, maxBytes: defaultMaxCommandBytes })
        return yield* new RaftError({ reason })
      }
      applied += 1
      const meta = {
        index: applied as LogIndex,
        term: 1 as Term,
        timestampMillis,
        termStartMillis,
        uptimeMillis: timestampMillis - termStartMillis,
        machineVersion: 0
      }
      return machine.reply.decode(machine.reply.encode(instance.apply(machine.command.decode(bytes), meta)))
    }),
    read: (f) => Effect.sync(() => f(instance.view())),
    subscribe: (request) =>
      Stream.unwrap(
        Effect.gen(function* () {
          const ready = Latch.makeUnsafe()
          const subscription = yield* Effect.acquireRelease(
            Effect.sync(() => instance.subscribe!(request, () => void ready.openUnsafe())),
            (opened) => Effect.sync(() => opened.close())
          )
          // The latch opens while a command is applied, and resumes this fiber at once. The command must end first.
          const isReady = Effect.andThen(ready.await, Effect.yieldNow)
          const next: Effect.Effect<Uint8Array> = Effect.suspend(() => {
            ready.closeUnsafe()
            const item = subscription.next()
            return item === undefined ? Effect.andThen(isReady, next) : Effect.succeed(item)
          })
          return Stream.fromEffectRepeat(next)
        })
      )
  }
})
