/**
 * Checks a history (see `History.ts`) against the rules for the lifetime of workflows:
 *
 * - A run's key is freed only by expiry. A run may expire `keepFinished` after its last message, unless it
 *   has a job in a queue, a defect has ended it, or a run that can still be replayed or retried has asked for
 *   it. Until then, starting a deleted key fails.
 * - A step is executed again only after a fault in its middle, or after a retry that covers it.
 * - Each replay gets the same results, and no run gets the approval or the job of another.
 * - An operation changes only the runs that it covers, and is refused where the rules say so.
 * - A deleted run starts nothing more, and a parent wakes when its child has ended.
 *
 * The oracle shares no code with the state machine. Where the history leaves the order of two things open, it
 * accepts both orders.
 */
import type { State } from "../../../src/RaftWorkflows.ts"
import { type Entry, isUnfinished, type Listed, type Listing, runOfResult } from "./History.ts"
import { keepFinishedMillis } from "./Scenario.ts"

/** How long the cluster may take after a fault to elect a leader, and to move the shards. */
const recoveryMillis = 30_000

export class Violation extends Error {
  readonly property: string

  constructor(property: string, detail: string) {
    super(`${property}: ${detail}`)
    this.property = property
  }
}

interface Execution {
  readonly isJob: boolean
  readonly beganMillis: number
  endedMillis: number | undefined
}

interface Ask {
  readonly key: string
  readonly isAwaited: boolean
  /** The run that has that key. The next listing tells which one that is. */
  child: Run | undefined
}

/** What is known about a run. The maps are by step. */
class Run {
  readonly name: string
  /** Its latest entry in a listing. */
  listed: Listed | undefined
  /** Set by a retry that covers it, until the next listing. */
  mayReopen = false
  isCompensated = false
  deletedMillis: number | undefined
  /** Whether it has lost its key. */
  isGone = false
  /** The ancestor whose retry from the start covers it. The next request for its key then replaces it. */
  restartedBy: Run | undefined
  /** The runs that have asked for it. `null` stands for a user. */
  readonly askers = new Set<Run | null>()
  /** The results of its steps that a retry from the start has discarded. */
  readonly discarded = new Set<string>()
  /** Its last message was stored at this time or later. */
  lastMessageMillis = 0
  /**
   * The steps for which a result has come from outside. A second one would be a duplicate, and not a message.
   */
  readonly answered = new Set<string>()
  readonly executions = new Map<string, Execution>()
  readonly results = new Map<string, { readonly result: string; readonly isSuccess: boolean }>()
  readonly asks = new Map<string, Ask>()
  /** The step at which it waits for a child, until it is replayed. */
  waitsAt: string | undefined

  constructor(name: string) {
    this.name = name
  }

  get isDeleted(): boolean {
    return this.deletedMillis !== undefined
  }

  asksFor(child: Run): ReadonlyArray<Ask> {
    return this.asks
      .values()
      .filter((ask) => ask.child === child)
      .toArray()
  }
}

type EntryOf<Tag> = Extract<Entry, { readonly _tag: Tag }>

const canRunAgain = (state: State): boolean => isUnfinished(state) || state === "failed"

/** Throws a {@link Violation} at the first entry that breaks a rule. `count` is told what has been seen. */
export const check = (history: ReadonlyArray<Entry>, count: (what: string) => void): void => {
  const runs = new Map<string, Run>()
  /** The run that was last listed under each key, until it is known to have expired. */
  const holders = new Map<string, Run>()
  /** The keys that users have started since the last listing. */
  const startedKeys = new Set<string>()
  const faultTimes = history.filter(({ _tag }) => _tag === "Fault").map(({ millis }) => millis)
  /** The time of the entry that is being checked. */
  let nowMillis = 0

  const runNamed = (name: string): Run => {
    if (!runs.has(name)) runs.set(name, new Run(name))
    return runs.get(name)!
  }

  const ensure = (holds: boolean, property: string, detail: string): void => {
    if (!holds) throw new Violation(property, `at ${nowMillis} ms, ${detail}`)
  }

  /** The runs in this listing that have asked for `child`, and whose state matches. */
  const askersOf = (child: Run, listing: Listing, matches: (state: State) => boolean): ReadonlyArray<Run> =>
    listing
      .filter(({ state }) => matches(state))
      .map(({ run }) => runNamed(run))
      .filter((asker) => asker !== child && asker.asksFor(child).length > 0)

  // --- steps --------------------------------------------------------------------------------------------

  const checkBegan = ({ isJob, run: name, sentMillis, step }: EntryOf<"Began">): void => {
    const run = runNamed(name)
    run.waitsAt = undefined
    const earlier = run.executions.get(step)
    if (earlier === undefined) {
      checkNotDeleted(run, sentMillis, step)
    } else {
      // A worker reports a job's result first, and then completes the job. So a fault can repeat a job even
      // if the workflow has got its result.
      const isInDoubt = (isJob || !run.results.has(step)) && wasDisturbed(earlier)
      ensure(isInDoubt, "RunsOnce", `${name} executes ${step} again`)
      count("step repeated after a fault")
    }
    run.executions.set(step, { isJob, beganMillis: nowMillis, endedMillis: undefined })
  }

  const wasDisturbed = ({ beganMillis, endedMillis = nowMillis }: Execution): boolean =>
    faultTimes.some(
      (millis) =>
        beganMillis - recoveryMillis <= millis && millis <= Math.min(endedMillis + recoveryMillis, nowMillis)
    )

  const checkNotDeleted = (run: Run, sentMillis: number, what: string): void =>
    ensure(
      sentMillis <= (run.deletedMillis ?? Infinity),
      "DeletedStops",
      `the deleted ${run.name} starts ${what}`
    )

  const checkEnded = ({ isJob, run: name, step }: EntryOf<"Ended">): void => {
    const run = runNamed(name)
    const execution = run.executions.get(step)
    if (execution !== undefined) execution.endedMillis = nowMillis
    if (!isJob) return
    count("job")
    ensure(!run.isGone, "JobKeeps", `${name} has expired while its job ${step} was in the queue`)
    noteAnswer(run, step)
  }

  const noteAnswer = (run: Run, step: string): void => {
    if (run.answered.has(step)) return
    run.answered.add(step)
    run.lastMessageMillis = Math.max(run.lastMessageMillis, nowMillis)
    if (run.isDeleted) count("result for a deleted workflow")
  }

  const checkGot = ({ isSuccess, result, run: name, step }: EntryOf<"Got">): void => {
    const run = runNamed(name)
    const source = runNamed(runOfResult(result))
    ensure(step.startsWith("Child") || source === run, "OwnResults", `${name} gets ${result} of another run`)
    const isStale = run.discarded.has(result) || (source !== run && source.restartedBy === run)
    ensure(!isStale, "RestartDiscards", `${name} gets ${result} from before its restart`)
    const earlier = run.results.get(step)?.result ?? result
    ensure(
      earlier === result,
      "SameResults",
      `${name} has got ${earlier} for ${step}, and now gets ${result}`
    )
    run.results.set(step, { result, isSuccess })
    run.waitsAt = undefined
  }

  const noteAsked = ({ isAwaited, key, run: name, step }: EntryOf<"Asked">): void => {
    const run = runNamed(name)
    // A deleted run suspends too, but its request is dropped.
    if (run.isDeleted) return
    if (!run.asks.has(step)) run.asks.set(step, { key, isAwaited, child: undefined })
    if (isAwaited && !run.results.has(step)) run.waitsAt = step
  }

  /** Without this check, a later interrupt or deletion could hide that a parent has hung. */
  const checkWoken = (run: Run): void => {
    const child = run.waitsAt === undefined ? undefined : run.asks.get(run.waitsAt)?.child
    const endedMillis = child?.listed?.endedMillis ?? null
    if (run.listed?.state !== "suspended" || endedMillis === null) return
    const sinceMillis = Math.max(endedMillis, ...faultTimes.filter((millis) => millis <= nowMillis))
    ensure(
      nowMillis < sinceMillis + recoveryMillis,
      "NothingHangs",
      `${run.name} still waits for ${child?.name}`
    )
  }

  // --- expiry -------------------------------------------------------------------------------------------

  const checkListing = ({ listing, untilMillis }: EntryOf<"Listed">): void => {
    for (const [key, holder] of holders) {
      const listed = listing.find((each) => each.key === key)
      if (listed?.run === holder.name) continue
      // A deleted run is not listed, so its expiry shows only when its key is used again.
      if (listed === undefined && holder.isDeleted) continue
      if (listed !== undefined && holder.restartedBy !== undefined && !holder.isDeleted) replace(holder)
      else checkExpiry(holder, listed?.startedMillis ?? untilMillis, listing)
      holder.isGone = true
      holders.delete(key)
    }
    // Oldest first, so that a parent is known before its children.
    for (const listed of listing.toReversed()) checkListed(listed)
    for (const { run } of listing) checkWoken(runNamed(run))
    for (const key of startedKeys) {
      const holder = holders.get(key)
      ensure(holder?.isDeleted !== true, "DeletedKey", `the deleted ${key} was started without an error`)
      holder?.askers.add(null)
    }
    startedKeys.clear()
    for (const run of runs.values())
      for (const ask of run.asks.values().filter(({ child }) => child === undefined)) {
        ask.child = holders.get(ask.key)
        ask.child?.askers.add(run)
        if (ask.isAwaited && ask.child?.listed?.parent !== run.name) count("shared child")
      }
  }

  /** A restarted child continues as a new run, for which its parents will ask again. */
  const replace = (child: Run): void => {
    for (const run of runs.values())
      for (const [step, ask] of run.asks) if (ask.child === child) run.asks.delete(step)
    count("child restarted in place")
  }

  /** The run has lost its key at `goneMillis` or earlier. */
  const checkExpiry = (run: Run, goneMillis: number, listing: Listing): void => {
    const { name } = run
    if (!run.isDeleted) {
      ensure(!isUnfinished(run.listed!.state), "OnlyExpiry", `the unfinished ${name} is gone`)
      ensure(!run.listed!.hasDefect, "DefectKeeps", `${name} is gone, although a defect has ended it`)
    }
    const quietMillis = goneMillis - run.lastMessageMillis
    ensure(
      quietMillis >= keepFinishedMillis,
      "OnlyExpiry",
      `${name} is gone ${quietMillis} ms after a message`
    )
    const [asker] = askersOf(run, listing, canRunAgain)
    ensure(asker === undefined, "AskerKeeps", `${name} is gone, although ${asker?.name} may ask for it again`)
    count(run.isDeleted ? "deleted key used again" : "expiry")
  }

  const checkListed = (listed: Listed): void => {
    const run = runNamed(listed.run)
    ensure(!run.isDeleted && !run.isGone, "StaysGone", `${run.name} is back`)
    const before = run.listed
    if (before === undefined && listed.parent !== null) {
      checkNotDeleted(runNamed(listed.parent), listed.sentMillis, run.name)
      count(listed.isAwaited ? "own child" : "detached child")
      if (listed.isAwaited && runNamed(listed.parent).listed?.isAwaited === true) count("nested child")
    }
    if (before !== undefined && !isUnfinished(before.state) && !run.mayReopen) {
      const isSame = before.state === listed.state && before.endedMillis === listed.endedMillis
      ensure(isSame, "ChangesOne", `${run.name} was ${before.state}, and has run again without a retry`)
    }
    run.listed = listed
    run.mayReopen = false
    run.lastMessageMillis = Math.max(run.lastMessageMillis, listed.endedMillis ?? 0)
    holders.set(listed.key, run)
  }

  const checkStarted = ({ key, wasDeleted }: EntryOf<"Started">): void => {
    const isDeleted = holders.get(key)?.isDeleted === true
    ensure(isDeleted || !wasDeleted, "DeletedKey", `${key} is said to be deleted, but is not`)
    if (wasDeleted) count("start of a deleted key")
    else startedKeys.add(key)
  }

  // --- operations ---------------------------------------------------------------------------------------

  const checkOperated = (entry: EntryOf<"Operated">): void => {
    const { listing, operation, refusal } = entry
    const run = runNamed(entry.run)
    count(refusal === null ? operation : `refused: ${operation}`)
    if (refusal !== null) return
    switch (operation) {
      case "interrupt":
        return
      case "delete":
      case "delete with force": {
        const parent = askersOf(run, listing, isUnfinished).find((asker) => awaitedBy(asker).includes(run))
        ensure(parent === undefined, "Refuses", `${run.name} was deleted, although ${parent?.name} needs it`)
        run.deletedMillis = entry.untilMillis
        run.lastMessageMillis = Math.max(run.lastMessageMillis, nowMillis)
        return
      }
      case "retry":
      case "retry despite compensations":
        return retry(run, operation === "retry")
      case "retry from the start":
        return restart(run)
    }
  }

  const awaitedBy = (run: Run): ReadonlyArray<Run> =>
    Array.from(run.asks.values()).flatMap(({ child, isAwaited }) => (isAwaited ? (child ?? []) : []))

  const checkNoDeletedChild = (run: Run): void => {
    const deleted = awaitedBy(run).find((child) => child.isDeleted)
    ensure(deleted === undefined, "Refuses", `${run.name} was retried without its child ${deleted?.name}`)
  }

  const reopen = (run: Run): void => {
    run.mayReopen = true
    run.isCompensated = false
  }

  /** A plain retry covers the steps that have not succeeded, also in the failed children that it awaits. */
  const retry = (target: Run, mindsCompensations: boolean): void => {
    // The loop also visits the runs that it adds to the set.
    const covered = new Set([target])
    for (const run of covered) {
      ensure(!(mindsCompensations && run.isCompensated), "Refuses", `the compensated ${run.name} was retried`)
      checkNoDeletedChild(run)
      reopen(run)
      for (const step of [...run.executions.keys(), ...run.results.keys()]) {
        if (run.results.get(step)?.isSuccess === true) continue
        run.executions.delete(step)
        run.results.delete(step)
      }
      for (const child of awaitedBy(run)) if (child.listed!.state === "failed") covered.add(child)
    }
  }

  /** A retry from the start covers all steps, also in the children that the run has started and awaited. */
  const restart = (target: Run): void => {
    // The loop also visits the runs that it adds to the set.
    const covered = new Set([target])
    for (const run of covered)
      for (const child of holders.values())
        if (child.listed!.parent === run.name && child.listed!.isAwaited) covered.add(child)

    for (const run of covered) {
      checkNoDeletedChild(run)
      const hasJob = run.executions
        .values()
        .some(({ endedMillis, isJob }) => isJob && endedMillis === undefined)
      ensure(!hasJob, "Refuses", `${run.name} was restarted while its job was in the queue`)
      if (run === target) continue
      const isShared = run.askers.values().some((asker) => asker === null || !covered.has(asker))
      ensure(!isShared, "Refuses", `${run.name} was restarted, although someone else has asked for it`)
      run.restartedBy = target
    }
    reopen(target)
    for (const { result } of target.results.values())
      if (runOfResult(result) === target.name) target.discarded.add(result)
    target.executions.clear()
    target.results.clear()
  }

  for (const entry of history) {
    nowMillis = entry.millis
    switch (entry._tag) {
      case "Began":
        checkBegan(entry)
        break
      case "Ended":
        checkEnded(entry)
        break
      case "Got":
        checkGot(entry)
        break
      case "Asked":
        noteAsked(entry)
        break
      case "Compensated":
        runNamed(entry.run).isCompensated = true
        break
      case "Started":
        checkStarted(entry)
        break
      case "Approved":
        noteAnswer(runNamed(entry.run), entry.step)
        count("approval")
        break
      case "Listed":
        checkListing(entry)
        break
      case "Operated":
        checkOperated(entry)
        break
      case "Fault":
        break
    }
  }
}
