/** A simulated process that is paused, or runs a slow handler, does nothing else meanwhile. */
import { NodeId } from "@effect-raft/core/Identity"
import type { LogEntry } from "@effect-raft/core/LogEntry"
import { Monotonic } from "@effect-raft/core/unstable"
import * as Timers from "@effect-raft/testing/internal/time/Timers"
import * as Coverage from "@effect-raft/testing/internal/simulation/Coverage"
import { NodeProcess } from "@effect-raft/testing/internal/simulation/NodeProcess"
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scheduler from "effect/Scheduler"

/** What happens in a process with a timer due at 10 ms and a ready fiber, after `holdUp` at 0 ms. */
const eventsAfter = (holdUp: (process: NodeProcess, note: (what: string) => void) => Effect.Effect<void>) => {
  const program = Effect.gen(function* () {
    const clock = yield* Clock.Clock
    const events: Array<string> = []
    const note = (what: string) =>
      void events.push(
        `${what} at ${Monotonic.millisOf(clock)}, own clock ${Monotonic.millisOf(process.clock)}`
      )
    const world = {
      clock,
      scheduler: yield* Scheduler.Scheduler,
      setTimer: yield* Timers.make,
      network: () => ({ pause: () => {}, resume: () => note("messages") })
    }
    const process: NodeProcess = new NodeProcess(NodeId.make("n1"), world, 0)
    const start = (what: string, wait: Effect.Effect<void>) =>
      Effect.map(wait, () => note(what)).pipe(
        Effect.forkChild({ startImmediately: true }),
        Effect.provideService(Clock.Clock, process.clock),
        Effect.provideService(Scheduler.Scheduler, process.scheduler)
      )
    yield* start("timer", Effect.sleep(10))
    yield* start("fiber", Effect.yieldNow)
    yield* holdUp(process, note)
    yield* Effect.sleep(1_000)
    return events
  })
  return VirtualRuntime.run(Effect.scoped(program), { seed: "1" }).exit
}

const resumedAt = (millis: number) =>
  ["timer", "messages", "fiber"].map((what) => `${what} at ${millis}, own clock ${millis}`)

it("after a pause, overdue timers fire before the messages are read and the fibers run", () => {
  const events = eventsAfter(
    Effect.fnUntraced(function* (process) {
      process.pause()
      yield* Effect.sleep(100)
      process.resume()
    })
  )
  assert.deepStrictEqual(events, Exit.succeed(resumedAt(100)))
})

it("slow handlers take their time on the node's clock at once, and hold up the process for that long", () => {
  const events = eventsAfter((process, note) =>
    Effect.sync(() => {
      const { onApplied } = process.makeTracer(Coverage.zero())
      process.handlerMillis = 30
      for (const kind of ["Command", "NoOp", "Command"]) onApplied!({ kind } as LogEntry, { _tag: "Applied" })
      note("handlers")
    })
  )
  assert.deepStrictEqual(events, Exit.succeed(["handlers at 0, own clock 60", ...resumedAt(60)]))
})
