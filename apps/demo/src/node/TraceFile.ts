/**
 * `--trace FILE`: appends a trace of the node to a file, as lines of JSON (`docs/trace.md`).
 *
 * A restarted node continues the file. If the last line is incomplete because the node was killed, it starts a new line.
 */
import * as RaftTrace from "@effect-raft/core/RaftTrace"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FileSystem from "effect/FileSystem"
import * as Layer from "effect/Layer"
import type * as PlatformError from "effect/PlatformError"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import { fail } from "../client/ExitCode.ts"

/** Nodes under this layer write their trace to the file at `path`. */
export const layer = (path: string) =>
  Layer.unwrap(
    Effect.gen(function* () {
      const file = yield* open(path)
      const { emit } = yield* makeSink((lines) => file.writeAll(new TextEncoder().encode(lines)))
      return RaftTrace.layer(emit)
    })
  )

const open = (path: string) =>
  Effect.gen(function* () {
    const fs = yield* FileSystem.FileSystem
    const file = yield* fs.open(path, { flag: "a+", mode: 0o600 })
    if (yield* endsUnfinished(file)) yield* file.writeAll(new TextEncoder().encode("\n"))
    return file
  }).pipe(Effect.mapError((error) => fail(`Cannot write the trace to ${path} (--trace): ${reasonOf(error)}`)))

const endsUnfinished = Effect.fnUntraced(function* (file: FileSystem.File) {
  const { size } = yield* file.stat
  if (size === 0n) return false
  const last = new Uint8Array(1)
  yield* file.read(last, { position: size - 1n })
  return last[0] !== "\n".charCodeAt(0)
})

const reasonOf = ({ reason, message }: PlatformError.PlatformError): string => {
  switch (reason._tag) {
    case "NotFound":
      return "its directory does not exist"
    case "PermissionDenied":
      return "permission denied"
    default:
      return message
  }
}

/*
 * Events go into a bounded buffer, and a fiber writes them. The node never waits for its trace: if the buffer is full, events
 * are dropped and a `Dropped` event has their number. If a write fails, the trace ends and the node continues.
 */

export interface TraceSink {
  /** Never waits and never throws. */
  readonly emit: (event: RaftTrace.TraceEvent) => void
}

/** Dropped events since the last one that was taken. */
interface Gap {
  readonly count: number
  readonly last: RaftTrace.TraceEvent
}

/** How many events may wait to be written. */
const defaultMaxWaitingEvents = 16_384

/** Events that are encoded at a time. More would delay the node. */
const maxBatchEvents = 256

/**
 * A sink that writes all remaining events when the Scope closes. `writeLines` gets complete lines. It is called again only
 * after it has ended, and never after a failure.
 */
export const makeSink = <E extends { readonly message: string }>(
  writeLines: (lines: string) => Effect.Effect<void, E>,
  options: { readonly maxWaitingEvents?: number } = {}
): Effect.Effect<TraceSink, never, Scope.Scope> =>
  Effect.gen(function* () {
    const waiting = yield* Queue.bounded<RaftTrace.TraceEvent, Cause.Done>(
      options.maxWaitingEvents ?? defaultMaxWaitingEvents
    )
    let gap: Gap | undefined

    const write = (events: ReadonlyArray<RaftTrace.TraceEvent>) =>
      writeLines(events.map((event) => `${RaftTrace.toLine(event)}\n`).join(""))

    const writing = Queue.takeBetween(waiting, 1, maxBatchEvents).pipe(
      Effect.flatMap(write),
      Effect.forever,
      Effect.catchIf(Cause.isDone, () => (gap === undefined ? Effect.void : write([noteOf(gap)]))),
      Effect.catch((error) =>
        Effect.andThen(Queue.shutdown(waiting), Effect.logWarning(`The trace ends here: ${error.message}`))
      ),
      Effect.annotateLogs({ fiber: "traceWriter" })
    )

    yield* Effect.acquireRelease(Effect.forkDetach(writing), (writer) =>
      Effect.andThen(Queue.end(waiting), Fiber.await(writer))
    )

    return {
      emit: (event) => {
        if (gap !== undefined && Queue.offerUnsafe(waiting, noteOf(gap))) gap = undefined
        if (gap === undefined && Queue.offerUnsafe(waiting, event)) return
        gap = { count: (gap?.count ?? 0) + 1, last: event }
      }
    }
  })

const noteOf = ({ count, last }: Gap): RaftTrace.TraceEvent => ({
  _tag: "Dropped",
  ...RaftTrace.momentOf(last),
  count
})
