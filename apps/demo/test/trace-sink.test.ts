/** The writer of `serve --trace` has a bounded buffer and never blocks the node. */
import * as TraceEvent from "@effect-raft/core/internal/trace/TraceEvent"
import { describe, expect, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as TraceFile from "../src/node/TraceFile.ts"

const event = (at: number): TraceEvent.TraceEvent =>
  TraceEvent.fromLine(
    JSON.stringify({
      _tag: "PeerLost",
      node: "n1",
      timeMillis: at,
      term: 1,
      votedFor: null,
      role: "Follower",
      leader: null,
      commitIndex: 0,
      lastIndex: 0,
      voters: ["n1", "n2"],
      peer: "n2"
    })
  )

const timesOf = (text: string) =>
  text
    .trimEnd()
    .split("\n")
    .map((line) => TraceEvent.fromLine(line))
    .map((read) => (read._tag === "Dropped" ? `${read.count} dropped` : read.timeMillis))

describe("a trace with more events than can be written", () => {
  it.effect("drops events, writes their number at their place, and writes all other events", () =>
    Effect.gen(function* () {
      const scope = yield* Scope.make()
      const gate = yield* Deferred.make<void>()
      let written = ""
      const write = (lines: string) =>
        Effect.andThen(
          Deferred.await(gate),
          Effect.sync(() => void (written += lines))
        )
      const sink = yield* Scope.provide(TraceFile.makeSink(write, { maxWaitingEvents: 3 }), scope)
      for (let at = 1; at <= 3; at++) sink.emit(event(at))
      // The first three events are being written, the next three wait, and the others are dropped.
      yield* Effect.yieldNow
      yield* Effect.yieldNow
      for (let at = 4; at <= 10; at++) sink.emit(event(at))
      yield* Deferred.succeed(gate, undefined)
      while (!written.includes('"timeMillis":6')) yield* Effect.yieldNow
      for (let at = 11; at <= 13; at++) sink.emit(event(at))
      yield* Scope.close(scope, Exit.void)
      expect(timesOf(written)).toEqual([1, 2, 3, 4, 5, 6, "4 dropped", 11, 12, "1 dropped"])
    })
  )

  it.effect("ends when a write fails, and ignores later events", () =>
    Effect.gen(function* () {
      const scope = yield* Scope.make()
      let attempts = 0
      const write = () => Effect.suspend(() => Effect.fail(new Error(`disk full, attempt ${++attempts}`)))
      const sink = yield* Scope.provide(TraceFile.makeSink(write), scope)
      sink.emit(event(1))
      while (attempts === 0) yield* Effect.yieldNow
      for (let at = 2; at <= 10; at++) sink.emit(event(at))
      yield* Scope.close(scope, Exit.void)
      expect(attempts).toBe(1)
    })
  )
})
