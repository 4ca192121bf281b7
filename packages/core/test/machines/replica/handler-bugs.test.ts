/**
 * Tests who learns what about an exception in a handler. The node's log and callers in its process get the
 * stack trace, but remote callers must not. The exception's message may quote a caller's input, so the log
 * escapes it.
 *
 * The tests run real nodes in memory, and capture their logs.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { describe, expect, it } from "@effect/vitest"
import { Cause, Context, Effect, Layer, Schema } from "effect"
import { TestClock } from "effect/testing"
import * as RemoteStreams from "../../../src/internal/machines/live/RemoteStreams.ts"
import { RaftErrorSchema } from "../../../src/RaftError.ts"
import type { RaftNode } from "../../../src/RaftNode.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"

const payload = { text: Schema.String }
/** The bug in all handlers of this file. It always throws, with the caller's text in its message. */
const findPrice = ({ text }: { readonly text: string }): never => {
  throw new TypeError(`no price for ${text}`)
}

/** `Pay` and `Price` throw. `Order` succeeds, and schedules the job `Print`. */
class Till extends StateMachine.Service<Till>()("test/Till", {
  state: Schema.Int,
  initial: 0,
  jobs: { Print: { payload } },
  commands: {
    Pay: { payload, apply: (_, item) => findPrice(item) },
    Order: {
      payload,
      apply: (state, item, meta) => {
        meta.schedule("Print", item)
        return { state }
      }
    }
  },
  queries: { Price: { payload, success: Schema.Int, read: (_, item): number => findPrice(item) } }
}) {}

const structure: StateMachine.Structure<object> = {
  snapshot: () => [],
  restore: () => ({ add: () => undefined, finish: () => ({}) })
}

/**
 * Its state is a mutable `Structure`. A handler that throws may have left that half changed, so the node
 * stops.
 */
class Mutable extends StateMachine.Service<Mutable>()("test/Mutable", {
  state: structure,
  initial: () => ({}),
  commands: { Pay: { payload, apply: (_, item) => findPrice(item) } }
}) {}

/** Its `allow` rule throws, so no command of a client gets as far as its handler. */
class Guarded extends StateMachine.Service<Guarded>()("test/Guarded", {
  state: Schema.Int,
  initial: 0,
  allow: { operate: () => findPrice(hostile) },
  commands: { Touch: { apply: (state) => ({ state }) } }
}) {}

/**
 * Input that would forge a line of the stack trace, and has control characters that clear a terminal, break a
 * line or reverse the text.
 */
const hostile = { text: "x\n    at forged\r\u001b[2J\u009b\u2028\u202e" }
/** The message of the exception for `hostile`, as the log must show it. */
const escapedMessage = "no price for x\\n    at forged\\u000d\\u001b[2J\\u009b\\u2028\\u202e"
/** The line of a stack trace that points to the bug. */
const bugFrame = /at findPrice \(.*handler-bugs\.test\.ts.*:\d+/

/**
 * Builds a layer. `readLog` lets pending work finish, and returns the layer's log, split into single lines.
 */
const start = Effect.fnUntraced(function* <A, E>(layer: Layer.Layer<A, E>) {
  const logs = LogCapture.make()
  const services = yield* Layer.build(Layer.provide(layer, logs.layer))
  const readLog = Effect.map(TestClock.adjust(1), () => logs.lines.flatMap((text) => text.split("\n")))
  return { services, readLog }
})

describe("a bug that a call in the node's process meets", () => {
  it.effect(
    "a caller in the node's process sees where the handler threw, but the serialized error has no stack trace",
    () =>
      Effect.gen(function* () {
        const { services } = yield* start(Till.layerMemory)
        const till = Context.get(services, Till)
        const commandError = yield* Effect.flip(till.Pay({ text: "tea" }))
        expect(Cause.pretty(Cause.fail(commandError))).toContain("at the command Pay of test/Till")
        const queryError = yield* Effect.flip(till.Price({ text: "tea" }))
        for (const error of [commandError, queryError]) {
          expect(Cause.pretty(Cause.fail(error))).toMatch(bugFrame)
          const encoded = yield* Schema.encodeEffect(Schema.toCodecJson(RaftErrorSchema))(error)
          expect(JSON.stringify([encoded, error])).not.toMatch(/findPrice|stack/)
        }
      })
  )

  it.effect("a failed command is logged with its stack trace, and the caller's text is escaped", () =>
    Effect.gen(function* () {
      const { readLog, services } = yield* start(Till.layerMemory)
      yield* Effect.flip(Context.get(services, Till).Pay(hostile))
      const [message, command, topFrame] = yield* readLog
      expect(message).toContain(escapedMessage)
      expect(command).toBe("    at the command Pay of test/Till")
      expect(topFrame).toMatch(bugFrame)
    })
  )

  it.effect(
    "when the handler of a mutable state throws, the log has the stack trace and the escaped text",
    () =>
      Effect.gen(function* () {
        const { readLog, services } = yield* start(Mutable.layerMemory)
        const cause = yield* Effect.flip(Effect.sandbox(Context.get(services, Mutable).Pay(hostile)))
        expect(Cause.pretty(cause)).toMatch(bugFrame)
        const [message, command, topFrame] = yield* readLog
        expect(message).toContain(escapedMessage)
        expect(command).toBe("    at the command Pay of test/Mutable")
        expect(topFrame).toMatch(bugFrame)
      })
  )

  it.effect("a job that dies is logged with its stack trace and the escaped text", () =>
    Effect.gen(function* () {
      const jobs = Till.layerJobs({ Print: (item) => Effect.sync(() => findPrice(item)) })
      const { readLog, services } = yield* start(Layer.provideMerge(jobs, Till.layerMemory))
      yield* Context.get(services, Till).Order(hostile)
      const [message, topFrame] = yield* readLog
      expect(message).toContain(escapedMessage)
      expect(topFrame).toMatch(bugFrame)
    }).pipe(RaftTest.expectFailure("the job Print failed"))
  )
})

/**
 * Opens a connection as the node's listener would. Its `take` hands the node requests; answers are dropped.
 */
const connectAsRemoteClient = (node: Pick<RaftNode["Service"], "~clientService">, machineName: string) =>
  node["~clientService"].accept({ machineName, answer: () => {} })

describe("a remote client's call", () => {
  it.effect(
    "a query, live query or allow rule that throws for a remote client is logged at most five times a minute",
    () => {
      const logs = LogCapture.make()
      return Effect.gen(function* () {
        const cluster = yield* RaftTest.make([Till, Guarded], { size: 1 })
        // This read returns when the cluster is ready.
        yield* cluster.client(Till).state()
        const query = Till.internals.machine.query.encode({ _tag: "Price", ...hostile })
        const request = RemoteStreams.request.encode({ _tag: "Answers", query })
        const command = Guarded.internals.machine.command.encode({ _tag: "Touch" })
        const calls = [
          { machineName: Till.key, call: { _tag: "Query", consistency: "stale", query } },
          { machineName: Till.key, call: { _tag: "Subscribe", creditBytes: 1000, request } },
          { machineName: Guarded.key, call: { _tag: "Propose", command } }
        ] as const
        yield* cluster.advance("1 second")

        // Send each call six times at once, and then wait until the next minute.
        for (const { call, machineName } of calls) {
          const sixCopies = [1, 2, 3, 4, 5, 6].map((id) => ({ ...call, id }))
          connectAsRemoteClient(cluster.node("n1"), machineName).take(sixCopies)
          yield* cluster.advance("61 seconds")
          const logged = logs.lines.filter((line) => line.includes(escapedMessage))
          logs.clear()
          expect(logged).toEqual(Array(5).fill(expect.stringMatching(bugFrame)))
        }
      }).pipe(Effect.provide(logs.layer))
    }
  )

  it.effect("a client's request that cannot be decoded is logged without a stack trace", () => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Till)
      // This read returns when the cluster is ready.
      yield* cluster.client(Till).state()
      const garbage = Uint8Array.of(1, 2)
      const requestWithGarbageQuery = RemoteStreams.request.encode({ _tag: "Answers", query: garbage })
      connectAsRemoteClient(cluster.node("n1"), Till.key).take([
        { _tag: "Query", id: 1, consistency: "stale", query: garbage },
        { _tag: "Subscribe", id: 2, creditBytes: 1000, request: requestWithGarbageQuery },
        { _tag: "Subscribe", id: 3, creditBytes: 1000, request: garbage }
      ])
      yield* cluster.advance("1 second")
      const logged = logs.lines.filter((line) => line.includes("A client's call"))
      // A stack trace would add further lines.
      expect(logged).toEqual(Array(3).fill(expect.not.stringContaining("\n")))
    }).pipe(Effect.provide(logs.layer))
  })
})
