/** A request goes only to a node that has just answered, so a machine that is off costs a second and no unknown outcome. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Kv } from "../src/Kv.ts"
import type { KvError } from "../src/KvError.ts"
import * as Client from "../src/internal/http/Client.ts"
import { found, scripted, written } from "./support/ScriptedNodes.ts"
import * as Fixture from "./support/Fixture.ts"

const one = "http://one:1"
const two = "http://two:2"

const put = Kv.use((kv) => kv.put("a", new Uint8Array()))

/** Runs the calls, which must end within `millis` of virtual time. */
const run = <A>(
  nodes: ReturnType<typeof scripted>,
  millis: number,
  calls: Effect.Effect<A, KvError, Kv>,
  endpoints = [one, two]
) =>
  Effect.gen(function* () {
    const fiber = yield* Effect.forkChild(Effect.timeout(calls, millis), { startImmediately: true })
    // In steps, because response bodies are read by promises.
    while (fiber.pollUnsafe() === undefined) {
      yield* TestClock.withLive(Effect.sleep(1))
      yield* TestClock.adjust(50)
    }
    return yield* Fiber.join(fiber)
  }).pipe(Effect.provide(Fixture.overHttp({ endpoints }).pipe(Layer.provide(nodes.layer))))

it.effect("while the first endpoint's machine is off, a write goes to the second one", () =>
  Effect.gen(function* () {
    const nodes = scripted([written()], new Map([[one, Infinity]]))
    assert.strictEqual(yield* run(nodes, 10_000, put), 7)
    assert.deepStrictEqual(nodes.asked, [`command ${two}`])
  })
)

it.effect("a read leaves a machine that is off long before the timeout of an attempt", () =>
  Effect.gen(function* () {
    const nodes = scripted([found()], new Map([[one, Infinity]]))
    yield* run(
      nodes,
      3_000,
      Kv.use((kv) => kv.get("a"))
    )
    assert.deepStrictEqual(nodes.asked, [`query ${two}`])
  })
)

it.effect(
  "a machine that went off while the client was idle gets no write, and a busy client sends one preflight",
  () =>
    Effect.gen(function* () {
      const latencies = new Map<string, number>()
      const nodes = scripted([written(), written(), written()], latencies)
      const turnOff = Effect.sync(() => latencies.set(one, Infinity))
      yield* run(nodes, 10_000, Effect.all([put, put, turnOff, Effect.sleep("2 seconds"), put]))
      assert.deepStrictEqual(nodes.asked, [`command ${one}`, `command ${one}`, `command ${two}`])
      assert.deepStrictEqual(nodes.preflights, [one, two])
    })
)

it.effect("while all machines are off, a write fails with outcome none", () =>
  Effect.gen(function* () {
    const nodes = scripted(
      [],
      new Map([
        [one, Infinity],
        [two, Infinity]
      ])
    )
    const error = yield* run(nodes, 11_000, Effect.orDie(Effect.flip(put)))
    assert.strictEqual(error.outcome, "none")
    assert.include(error.message, "nothing was sent")
  })
)

it.effect("a node behind a slow link gets more time at the next attempt", () =>
  Effect.gen(function* () {
    const nodes = scripted([written()], new Map([[one, 1_500]]))
    assert.strictEqual(yield* run(nodes, 10_000, put, [one]), 7)
  })
)

it.effect("while its machine is off, a subscription fails within the client's timeout", () =>
  Effect.gen(function* () {
    const { subscribe } = yield* Client.make({ endpoints: [one], timeout: 300 })
    const items = subscribe({ request: () => new Uint8Array() })
    const call = yield* Effect.forkChild(Effect.flip(Stream.runDrain(items)), { startImmediately: true })
    yield* TestClock.adjust(300)
    assert.isDefined(call.pollUnsafe())
    assert.match((yield* Fiber.join(call)).message, /within 300 ms.*no answer/)
  }).pipe(Effect.provide(scripted([], new Map([[one, Infinity]])).layer))
)
