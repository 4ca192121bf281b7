/**
 * A handler may log, although loggers read the clock. Every other reading is reported, with the line that has
 * led to it.
 */
// oxlint-disable no-console -- the console is the subject of these tests
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Logger from "effect/Logger"
import * as Random from "effect/Random"
import * as Schema from "effect/Schema"
import { readFileSync } from "node:fs"
import { inspect } from "node:util"
import * as StateMachine from "../../../src/StateMachine.ts"

/** Returns what `layerMemory` says about a handler that calls `body`. */
const reportOf = (body: () => unknown) => {
  class Counter extends StateMachine.Service<Counter>()("test/Counter", {
    state: Schema.Int,
    initial: 0,
    commands: { Increment: { apply: (total) => (body(), { state: total + 1 }) } }
  }) {}
  return Counter.use((counter) => counter.Increment()).pipe(
    Effect.provide(Counter.layerMemory),
    Effect.exit,
    Effect.map((exit) => (Exit.isSuccess(exit) ? "passes" : Cause.pretty(exit.cause)))
  )
}

const { log } = console
const logAsJson = (message: unknown) =>
  Effect.runSync(Effect.provide(Effect.log(message), Logger.layer([Logger.consoleJson])))
const nest = (depth: number, f: () => unknown): unknown => (depth === 0 ? f() : nest(depth - 1, f))

it.effect.each<readonly [string, () => unknown]>([
  ["console.log", () => console.log("logged by a handler")],
  ["console.error", () => console.error("logged by a handler")],
  ["a console.log that it took earlier", () => log("logged by a handler")],
  ["console.time", () => (console.time("timed by a handler"), console.timeEnd("timed by a handler"))],
  ["Effect.log", () => Effect.runSync(Effect.log("logged by a handler"))],
  ["Effect.logWarning in a fiber", () => Effect.runFork(Effect.logWarning("logged by a handler"))],
  ["Effect.log with another Logger", () => logAsJson("logged by a handler")]
])("a handler that calls %s passes", ([, body]) =>
  Effect.map(reportOf(body), (report) => assert.strictEqual(report, "passes"))
)

const source = readFileSync(import.meta.filename, "utf8").split("\n")

it.effect.each<readonly [string, () => unknown]>([
  ["directly", () => Date.now()],
  ["after a log", () => (console.log(), Date.now())],
  ["for an argument of console.log", () => console.log(Date.now())],
  ["for an argument of Effect.log", () => Effect.runSync(Effect.log(Date.now()))],
  ["in a toString that console calls", () => console.log("%s", { toString: () => Date.now() })],
  ["in a getter that console calls", () => console.table([withGetter(() => Date.now())])],
  ["in a library that console calls", () => console.log({ [inspect.custom]: DateTime.nowUnsafe })],
  ["in a getter that a Logger calls", () => logAsJson(withGetter(() => Date.now()))],
  ["in a library", () => DateTime.nowUnsafe()],
  ["through Effect's Clock", () => Effect.runSync(Clock.currentTimeMillis)],
  ["through DateTime.now", () => Effect.runSync(DateTime.now)],
  ["at the end of a deep stack", () => nest(300, () => Date.now())],
  ["or takes a number from Random", () => Effect.runSync(Random.next)]
])("a handler that reads the clock %s is reported with that line", ([name, body]) =>
  Effect.map(reportOf(body), (report) => {
    const line = source.findIndex((text) => text.includes(`["${name}"`)) + 1
    const place = `logs-in-handlers\\.test\\.ts:${line}:\\d+`
    assert.match(
      report,
      new RegExp(`handler of Increment called [\\w. ]+\\(\\) at .*${place}, which differs`)
    )
  })
)

function withGetter(get: () => unknown): object {
  return Object.defineProperty({}, "value", { enumerable: true, get })
}
