/**
 * Random actions hardly ever reach some situations. An _aim_ changes a drawn scenario, so that it begins with
 * one of them. The random actions follow as usual.
 */
import type { Rng } from "@effect-raft/testing/internal/Rng"
import type { Operation } from "./History.ts"
import {
  type Action,
  type Charge,
  drawCharge,
  keepFinishedMillis,
  keys,
  newestVersion,
  type Scenario,
  type Step,
  type Work
} from "./Scenario.ts"

type Aim = (drawn: Scenario, rng: Rng) => Scenario

/** The seed selects the aim, so that the first few seeds, which the CI gate runs, have different ones. */
export const apply = (drawn: Scenario, rng: Rng, seed: number): Scenario => {
  const aims: ReadonlyArray<Aim> = [
    atNothing,
    atLapsedHold,
    atDeadlines,
    atRestarts,
    atLostReplies,
    atSharedExpiry,
    atFailedFamily,
    atUpgrade,
    atNothing
  ]
  return aims[seed % aims.length]!(drawn, rng)
}

const activity = (millis: number, failure: Work["failure"] = "none"): Step => ({
  _tag: "Activity",
  millis,
  failure,
  compensation: "none"
})
const sleep = (millis: number): Step => ({ _tag: "Sleep", millis })
const awaitChild = (key: string): Step => ({ _tag: "Child", key, isAwaited: true })

const start = (...started: ReadonlyArray<string>): Action => ({ _tag: "Start", keys: started, waits: false })
const wait = (millis: number, sweeps = false): Action => ({ _tag: "Wait", millis, sweeps })
const operate = (key: string, operation: Operation): Action => ({ _tag: "Operate", key, operation })

const withPrograms = (drawn: Scenario, programs: Record<string, ReadonlyArray<Step>>): Scenario => ({
  ...drawn,
  programs: new Map([...drawn.programs, ...Object.entries(programs)])
})

const atNothing: Aim = (drawn) => drawn

/** Upgrades the cluster to the newest version, at once or by way of version 2. */
const drawUpgrade = (rng: Rng, firstVersion: number): ReadonlyArray<Action> => {
  const last: Action = { _tag: "Upgrade", version: newestVersion }
  if (firstVersion === 2 || rng.happens(0.5)) return [last]
  return [{ _tag: "Upgrade", version: 2 }, wait(rng.oneOf([1000, 70_000]), true), last]
}

/**
 * Begins at an earlier version, with the drawn programs. The oracle knows the rules only from version 2 on,
 * so the upgrade comes before any workflow can expire, and before any action of an operator.
 */
const atUpgrade: Aim = (drawn, rng) => {
  const firstVersion = rng.within([0, newestVersion - 1])
  const earlier = [start("e", "f", "g"), wait(10_000), start("a", "b", "c"), wait(10_000)]
  return { ...drawn, firstVersion, opening: [...earlier, ...drawUpgrade(rng, firstVersion)] }
}

/**
 * Begins at version 0, where `a` asks for the completed `g`, which leaves no trace, and then dies. After the
 * upgrade, its blanket hold keeps `g` and the unrelated `f`. Then the hold lapses, and a retry needs force.
 */
const atLapsedHold: Aim = (drawn, rng) => {
  const dies = [activity(0, "defect"), activity(0, "defect")]
  const programs = { a: [activity(0), awaitChild("g"), ...dies], f: [activity(0)], g: [activity(0)] }
  return {
    ...withPrograms(drawn, programs),
    firstVersion: 0,
    opening: [
      start("f", "g"),
      wait(20_000),
      start("a"),
      wait(5000),
      ...drawUpgrade(rng, 0),
      { _tag: "AwaitExpiry" },
      operate("a", rng.oneOf(["retry", "retry from the start"])),
      operate("a", rng.oneOf(["retry with force", "retry from the start with force"]))
    ]
  }
}

/**
 * Begins with three workflows that get a value after, before and at their deadlines, the first two while
 * their node is down. A sleep then makes each of them replay its wait.
 */
const atDeadlines: Aim = (drawn, rng) => {
  const program = (timeoutMillis: number): ReadonlyArray<Step> => [
    activity(0),
    { _tag: "Deadline", timeoutMillis },
    drawCharge(rng),
    sleep(1000)
  ]
  const signal = (key: string, offsetMillis: number, crashes: boolean): ReadonlyArray<Action> => [
    start(key),
    wait(4000),
    { _tag: "Signal", key, offsetMillis, crashes }
  ]
  return {
    ...withPrograms(drawn, { a: program(10_000), b: program(30_000), c: program(10_000) }),
    opening: [
      ...signal("a", rng.oneOf([10, 500]), true),
      ...signal("b", rng.oneOf([-500, -15_000]), true),
      ...signal("c", rng.within([-1, 1]), false)
    ]
  }
}

/**
 * Begins with two workflows that fail after a child, and are retried from the start. The child of `b` runs
 * again. But `a` is interrupted before it asks for its child, which must then not run again for a user.
 */
const atRestarts: Aim = (drawn) => {
  const fails = [activity(0, "error"), activity(0, "error"), activity(0, "error")]
  const parentOf = (key: string) => [activity(0), sleep(5000), awaitChild(key), ...fails]
  return {
    ...withPrograms(drawn, { a: parentOf("g"), b: parentOf("f"), f: [activity(0)], g: [activity(0)] }),
    opening: [
      start("a", "b"),
      // A runner caches the sleep for 30 seconds, during which the retry would be refused.
      wait(45_000),
      operate("b", "retry from the start"),
      operate("a", "retry from the start"),
      operate("a", "interrupt"),
      wait(5000),
      start("g")
    ]
  }
}

/**
 * Begins while most of the provider's replies get lost. Three workflows are interrupted in their steps. Two
 * more use up their attempts, and then one is retried and the other interrupted.
 */
const atLostReplies: Aim = (drawn, rng) => {
  const program = (safety: Charge["safety"], maxAttempts: number): ReadonlyArray<Step> => [
    activity(0),
    { ...drawCharge(rng), safety, maxAttempts, failureChance: 0.9 },
    sleep(20_000)
  ]
  const interrupted = {
    a: program("compensation", 4),
    b: program("undo", 4),
    c: program("abortable with undo", 4)
  }
  const parked = { d: program("compensation", 2), e: program("compensation", 2) }
  const startAndInterrupt = (key: string): Action => ({
    _tag: "StartAndInterrupt",
    key,
    delayMillis: rng.within([0, 8000])
  })
  return {
    ...withPrograms(drawn, { ...interrupted, ...parked }),
    opening: [
      start("d", "e"),
      ...Object.keys(interrupted).map(startAndInterrupt),
      wait(15_000),
      operate("d", "retry"),
      operate("e", "interrupt")
    ]
  }
}

/**
 * Begins with a child whose failure also fails its four parents, with one of which it forms a cycle. They are
 * more than one sweep checks, so a listing would show if they did not expire together.
 */
const atFailedFamily: Aim = (drawn) => {
  const parents = keys.slice(0, 4)
  const programs = Object.fromEntries(parents.map((key) => [key, [activity(0), awaitChild("g")]]))
  const child = [activity(0), { _tag: "Child", key: "a", isAwaited: false } as const, activity(200, "error")]
  return {
    ...withPrograms(drawn, { ...programs, g: child }),
    opening: [start(...parents), wait(keepFinishedMillis + 15_000), wait(100, true)]
  }
}

/**
 * Begins with a race. Two parents ask for one child at the same moment, just after it has outlived
 * `keepFinished`, and before anything has swept it away. Both still see that it has ended, so Effect
 * registers neither as waiting. Then the child starts again, and must wake both.
 */
const atSharedExpiry: Aim = (drawn) => {
  const parent = [activity(15_000), awaitChild("g")]
  return {
    ...withPrograms(drawn, { a: parent, b: parent, g: [activity(0), sleep(5000)] }),
    opening: [start("g"), wait(keepFinishedMillis - 5000), start("a", "b"), wait(keepFinishedMillis)]
  }
}
