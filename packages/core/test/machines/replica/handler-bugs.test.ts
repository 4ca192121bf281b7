/** Who learns what about an exception in a handler. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { expect, it } from "@effect/vitest"
import { Cause, Context, Effect, Layer, Logger, Schema } from "effect"
import { TestClock } from "effect/testing"
import * as RemoteStreams from "../../../src/internal/machines/live/RemoteStreams.ts"
import { RaftErrorSchema } from "../../../src/RaftError.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const payload = { text: Schema.String }
const findPrice = ({ text }: { readonly text: string }): never => {
  throw new TypeError(`no price for ${text}`)
}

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

class Mutable extends StateMachine.Service<Mutable>()("test/Mutable", {
  state: structure,
  initial: () => ({}),
  commands: { Pay: { payload, apply: (_, item) => findPrice(item) } }
}) {}

const hostile = { text: "x\n    at forged\r\u001b[2J\u009b\u2028\u202e" }
const escaped = "no price for x\\n    at forged\\u000d\\u001b[2J\\u009b\\u2028\\u202e"
const frame = /at findPrice \(.*handler-bugs\.test\.ts.*:\d+/

/** Builds a layer, and collects the lines of its log. */
const start = Effect.fnUntraced(function* <A, E>(layer: Layer.Layer<A, E>) {
  const lines: Array<string> = []
  const logger = Logger.make(({ message }) => void lines.push(...String(message).split("\n")))
  const services = yield* Layer.build(Layer.provide(layer, Logger.layer([logger])))
  return { services, readLog: Effect.as(TestClock.adjust(1), lines) }
})

it.effect("a caller in the node's process sees machine, command and line, but cannot send them on", () =>
  Effect.gen(function* () {
    const till = Context.get((yield* start(Till.layerMemory)).services, Till)
    const ofCommand = yield* Effect.flip(till.Pay({ text: "tea" }))
    expect(Cause.pretty(Cause.fail(ofCommand))).toContain("at the command Pay of test/Till")
    for (const error of [ofCommand, yield* Effect.flip(till.Price({ text: "tea" }))]) {
      expect(Cause.pretty(Cause.fail(error))).toMatch(frame)
      const encoded = yield* Schema.encodeEffect(Schema.toCodecJson(RaftErrorSchema))(error)
      expect(JSON.stringify([encoded, error])).not.toMatch(/findPrice|stack/)
    }
  })
)

it.effect("a failed command is logged with its stack trace, and the caller's text is escaped", () =>
  Effect.gen(function* () {
    const { readLog, services } = yield* start(Till.layerMemory)
    yield* Effect.flip(Context.get(services, Till).Pay(hostile))
    const [message, command, place] = yield* readLog
    expect(message).toContain(escaped)
    expect(command).toBe("    at the command Pay of test/Till")
    expect(place).toMatch(frame)
  })
)

it.effect("a node that a Structure's handler stops logs the stack trace and the escaped text", () =>
  Effect.gen(function* () {
    const { readLog, services } = yield* start(Mutable.layerMemory)
    const cause = yield* Effect.flip(Effect.sandbox(Context.get(services, Mutable).Pay(hostile)))
    expect(Cause.pretty(cause)).toMatch(frame)
    const [message, command, place] = yield* readLog
    expect(message).toContain(escaped)
    expect(command).toBe("    at the command Pay of test/Mutable")
    expect(place).toMatch(frame)
  })
)

class Guarded extends StateMachine.Service<Guarded>()("test/Guarded", {
  state: Schema.Int,
  initial: 0,
  allow: { operate: () => findPrice(hostile) },
  commands: { Touch: { apply: (state) => ({ state }) } }
}) {}

it.effect("a query, live query or allow that throws for a client is logged, five times a minute", () => {
  const entries: Array<string> = []
  return Effect.gen(function* () {
    const cluster = yield* RaftTest.make([Till, Guarded], { size: 1 })
    yield* cluster.client(Till).state()
    const clientService = cluster.node(cluster.nodeIds[0]!)["~clientService"]
    const query = Till.internals.machine.query.encode({ _tag: "Price", ...hostile })
    const request = RemoteStreams.request.encode({ _tag: "Answers", query })
    const command = Guarded.internals.machine.command.encode({ _tag: "Touch" })
    const calls = [
      [Till.key, { _tag: "Query", consistency: "stale", query }],
      [Till.key, { _tag: "Subscribe", creditBytes: 1000, request }],
      [Guarded.key, { _tag: "Propose", command }]
    ] as const
    yield* cluster.advance("1 second")
    for (const [machineName, call] of calls) {
      clientService
        .accept({ machineName, answer: () => {} })
        .take([1, 2, 3, 4, 5, 6].map((id) => ({ ...call, id })))
      yield* cluster.advance("61 seconds")
      const logged = entries.splice(0).filter((entry) => entry.includes(escaped))
      expect(logged).toEqual(Array(5).fill(expect.stringMatching(frame)))
    }
  }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => void entries.push(String(message)))])))
})

it.effect("a job that dies is logged with its stack trace and the escaped text", () =>
  Effect.gen(function* () {
    const jobs = Till.layerJobs({ Print: (item) => Effect.sync(() => findPrice(item)) })
    const { readLog, services } = yield* start(Layer.provideMerge(jobs, Till.layerMemory))
    yield* Context.get(services, Till).Order(hostile)
    const [message, place] = yield* readLog
    expect(message).toContain(escaped)
    expect(place).toMatch(frame)
  }).pipe(RaftTest.expectFailure("the job Print failed"))
)

it.effect("a client's request that cannot be decoded is logged without a stack trace", () => {
  const entries: Array<string> = []
  return Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Till)
    yield* cluster.client(Till).state()
    const clientService = cluster.node(cluster.nodeIds[0]!)["~clientService"]
    const query = Uint8Array.of(1, 2)
    const request = RemoteStreams.request.encode({ _tag: "Answers", query })
    clientService.accept({ machineName: Till.key, answer: () => {} }).take([
      { _tag: "Query", id: 1, consistency: "stale", query },
      { _tag: "Subscribe", id: 2, creditBytes: 1000, request },
      { _tag: "Subscribe", id: 3, creditBytes: 1000, request: query }
    ])
    yield* cluster.advance("1 second")
    const logged = entries.filter((entry) => entry.includes("A client's call"))
    expect(logged).toEqual(Array(3).fill(expect.not.stringContaining("\n")))
  }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => void entries.push(String(message)))])))
})
