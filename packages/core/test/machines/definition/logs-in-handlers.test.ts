/**
 * `layerMemory` reports a handler that reads the clock or takes a random number, because replicas would then
 * diverge. Loggers read the clock too, for their timestamps, but that is harmless. These tests check that a
 * handler may log, and that every other reading is reported with the line of the user's code that caused it.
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

/** Runs a command whose handler calls `body`. Returns "passes", or else the text of the failure. */
const reportOf = (body: () => unknown) => {
  class Counter extends StateMachine.Service<Counter>()("test/Counter", {
    state: Schema.Int,
    initial: 0,
    commands: {
      Increment: {
        apply: (total) => {
          body()
          return { state: total + 1 }
        }
      }
    }
  }) {}
  return Counter.use((counter) => counter.Increment()).pipe(
    Effect.provide(Counter.layerMemory),
    Effect.exit,
    Effect.map((exit) => (Exit.isSuccess(exit) ? "passes" : Cause.pretty(exit.cause)))
  )
}

/** Taken from `console` before any handler runs, so replacing `console.log` later would not affect it. */
const { log } = console

const logAsJson = (message: unknown) =>
  Effect.runSync(Effect.provide(Effect.log(message), Logger.layer([Logger.consoleJson])))

const timeWithConsole = () => {
  console.time("timed by a handler")
  console.timeEnd("timed by a handler")
}

it.effect.each<readonly [name: string, body: () => unknown]>([
  ["console.log", () => console.log("logged by a handler")],
  ["console.error", () => console.error("logged by a handler")],
  ["a console.log that it took earlier", () => log("logged by a handler")],
  ["console.time", timeWithConsole],
  ["Effect.log", () => Effect.runSync(Effect.log("logged by a handler"))],
  ["Effect.logWarning in a fiber", () => Effect.runFork(Effect.logWarning("logged by a handler"))],
  ["Effect.log with another Logger", () => logAsJson("logged by a handler")]
])("a handler that calls %s is not reported", ([, body]) =>
  Effect.map(reportOf(body), (report) => assert.strictEqual(report, "passes"))
)

const logAndThen = (action: () => unknown) => {
  console.log()
  return action()
}

/** Calls `action` below `depth` additional stack frames. */
const nest = (depth: number, action: () => unknown): unknown =>
  depth === 0 ? action() : nest(depth - 1, action)

/** An object that calls `get` when something prints it. */
const withGetter = (get: () => unknown): object =>
  Object.defineProperty({}, "value", { enumerable: true, get })

const linesOfThisFile = readFileSync(import.meta.filename, "utf8").split("\n")

/** The number of the line that has the case with this name, in the table below. */
const lineOfCase = (name: string) => linesOfThisFile.findIndex((text) => text.includes(`["${name}"`)) + 1

// Each case must fit on one line, because the report is expected to point to the line with the case's name.
it.effect.each<readonly [name: string, body: () => unknown]>([
  ["directly", () => Date.now()],
  ["after a log", () => logAndThen(() => Date.now())],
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
    const location = `logs-in-handlers\\.test\\.ts:${lineOfCase(name)}:\\d+`
    assert.match(
      report,
      new RegExp(`handler of Increment called [\\w. ]+\\(\\) at .*${location}, which differs`)
    )
  })
)
