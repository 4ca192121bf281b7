/** A queue of jobs. A worker claims a job and renews its lease. If it crashes, another worker gets the job. */
import { Schema } from "effect"
import { StateMachine } from "@effect-raft/core"

export const ttlMillis = 3000

const Job = Schema.Struct({
  id: Schema.Int,
  task: Schema.String,
  /** How often the job was claimed. Only the worker with the last claim can complete it. */
  attempt: Schema.Int,
  renewedMillis: Schema.Finite
})

/** Another worker has claimed the job since, or it is completed. */
export class LeaseLost extends Schema.TaggedError<LeaseLost>()("LeaseLost", { id: Schema.Int }) {}

const claim = { id: Schema.Int, attempt: Schema.Int }

export class Jobs extends StateMachine.Service<Jobs>()("app/Jobs", {
  state: Schema.Struct({ jobs: Schema.Array(Job), scheduledMillis: Schema.Finite }),
  initial: { jobs: [], scheduledMillis: 0 },
  commands: {
    /** Adds a job. One of the schedule has its time there, and is added once. */
    Enqueue: {
      payload: { task: Schema.String, scheduledMillis: Schema.optionalKey(Schema.Finite) },
      apply: (queue, { scheduledMillis, task }, { index }) => {
        if (scheduledMillis !== undefined && scheduledMillis <= queue.scheduledMillis) return { state: queue }
        const jobs = [...queue.jobs, { id: index, task, attempt: 0, renewedMillis: 0 }]
        return { state: { jobs, scheduledMillis: scheduledMillis ?? queue.scheduledMillis } }
      }
    },
    /** Returns the first job that no worker has, or `null`. */
    Claim: {
      success: Schema.NullOr(Job),
      apply: (queue, _, meta) => {
        const free = queue.jobs.find(
          (job) => job.attempt === 0 || StateMachine.hasLeaseEnded({ ...job, ttlMillis }, meta)
        )
        if (free === undefined) return { state: queue, success: null }
        const job = { ...free, attempt: free.attempt + 1, renewedMillis: meta.uptimeMillis }
        return { state: { ...queue, jobs: queue.jobs.with(queue.jobs.indexOf(free), job) }, success: job }
      }
    },
    Renew: {
      payload: claim,
      error: LeaseLost,
      apply: (queue, { attempt, id }, { uptimeMillis }) => {
        const at = queue.jobs.findIndex((job) => job.id === id && job.attempt === attempt)
        if (at === -1) return { error: new LeaseLost({ id }) }
        const job = { ...queue.jobs[at]!, renewedMillis: uptimeMillis }
        return { state: { ...queue, jobs: queue.jobs.with(at, job) } }
      }
    },
    Complete: {
      payload: claim,
      error: LeaseLost,
      apply: (queue, { attempt, id }) => {
        const jobs = queue.jobs.filter((job) => job.id !== id || job.attempt !== attempt)
        if (jobs.length === queue.jobs.length) return { error: new LeaseLost({ id }) }
        return { state: { ...queue, jobs } }
      }
    }
  }
}) {}
