/**
 * Draws what happens in one run of the model test: the programs of the workflows, and the actions of users,
 * operators and faults. `LifetimeRuns.ts` gives an overview.
 *
 * There are only a few idempotency keys, so that workflows share children, and keys are used again. Each key
 * has one _program_, which is a list of steps. A program awaits only children whose keys come later in the
 * alphabet, so no workflows wait for each other. Detached children may form cycles.
 */
import type { Rng } from "@effect-raft/testing/internal/Rng"
import { ClusterMachine } from "../../../src/ClusterMachine.ts"
import type { Listing, Operation, State } from "./History.ts"

/** Longer than the 30 seconds for which a retry may be refused, because a runner caches deferreds. */
export const keepFinishedMillis = 60_000

export const keys: ReadonlyArray<string> = ["a", "b", "c", "d", "e", "f", "g"]

/** The keys that users start most often. No program awaits them. */
const rootKeys = keys.slice(0, 2)

/** An activity or a job. If it has a `failure`, about every second execution ends with that. */
export interface Work {
  readonly millis: number
  readonly failure: "none" | "error" | "defect"
}

/** A call to the provider, with `Step.make` (see `Provider.ts`). */
export interface Charge {
  /** How the workflow makes sure that it leaves no charge behind. */
  readonly safety: "compensation" | "undo" | "abortable with undo" | "abortable"
  /** How long an attempt takes. */
  readonly millis: number
  /** The probability that the request or the reply of an attempt is lost. */
  readonly failureChance: number
  readonly maxAttempts: number
}

export type Step =
  | ({ readonly _tag: "Charge" } & Charge)
  /** Waits for a value with `Step.wait`. */
  | { readonly _tag: "Deadline"; readonly timeoutMillis: number }
  | ({ readonly _tag: "Activity"; readonly compensation: "none" | "plain" | "activity" } & Work)
  /**
   * With `isAbandonable`, a concurrent activity may fail the workflow while the job is still in its queue.
   */
  | ({ readonly _tag: "Job"; readonly isAbandonable: boolean } & Work)
  | { readonly _tag: "Approval" }
  | { readonly _tag: "Sleep"; readonly millis: number }
  | { readonly _tag: "Child"; readonly key: string; readonly isAwaited: boolean }

export const nameStep = (step: Step, index: number): string => `${step._tag}${index}`

export type Programs = ReadonlyMap<string, ReadonlyArray<Step>>

/**
 * How a node goes down. With `isolate`, it is first cut off, and is killed only at the end of the outage. Its
 * shards thus stay idle, whereas the other runners take over at once after `kill` or `stop`.
 */
export type Outage = "kill" | "stop" | "isolate"

export type Action =
  | { readonly _tag: "Wait"; readonly millis: number; readonly sweeps: boolean }
  /** Starts these workflows concurrently. With `waits`, their callers go on to wait for the results. */
  | { readonly _tag: "Start"; readonly keys: ReadonlyArray<string>; readonly waits: boolean }
  | { readonly _tag: "Approve" }
  /**
   * Gives a value to the next `Step.wait` of this workflow, `offsetMillis` after its deadline. If the wait
   * has not begun, or that time has passed, it does so at once. With `crashes`, the workflow's node is
   * isolated just before, so that the next runner finds both the value and a timer that is due.
   */
  | {
      readonly _tag: "Signal"
      readonly key: string
      readonly offsetMillis: number
      readonly crashes: boolean
    }
  | { readonly _tag: "StartAndInterrupt"; readonly key: string; readonly delayMillis: number }
  | { readonly _tag: "Operate"; readonly key: string; readonly operation: Operation }
  /** Interrupts a workflow, and this much later restarts the node that runs it, or all nodes. */
  | {
      readonly _tag: "InterruptAndRestart"
      readonly key: string
      readonly delayMillis: number
      readonly restartsAll: boolean
    }
  | { readonly _tag: "Outage"; readonly how: Outage; readonly millis: number }
  /** Deploys this version of `ClusterMachine` to the node that holds the cluster back. */
  | { readonly _tag: "Upgrade"; readonly version: number }
  /** Lets all workflows end, and waits until all have expired that no defect keeps. */
  | { readonly _tag: "AwaitExpiry" }

export type ActionOf<Tag extends Action["_tag"]> = Extract<Action, { readonly _tag: Tag }>

/**
 * The kind of action that a run draws most often. With an even mix, deletions and interrupts would end most
 * workflows before anything else could happen to them.
 */
type Focus = "retries" | "deletions" | "faults" | "interrupts" | "waiting"

export interface Scenario {
  readonly focus: Focus
  readonly programs: Programs
  /**
   * The first actions. The others depend on the workflows' states, so {@link drawAction} draws them later.
   */
  readonly opening: ReadonlyArray<Action>
  /** The version of `ClusterMachine` with which the cluster is created. `opening` upgrades an earlier one. */
  readonly firstVersion: number
  /** The longest delay of a message between nodes. */
  readonly latencyMillis: number
  /** How much later one follower gets the log's entries; 0 if none lags. Its runner owns shards as usual. */
  readonly lagMillis: number
  /** The time that running steps get when their runner stops. */
  readonly terminationMillis: number
}

export const newestVersion = ClusterMachine.internals.machine.version

export const draw = (rng: Rng): Scenario => ({
  focus: rng.oneOf(["retries", "deletions", "faults", "interrupts", "waiting"]),
  programs: new Map(keys.map((key) => [key, drawProgram(rng, key)])),
  opening: [{ _tag: "Start", keys: rootKeys, waits: false }],
  firstVersion: newestVersion,
  latencyMillis: rng.oneOf([0, 0, 1, 5, 100]),
  lagMillis: rng.oneOf([0, 0, 0, 200, 1000]),
  terminationMillis: rng.oneOf([0, 2000])
})

/** Each program begins with an activity, whose result is also that of the workflow. */
const drawProgram = (rng: Rng, key: string): ReadonlyArray<Step> => {
  const steps = Array.from({ length: rng.within([1, 4]) }, () => drawStep(rng, key))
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
    drawCharge(rng),
    drawCharge(rng),
    drawCharge(rng),
    { _tag: "Deadline", timeoutMillis: rng.oneOf([5000, 20_000]) },
    { _tag: "Deadline", timeoutMillis: 45_000 },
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

export const drawCharge = (rng: Rng): Extract<Step, Charge> => ({
  _tag: "Charge",
  safety: rng.oneOf(["compensation", "compensation", "undo", "undo", "abortable with undo", "abortable"]),
  millis: rng.oneOf([0, 200, 6000]),
  failureChance: rng.oneOf([0.2, 0.6]),
  maxAttempts: rng.oneOf([2, 4])
})

const drawSignal = (rng: Rng, key: string): Action => ({
  _tag: "Signal",
  key,
  offsetMillis: rng.oneOf([-4000, -500, -2, 0, 2, 500, 500, 4000]),
  crashes: rng.happens(0.5)
})

const drawActivity = (rng: Rng, failureChance: number): Step => ({
  _tag: "Activity",
  millis: rng.oneOf([0, 0, 200, 3000, 15_000]),
  failure: rng.happens(failureChance) ? rng.oneOf(["error", "error", "defect"]) : "none",
  compensation: rng.happens(0.25) ? rng.oneOf(["plain", "activity"]) : "none"
})

/** Draws the next action. An operator picks a workflow whose state suits the operation, if there is one. */
export const drawAction = (
  rng: Rng,
  { focus, programs }: Scenario,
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
  const startAndInterrupt: Action = {
    _tag: "StartAndInterrupt",
    key: rng.oneOf(keys),
    delayMillis: rng.within([0, rng.oneOf([100, 5000, 20_000])])
  }
  const keysWithDeadline = keysIn("running", "suspended").filter((key) =>
    programs.get(key)!.some(({ _tag }) => _tag === "Deadline")
  )
  /** The weight of an action that belongs to this focus. */
  const weightFor = (own: Focus): number => (own === focus ? 6 : 1)

  const weighted: ReadonlyArray<readonly [weight: number, action: Action | undefined]> = [
    [6, start(rng.oneOf(rootKeys))],
    [focus === "retries" ? 1 : 4, start(rng.oneOf(keys), rng.oneOf(keys))],
    [weightFor("deletions"), onOneOf(deletedKeys.slice(-3), start)],
    [6, { _tag: "Approve" }],
    [10, onOneOf(keysWithDeadline, (key) => drawSignal(rng, key))],
    [4, { _tag: "Wait", millis: rng.oneOf([100, 3000, 10_000]), sweeps: true }],
    [10, { _tag: "Wait", millis: rng.within([15_000, 50_000]), sweeps: rng.happens(0.9) }],
    [weightFor("retries"), operate("retry", "failed")],
    [3, operate("retry", "parked")],
    [1, operate("retry with force", "failed")],
    [1, operate("retry from the start with force", "failed", "parked")],
    [2 * weightFor("retries"), operate("retry from the start", "failed")],
    [weightFor("deletions"), operate("delete", "completed", "failed", "interrupted", "parked")],
    [weightFor("deletions"), operate("delete with force", "running")],
    [weightFor("deletions"), operate("delete with force", "suspended")],
    [weightFor("interrupts"), operate("interrupt", "running", "suspended", "parked")],
    [2 * weightFor("interrupts"), startAndInterrupt],
    [weightFor("faults"), onOneOf(keysIn("running", "suspended"), interruptAndRestart)],
    [
      weightFor("faults"),
      { _tag: "Outage", how: rng.oneOf(["kill", "kill", "stop", "isolate"]), millis: rng.oneOf([0, 10_000]) }
    ]
  ]
  return rng.oneOf(
    weighted.flatMap(([weight, action]) => (action === undefined ? [] : Array<Action>(weight).fill(action)))
  )
}
