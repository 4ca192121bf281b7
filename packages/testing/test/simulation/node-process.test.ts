/**
 * Tests of `NodeProcess`, the event loop of a simulated node. A pause or a slow command handler _holds up_
 * the process: no timer fires, no message arrives and no fiber runs, while the simulation's time goes on.
 * Afterwards it catches up in the order of Node.js: timers, then messages, then fibers.
 *
 * The process runs in virtual time, without a Raft node in it. Its network is a fake that only notes when the
 * messages are released.
 */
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

/** Records an event, with the simulation's time and the time on the process's own clock. */
type Note = (event: string) => void

/**
 * Makes a process with a timer that is due at 10 ms and a fiber that is ready to run, and calls `holdUp` at 0
 * ms. Returns the `Exit` of a run that lists the events of the next second, in their order.
 */
const eventsAfter = (holdUp: (process: NodeProcess, note: Note) => Effect.Effect<void>) => {
  const program = Effect.gen(function* () {
    const clock = yield* Clock.Clock
    const events: Array<string> = []
    const note: Note = (event) => {
      events.push(`${event} at ${Monotonic.millisOf(clock)}, own clock ${Monotonic.millisOf(process.clock)}`)
    }
    const world = {
      clock,
      scheduler: yield* Scheduler.Scheduler,
      setTimer: yield* Timers.make,
      network: () => ({ pause: () => {}, resume: () => note("messages") })
    }
    const clockDriftPerMille = 0
    const process: NodeProcess = new NodeProcess(NodeId.make("n1"), world, clockDriftPerMille)

    /** Starts a fiber on the clock and the scheduler of the process, which notes `event` after `wait`. */
    const forkInProcess = (event: string, wait: Effect.Effect<void>) =>
      Effect.map(wait, () => note(event)).pipe(
        Effect.forkChild({ startImmediately: true }),
        Effect.provideService(Clock.Clock, process.clock),
        Effect.provideService(Scheduler.Scheduler, process.scheduler)
      )
    yield* forkInProcess("timer", Effect.sleep(10))
    yield* forkInProcess("fiber", Effect.yieldNow)

    yield* holdUp(process, note)
    yield* Effect.sleep(1_000)
    return events
  })
  return VirtualRuntime.run(Effect.scoped(program), { seed: "1" }).exit
}

/** The events of a process that has done nothing until `millis`, and then catches up. */
const resumedAt = (millis: number) =>
  ["timer", "messages", "fiber"].map((event) => `${event} at ${millis}, own clock ${millis}`)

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

it("slow handlers move the node's clock ahead at once, and hold up the process until that time has come", () => {
  const events = eventsAfter((process, note) =>
    Effect.sync(() => {
      // A node reports each entry that it applies to this tracer, which simulates the time of the handler.
      const { onApplied } = process.makeTracer(Coverage.zero())
      process.handlerMillis = 30
      // Only commands have a handler, so these three entries take 60 ms.
      for (const kind of ["Command", "NoOp", "Command"]) onApplied!({ kind } as LogEntry, { _tag: "Applied" })
      note("handlers")
    })
  )
  assert.deepStrictEqual(events, Exit.succeed(["handlers at 0, own clock 60", ...resumedAt(60)]))
})
