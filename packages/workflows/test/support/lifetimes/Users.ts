/** The users of the model test, who start workflows, approve them, and give values to their waits. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FiberSet from "effect/FiberSet"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Step from "../../../src/Step.ts"
import { executionIdOf, Flow, isDeletionOf, makeApproval, makeStart, WaitingCallers } from "./Application.ts"
import { type Listed, makeResult, type StepOfRun, toId } from "./History.ts"
import { type Nodes, within } from "./Nodes.ts"
import { listEveryMillis, type Operator } from "./Operator.ts"
import { type ActionOf, keepFinishedMillis, nameStep } from "./Scenario.ts"
import type { World } from "./World.ts"

/** How long before a signal its workflow's node is isolated, if it is. */
const crashLeadMillis = 700

export const make = (world: World, { cluster, onAnyNode, outage }: Nodes, operator: Operator) => {
  const { history, openApprovals, rng, scenario } = world

  const startOne = Effect.fnUntraced(function* (key: string, waits: boolean) {
    const payload = yield* makeStart(world, key, null, false)
    const exit = yield* Effect.exit(onAnyNode(Flow.execute(payload, { discard: true })))
    const wasDeleted = isDeletionOf(yield* executionIdOf(key), exit)
    if (!wasDeleted) yield* exit
    yield* world.record({ _tag: "Started", key, wasDeleted })
    if (!waits || wasDeleted) return
    const waitForResult = Effect.exit(Flow.execute(yield* makeStart(world, key, null, false)))
    yield* onAnyNode(WaitingCallers.use((callers) => FiberSet.run(callers, waitForResult)))
  })

  const start = (keys: ReadonlyArray<string>, waits: boolean) => {
    const startAll = Effect.forEach(keys, (key) => startOne(key, waits), { concurrency: 2, discard: true })
    return cluster.drive(startAll, { within })
  }

  /**
   * Grants or rejects an open approval. It drops one whose run may have expired: a token names only the key,
   * so that approval would count as an early one for the next run.
   */
  const approve = Effect.fnUntraced(function* (id: string) {
    const { token, ...at } = openApprovals.get(id)!
    const quietMillis = (yield* Clock.currentTimeMillis) - (operator.aliveMillis.get(at.run) ?? Infinity)
    openApprovals.delete(id)
    if (quietMillis > keepFinishedMillis - listEveryMillis) return
    const result = makeResult(at, world.nextSerial())
    const exit = rng.happens(0.8) ? Exit.succeed(result) : Exit.fail(result)
    yield* world.record({ _tag: "Approved", ...at })
    yield* cluster.drive(onAnyNode(DurableDeferred.done(makeApproval(at.step), { token, exit })), { within })
  })

  /** The first wait of this run that has no value yet. If all have one, the last gets a second value. */
  const chooseWait = ({ key, run }: Listed): StepOfRun => {
    const waits = scenario.programs
      .get(key)!
      .flatMap((step, index) => (step._tag === "Deadline" ? { run, step: nameStep(step, index) } : []))
    const signaled = new Set(history.filter((entry) => entry._tag === "Signaled").map(toId))
    return waits.find((at) => !signaled.has(toId(at))) ?? waits.at(-1)!
  }

  /** About when the wait ends; `undefined` if it has not begun. */
  const findDeadlineMillis = (at: StepOfRun): number | undefined => {
    const began = history
      .filter((entry) => entry._tag === "WaitBegan")
      .find((each) => toId(each) === toId(at))
    return began === undefined ? undefined : began.millis + began.timeoutMillis
  }

  const send = (listed: Listed, at: StepOfRun) =>
    world.recordCall(
      Effect.gen(function* () {
        const result = makeResult(at, world.nextSerial())
        yield* cluster.drive(onAnyNode(Step.signal(Flow, listed, makeApproval(at.step), result)), { within })
        return { _tag: "Signaled", ...at, result, untilMillis: yield* Clock.currentTimeMillis } as const
      })
    )

  const signal = Effect.fnUntraced(function* ({ crashes, key, offsetMillis }: ActionOf<"Signal">) {
    const listed = operator.find(key)
    if (listed === undefined) return
    const at = chooseWait(listed)
    const dueMillis = (findDeadlineMillis(at) ?? -Infinity) + offsetMillis
    const millisLeft = Effect.map(Clock.currentTimeMillis, (nowMillis) => Math.max(0, dueMillis - nowMillis))

    // The last stretch has no listing, which takes time on slow links.
    yield* operator.wait((yield* millisLeft) - 5000, true)
    // A value for a run that has ended might reach the next run with its key.
    const current = operator.find(key)
    if (current?.run !== listed.run || current.endedMillis !== null) return
    const nodeId = crashes ? yield* operator.findNodeOf(key) : undefined
    yield* cluster.advance(Math.max(0, (yield* millisLeft) - crashLeadMillis))

    const sendWhenDue = Effect.andThen(Effect.flatMap(millisLeft, cluster.advance), send(listed, at))
    yield* nodeId === undefined ? sendWhenDue : outage("isolate", [nodeId], sendWhenDue)
  })

  return { approve, signal, start }
}
