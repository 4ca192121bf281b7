/**
 * The oracle's rules for the steps of a workflow:
 *
 * - A step is executed again only after a failed attempt, a fault in its middle, or a retry that covers it.
 * - Each replay gets the same results, and no run gets the approval or the job of another.
 * - A deleted run starts nothing more, and a parent wakes when its child has ended.
 */
import { type EntryOf, runOfResult } from "../History.ts"
import { type Execution, type Model, recoveryMillis, type Run } from "./Model.ts"

export const checkBegan = (model: Model, { isJob, run: name, sentMillis, step }: EntryOf<"Began">): void => {
  const run = model.runNamed(name)
  run.waitsAt = undefined
  // A worker reports a job's result first, and then completes the job. So a fault can repeat a job even if
  // the workflow has got its result.
  model.ensure(isJob || !run.results.has(step), "RunsOnce", `${name} executes the finished ${step} again`)
  const earlier = run.executions.get(step)
  if (earlier === undefined) {
    checkNotDeleted(model, run, sentMillis, step)
  } else {
    model.ensure(wasDisturbed(model, earlier), "RunsOnce", `${name} executes ${step} again`)
    model.count("step repeated after a fault")
  }
  run.executions.set(step, { isJob, beganMillis: model.nowMillis, endedMillis: undefined })
}

const wasDisturbed = ({ faultTimes, nowMillis }: Model, { beganMillis, endedMillis }: Execution): boolean => {
  const fromMillis = beganMillis - recoveryMillis
  const untilMillis = Math.min((endedMillis ?? nowMillis) + recoveryMillis, nowMillis)
  return faultTimes.some((millis) => fromMillis <= millis && millis <= untilMillis)
}

export const checkNotDeleted = (model: Model, run: Run, sentMillis: number, what: string): void => {
  const isBeforeDeletion = sentMillis <= (run.deletedMillis ?? Infinity)
  model.ensure(isBeforeDeletion, "DeletedStops", `the deleted ${run.name} starts ${what}`)
}

export const checkEnded = (model: Model, { isJob, run: name, step }: EntryOf<"Ended">): void => {
  const run = model.runNamed(name)
  const execution = run.executions.get(step)
  if (execution !== undefined) execution.endedMillis = model.nowMillis
  if (!isJob) return
  model.count("job")
  model.ensure(!run.isGone, "JobKeeps", `${name} has expired while its job ${step} was in the queue`)
  noteAnswer(model, run, step)
}

/** An attempt without a result does not count as an execution, so the next one may begin. */
export const noteFailedAttempt = (model: Model, { failure, run, step }: EntryOf<"AttemptFailed">): void => {
  model.runNamed(run).executions.delete(step)
  model.count(failure)
}

/** Notes that the result of a step has come from outside the workflow. */
export const noteAnswer = (model: Model, run: Run, step: string): void => {
  if (run.answered.has(step)) return
  run.answered.add(step)
  run.lastMessageMillis = Math.max(run.lastMessageMillis, model.nowMillis)
  if (run.isDeleted) model.count("result for a deleted workflow")
}

export const checkGot = (model: Model, { isSuccess, result, run: name, step }: EntryOf<"Got">): void => {
  const run = model.runNamed(name)
  const source = model.runNamed(runOfResult(result))
  const isOwn = step.startsWith("Child") || source === run
  model.ensure(isOwn, "OwnResults", `${name} gets ${result} of another run`)
  // A deletion cancels the restart of the run's children. Its last execution may still read their old
  // results.
  const awaitsRestart = source !== run && source.restartedBy === run && !run.isDeleted
  const isStale = run.discarded.has(result) || awaitsRestart
  model.ensure(!isStale, "RestartDiscards", `${name} gets ${result} from before its restart`)
  const earlier = run.results.get(step)?.result ?? result
  model.ensure(earlier === result, "SameResults", `${name} has got ${earlier}, and now gets ${result}`)
  run.results.set(step, { result, isSuccess })
  run.waitsAt = undefined
}

export const noteAsked = (model: Model, { isAwaited, key, run: name, step }: EntryOf<"Asked">): void => {
  const run = model.runNamed(name)
  // A deleted run suspends too, but its request is dropped.
  if (run.isDeleted) return
  const ask = run.asks.getOrInsert(step, { key, isAwaited, child: undefined, version: model.version })
  ask.version = model.version
  if (isAwaited && !run.results.has(step)) run.waitsAt = step
}

/** Without this check, a later interrupt or deletion could hide that a parent has hung. */
export const checkWoken = (model: Model, run: Run): void => {
  const child = run.waitsAt === undefined ? undefined : run.asks.get(run.waitsAt)?.child
  const endedMillis = child?.listed?.endedMillis ?? null
  if (run.listed?.state !== "suspended" || endedMillis === null || child?.listed?.state === "parked") return
  const { faultTimes, nowMillis } = model
  const sinceMillis = Math.max(endedMillis, ...faultTimes.filter((millis) => millis <= nowMillis))
  const isRecent = nowMillis < sinceMillis + recoveryMillis
  model.ensure(isRecent, "NothingHangs", `${run.name} still waits for ${child?.name}`)
}
