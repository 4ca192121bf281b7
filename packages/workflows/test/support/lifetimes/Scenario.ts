/**
 * Draws what happens in one run of the model test: the programs of the workflows, and the actions of users,
 * operators and faults. `LifetimeRuns.ts` gives an overview.
 *
 * There are only a few idempotency keys, so that workflows share children, and keys are used again. Each key
 * has one _program_, which is a list of steps. A program awaits only children whose keys come later in the
 * alphabet, so no workflows wait for each other. Detached children may form cycles.
 */
import type { Rng } from "@effect-raft/testing/internal/Rng"
import type { State } from "../../../src/RaftWorkflows.ts"
import type { Listing, Operation } from "./History.ts"

/** Longer than the 30 seconds for which a retry may be refused, because a runner caches deferreds. */
export const keepFinishedMillis = 60_000

const keys: ReadonlyArray<string> = ["a", "b", "c", "d", "e", "f", "g"]

/** The keys that users start most often. No program awaits them. */
const rootKeys = keys.slice(0, 2)

/** An activity or a job. If it has a `failure`, about every second execution ends with that. */
export interface Work {
  readonly millis: number
  readonly failure: "none" | "error" | "defect"
}

export type Step =
  | ({ readonly _tag: "Activity"; readonly compensation: "none" | "plain" | "activity" } & Work)
  /**
   * With `isAbandonable`, a concurrent activity may fail the workflow while the job is still in its queue.
   */
  | ({ readonly _tag: "Job"; readonly isAbandonable: boolean } & Work)
  | { readonly _tag: "Approval" }
  | { readonly _tag: "Sleep"; readonly millis: number }
  | { readonly _tag: "Child"; readonly key: string; readonly isAwaited: boolean }

export type Programs = ReadonlyMap<string, ReadonlyArray<Step>>

export type Action =
  | { readonly _tag: "Wait"; readonly millis: number; readonly sweeps: boolean }
  /** Starts these workflows concurrently. With `waits`, their callers go on to wait for the results. */
  | { readonly _tag: "Start"; readonly keys: ReadonlyArray<string>; readonly waits: boolean }
  | { readonly _tag: "Approve" }
  | { readonly _tag: "Operate"; readonly key: string; readonly operation: Operation }
  /** Interrupts a workflow, and this much later restarts the node that runs it, or all nodes. */
  | {
      readonly _tag: "InterruptAndRestart"
      readonly key: string
      readonly delayMillis: number
      readonly restartsAll: boolean
    }
  | { readonly _tag: "Outage"; readonly how: "kill" | "stop"; readonly millis: number }

/**
 * The kind of action that a run draws most often. With an even mix, deletions and interrupts would end most
 * workflows before anything else could happen to them.
 */
type Focus = "retries" | "deletions" | "faults" | "waiting"

export interface Scenario {
  readonly focus: Focus
  readonly programs: Programs
  /**
   * The first actions. The others depend on the workflows' states, so {@link drawAction} draws them later.
   */
  readonly opening: ReadonlyArray<Action>
  /** The delay of each message between nodes. */
  readonly latencyMillis: number
  /** The time that running steps get when their runner stops. */
  readonly terminationMillis: number
}

export const draw = (rng: Rng): Scenario => {
  const drawn: Scenario = {
    focus: rng.oneOf(["retries", "deletions", "faults", "waiting"]),
    programs: new Map(keys.map((key) => [key, drawProgram(rng, key)])),
    opening: [{ _tag: "Start", keys: rootKeys, waits: false }],
    latencyMillis: rng.oneOf([0, 1, 5]),
    terminationMillis: rng.oneOf([0, 2000])
  }
  const aim = rng.next()
  if (aim < 0.15) return aimAtSharedExpiry(drawn)
  return aim < 0.92 ? drawn : aimAtFailedFamily(drawn)
}

/** Each program begins with an activity, whose result is also that of the workflow. */
const drawProgram = (rng: Rng, key: string): ReadonlyArray<Step> => {
  const steps = Array.from({ length: rng.within([1, 3]) }, () => drawStep(rng, key))
  const isFirstAsk = (step: Step, index: number) =>
    step._tag !== "Child" ||
    steps.findIndex((other) => other._tag === "Child" && other.key === step.key) === index
  return [
    drawActivity(rng, 0.1),
    ...steps.filter(isFirstAsk),
    drawActivity(rng, rootKeys.includes(key) ? 0.8 : 0.4)
  ]
}

const drawStep = (rng: Rng, key: string): Step => {
  const awaitable = keys.filter((other) => other > key && !rootKeys.includes(other))
  if (awaitable.length > 0 && rng.happens(rootKeys.includes(key) ? 0.5 : 0.35))
    return { _tag: "Child", key: rng.oneOf(awaitable), isAwaited: true }
  return rng.oneOf<Step>([
    { _tag: "Child", key: rng.oneOf(keys), isAwaited: false },
    { _tag: "Approval" },
    { _tag: "Sleep", millis: rng.oneOf([1000, 20_000, 1.3 * keepFinishedMillis]) },
    {
      _tag: "Job",
      millis: rng.oneOf([1000, 20_000, 1.7 * keepFinishedMillis]),
      failure: rng.oneOf(["none", "none", "error"]),
      isAbandonable: rng.happens(0.4)
    }
  ])
}

const drawActivity = (rng: Rng, failureChance: number): Step => ({
  _tag: "Activity",
  millis: rng.oneOf([0, 0, 200, 3000, 15_000]),
  failure: rng.happens(failureChance) ? rng.oneOf(["error", "error", "defect"]) : "none",
  compensation: rng.happens(0.25) ? rng.oneOf(["plain", "activity"]) : "none"
})

const activity = (millis: number, failure: Work["failure"] = "none"): Step => ({
  _tag: "Activity",
  millis,
  failure,
  compensation: "none"
})

/**
 * Begins with a child whose failure also fails its four parents, with one of which it forms a cycle. They are
 * more than one sweep checks, so a listing would show if they did not expire together.
 */
const aimAtFailedFamily = (drawn: Scenario): Scenario => {
  const parents = keys.slice(0, 4)
  const parent: ReadonlyArray<Step> = [activity(0), { _tag: "Child", key: "g", isAwaited: true }]
  const child: ReadonlyArray<Step> = [
    activity(0),
    { _tag: "Child", key: "a", isAwaited: false },
    activity(200, "error")
  ]
  return {
    ...drawn,
    programs: new Map([...drawn.programs, ...parents.map((key) => [key, parent] as const), ["g", child]]),
    opening: [
      { _tag: "Start", keys: parents, waits: false },
      { _tag: "Wait", millis: keepFinishedMillis + 15_000, sweeps: false },
      { _tag: "Wait", millis: 100, sweeps: true }
    ]
  }
}

/**
 * Begins with a race that random actions hardly ever hit. Two parents ask for one child at the same moment,
 * just after it has outlived `keepFinished`, and before anything has swept it away. Both still see that it
 * has ended, so Effect registers neither as waiting. Then the child starts again, and must wake both.
 */
const aimAtSharedExpiry = (drawn: Scenario): Scenario => {
  const parent: ReadonlyArray<Step> = [activity(15_000), { _tag: "Child", key: "g", isAwaited: true }]
  const child: ReadonlyArray<Step> = [activity(0), { _tag: "Sleep", millis: 5000 }]
  return {
    ...drawn,
    programs: new Map([...drawn.programs, ["a", parent], ["b", parent], ["g", child]]),
    opening: [
      { _tag: "Start", keys: ["g"], waits: false },
      { _tag: "Wait", millis: keepFinishedMillis - 5000, sweeps: false },
      { _tag: "Start", keys: ["a", "b"], waits: false },
      { _tag: "Wait", millis: keepFinishedMillis, sweeps: false }
    ]
  }
}

/** Draws the next action. An operator picks a workflow whose state suits the operation, if there is one. */
export const drawAction = (
  rng: Rng,
  { focus }: Scenario,
  listing: Listing,
  deletedKeys: ReadonlyArray<string>
): Action => {
  const keysIn = (...states: ReadonlyArray<State>) =>
    listing.filter(({ state }) => states.includes(state)).map(({ key }) => key)
  const onOneOf = (candidates: ReadonlyArray<string>, make: (key: string) => Action): Action | undefined =>
    candidates.length === 0 ? undefined : make(rng.oneOf(candidates))
  const operate = (operation: Operation, ...states: ReadonlyArray<State>) =>
    onOneOf(keysIn(...states), (key) => ({ _tag: "Operate", key, operation }))
  const start = (...started: ReadonlyArray<string>): Action => ({
    _tag: "Start",
    keys: started,
    waits: rng.happens(0.3)
  })
  const interruptAndRestart = (key: string): Action => ({
    _tag: "InterruptAndRestart",
    key,
    // A runner notices an interrupt after 50 ms, and the workflow ends a few messages later.
    delayMillis: rng.oneOf([0, 1, 20, 50, rng.within([50, 70]), rng.within([50, 150]), 500]),
    restartsAll: rng.happens(0.5)
  })
  /** The weight of an action that belongs to this focus. */
  const weightFor = (own: Focus): number => (own === focus ? 6 : 1)

  const weighted: ReadonlyArray<readonly [weight: number, action: Action | undefined]> = [
    [6, start(rng.oneOf(rootKeys))],
    [focus === "retries" ? 1 : 4, start(rng.oneOf(keys), rng.oneOf(keys))],
    [weightFor("deletions"), onOneOf(deletedKeys.slice(-3), start)],
    [6, { _tag: "Approve" }],
    [4, { _tag: "Wait", millis: rng.oneOf([100, 3000, 10_000]), sweeps: true }],
    [10, { _tag: "Wait", millis: rng.within([15_000, 50_000]), sweeps: rng.happens(0.9) }],
    [weightFor("retries"), operate("retry", "failed")],
    [1, operate("retry despite compensations", "failed")],
    [2 * weightFor("retries"), operate("retry from the start", "failed")],
    [weightFor("deletions"), operate("delete", "completed", "failed", "interrupted")],
    [weightFor("deletions"), operate("delete with force", "running")],
    [weightFor("deletions"), operate("delete with force", "suspended")],
    [1, operate("interrupt", "running", "suspended")],
    [weightFor("faults"), onOneOf(keysIn("running", "suspended"), interruptAndRestart)],
    [
      weightFor("faults"),
      { _tag: "Outage", how: rng.oneOf(["kill", "kill", "stop"]), millis: rng.oneOf([0, 10_000]) }
    ]
  ]
  return rng.oneOf(
    weighted.flatMap(([weight, action]) => (action === undefined ? [] : Array<Action>(weight).fill(action)))
  )
}
