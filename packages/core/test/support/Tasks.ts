/**
 * The state machine for the tests of jobs and timers that fail. Its job `Work` gets three attempts. Its state
 * lists the jobs that have failed for good, as "name: error", and the `Ring` timers that have succeeded.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as StateMachine from "../../src/StateMachine.ts"

const task = { name: Schema.String }

/**
 * One test uses huge names, which would be too long for a key. So keys and the state have only their start.
 */
const shorten = (name: string) => name.slice(0, 10)

export class Tasks extends StateMachine.Service<Tasks>()("test/Tasks", {
  state: Schema.Array(Schema.String),
  initial: [],
  jobs: {
    Work: { payload: task, maxAttempts: 3, backoff: "4 seconds", timeout: "1 minute", onFailure: "GiveUp" }
  },
  commands: {
    /** Schedules a `Work` job for each name. It replaces an earlier job with the same key. */
    Add: {
      payload: { names: Schema.Array(Schema.String) },
      apply: (state, { names }, meta) => {
        for (const name of names) meta.schedule("Work", { name }, { key: shorten(name) })
        return { state }
      }
    },
    /** The `onFailure` command of `Work`, which runs when a job has failed for good. */
    GiveUp: {
      payload: { ...task, error: Schema.String },
      apply: (state, { error, name }) => ({ state: [...state, `${shorten(name)}: ${error}`] })
    },
    /** Schedules a `Ring` timer that is due at once, but throws for the next 30 seconds. */
    Plan: {
      payload: { cancellable: Schema.Boolean },
      apply: (state, { cancellable }, meta) => {
        meta.schedule("Ring", { fromMillis: meta.timestampMillis + 30_000 }, { cancellable })
        return { state }
      }
    },
    /** Throws before `fromMillis`. From then on, it adds "rung" to the state. */
    Ring: {
      payload: { fromMillis: Schema.Finite },
      apply: (state, { fromMillis }, meta) => {
        if (meta.timestampMillis < fromMillis) throw new Error("too early")
        return { state: [...state, "rung"] }
      }
    }
  }
}) {}

/** What a test's job does, given the job's name. */
export type Work = (name: string) => Effect.Effect<unknown, string | object>

/**
 * Returns the `layer` that runs the jobs with `work`, and the growing list of their `runs`. For example, "a
 * 2" is the second attempt of the job "a".
 */
export const makeJobs = (work: Work, concurrency?: number) => {
  const runs: Array<string> = []
  const runJob = ({ name }: { name: string }, { attempt }: { attempt: number }) => {
    runs.push(`${name} ${attempt}`)
    return work(name)
  }
  return { runs, layer: Tasks.layerJobs({ Work: runJob }, { concurrency }) }
}

/** Wraps the body of an `it.effect`, and gives it the growing list of the messages that are logged in it. */
export const withLog =
  <A, E, R>(test: (lines: ReadonlyArray<string>) => Effect.Effect<A, E, R>) =>
  () => {
    const logs = LogCapture.make()
    return Effect.provide(test(logs.lines), logs.layer)
  }
