/** A machine with a job of few attempts, whose state lists the jobs that were failed. */
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/StateMachine.ts"

const task = { name: Schema.String }

export class Tasks extends StateMachine.Service<Tasks>()("test/Tasks", {
  state: Schema.Array(Schema.String),
  initial: [],
  jobs: {
    Work: { payload: task, maxAttempts: 3, backoff: "4 seconds", timeout: "1 minute", onFailure: "GiveUp" }
  },
  commands: {
    Add: {
      payload: { names: Schema.Array(Schema.String) },
      apply: (state, { names }, meta) => {
        for (const name of names) meta.schedule("Work", { name }, { key: name.slice(0, 10) })
        return { state }
      }
    },
    GiveUp: {
      payload: { ...task, error: Schema.String },
      apply: (state, { error, name }) => ({ state: [...state, `${name.slice(0, 10)}: ${error}`] })
    },
    Plan: {
      payload: { cancellable: Schema.Boolean },
      apply: (state, { cancellable }, meta) => {
        meta.schedule("Ring", { fromMillis: meta.timestampMillis + 30_000 }, { cancellable })
        return { state }
      }
    },
    Ring: {
      payload: { fromMillis: Schema.Finite },
      apply: (state, { fromMillis }, meta) => {
        if (meta.timestampMillis < fromMillis) throw new Error("too early")
        return { state: [...state, "rung"] }
      }
    }
  }
}) {}

export type Work = (name: string) => Effect.Effect<unknown, string | object>

/** The jobs' layer, which lists each run as its name and attempt. */
export const makeJobs = (work: Work, concurrency?: number) => {
  const runs: Array<string> = []
  const Work = ({ name }: { name: string }, { attempt }: { attempt: number }) => {
    runs.push(`${name} ${attempt}`)
    return work(name)
  }
  return { runs, layer: Tasks.layerJobs({ Work }, { concurrency }) }
}

export const withLog =
  <A, E, R>(test: (lines: ReadonlyArray<string>) => Effect.Effect<A, E, R>) =>
  () => {
    const lines: Array<string> = []
    return Effect.provide(
      test(lines),
      Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])
    )
  }
