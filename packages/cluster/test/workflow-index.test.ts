/** The queries of `RaftWorkflows` with many and with large workflows, and after a snapshot. */
import { assert, describe, it } from "vitest"
import { structure } from "../src/internal/machine/ClusterSnapshot.ts"
import { ClusterState } from "../src/internal/machine/ClusterState.ts"
import { type NewRequest, runKey } from "../src/internal/machine/Message.ts"
import * as Reads from "../src/internal/workflows/Reads.ts"
import { runWithId } from "../src/internal/workflows/Runs.ts"
import type { ListRequest } from "../src/internal/workflows/WorkflowIndex.ts"
import { metaAt } from "./support/Meta.ts"

const result = (exit: unknown) => JSON.stringify({ _tag: "Success", value: { _tag: "Complete", exit } })
const failure = (error: unknown) => result({ _tag: "Failure", cause: [{ _tag: "Fail", error }] })
const nameOf = (i: number) => (i % 2 === 0 ? "Even" : "Odd")

/** Saves the run `w${i}`, or another request to it, at the index `i` and the time `10 * i`. */
const open = ({ messages }: ClusterState, i: number, change: Partial<NewRequest> = {}) => {
  const [entityType, entityId] = [`Workflow/${nameOf(i)}`, `w${i}`]
  const run = {
    id: String(i),
    shard: "default:1",
    entityType,
    entityId,
    tag: "run",
    body: "{}",
    parent: null
  }
  messages.open(
    { ...run, primaryKey: runKey(entityType, entityId), deliverAtMillis: null, ...change },
    metaAt(10 * i, i)
  )
}
const end = ({ messages }: ClusterState, i: number, body: string) =>
  messages.reply(
    [{ requestId: String(i), id: "1", sequence: null, body, isSuspended: false }],
    null,
    metaAt(1e5, 1e5)
  )

/** 1,200 workflows, of which each third has failed, the newest first. */
const filled = () => {
  const state = new ClusterState()
  state.maxBytes = 1e6
  for (let i = 1; i <= 1200; i++) open(state, i, i === 4 ? { parent: runKey("Workflow/Odd", "w3") } : {})
  for (let i = 1200; i > 0; i -= 3) end(state, i, failure(`error ${i}\nmore`))
  return state
}

const all: ListRequest = {
  name: null,
  state: null,
  fromMillis: null,
  untilMillis: null,
  cursor: null,
  limit: 7
}

describe("the list of workflows", () => {
  it.each<[Partial<ListRequest>, (i: number) => boolean]>([
    [{}, () => true],
    [{ name: "Even", state: "failed" }, (i) => i % 6 === 0],
    [{ state: "running", fromMillis: 100, untilMillis: 500 }, (i) => i % 3 !== 0 && i >= 10 && i <= 50],
    [{ fromMillis: 500, untilMillis: 100 }, () => false]
  ])("has each match once in its pages, newest first: %j", (filter, matches) => {
    const state = filled()
    const ids: Array<string> = []
    let cursor: number | null = null
    do {
      const page = Reads.list(state, { ...all, ...filter, cursor })
      ids.push(...page.workflows.map(({ id }) => id))
      cursor = page.next
    } while (cursor !== null)
    const numbers = Array.from({ length: 1200 }, (_, i) => 1200 - i)
    assert.deepStrictEqual(
      ids,
      numbers.filter(matches).map((i) => `w${i}`)
    )
  })

  it("is the same after a snapshot", () => {
    const state = filled()
    state.messages.reset("6", null, metaAt(2e5, 2e5))
    const restoring = structure.restore({ index: 0, version: 0 })
    for (const piece of structure.snapshot(state)) restoring.add(piece)
    const [before, after] = [state, restoring.finish(new ClusterState())].map((one) => ({
      page: Reads.list(one, { ...all, limit: 1e9 }),
      counts: one.messages.workflows.counts(),
      usage: Reads.usage(one, 3e5),
      details: Reads.show(one, runWithId(one.messages, "w3")!)
    }))
    assert.deepStrictEqual(after, before)
    assert.lengthOf(after!.page.workflows, 500)
    assert.strictEqual(after!.page.workflows[0]!.error, "error 1200")
    assert.include(after!.usage, { failed: 399, maxBytes: 1e6, oldestUnprocessedMillis: 3e5 - 10 })
    assert.strictEqual(after!.details.steps[0]!.childId, "w4")
  })
})

describe("the oldest unprocessed message", () => {
  it("counts from its due time, and from a reset", () => {
    const state = new ClusterState()
    const ageAt = (nowMillis: number) => Reads.usage(state, nowMillis).oldestUnprocessedMillis
    open(state, 1, { deliverAtMillis: 1000 })
    assert.deepStrictEqual([ageAt(500), ageAt(1500)], [0, 500])
    // The engine sends the wake-up of a parent with the time 0.
    open(state, 2, { deliverAtMillis: 0 })
    assert.strictEqual(ageAt(1500), 1480)
    for (const i of [1, 2]) end(state, i, failure("no"))
    assert.strictEqual(ageAt(2e5), 0)
    state.messages.reset("1", null, metaAt(2e5, 2e5))
    assert.strictEqual(ageAt(2e5 + 5), 5)
  })
})

describe("a workflow", () => {
  it("is shown with its last steps, and long texts are cut", () => {
    const state = new ClusterState()
    open(state, 1, { body: JSON.stringify({ payload: { text: "x".repeat(1e5) } }) })
    const large = failure("x".repeat(1e5))
    for (let i = 2; i <= 601; i++) {
      const primaryKey = `Workflow/Odd/w1/activity/a/b/${i}`
      open(state, i, { entityType: "Workflow/Odd", entityId: "w1", tag: "activity", primaryKey })
      end(state, i, large)
    }
    const { omittedSteps, payload, steps } = Reads.show(state, runWithId(state.messages, "w1")!)
    assert.deepStrictEqual([omittedSteps, payload.length, steps[0]!.error!.length], [100, 64_000, 2_000])
    assert.include(steps.at(-1), { name: "a/b", attempt: 601, state: "failed" })
  })
})
