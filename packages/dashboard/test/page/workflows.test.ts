/**
 * The pure functions behind the dashboard's views of workflows: their URLs, their timeline and their texts.
 */
import type { Step } from "@effect-raft/workflows/RaftWorkflows"
import { assert, describe, it } from "vitest"
import { barsOf } from "../../page/workflows/bars.ts"
import * as Route from "../../page/workflows/route.ts"
import { inBytes, indented, inRanges } from "../../page/workflows/texts.ts"

describe("the URLs", () => {
  /** A filter for the list of workflows. Its name has characters that are special in a URL. */
  const filter = { name: "a&b=#c?", state: "failed", age: "over-1h", cursor: "7" }

  it("the URL of a view is parsed as that view, even if a name or an id has special characters", () => {
    assert.deepStrictEqual(Route.parse(Route.hrefOfList(filter)), { view: "list", filter })
    assert.deepStrictEqual(Route.parse(Route.hrefOfOne("%/?")), { view: "one", id: "%/?" })
  })

  it("the URL of the unfiltered list has no parameters", () => {
    assert.strictEqual(Route.hrefOfList(Route.noFilter), "#workflows")
  })

  it("a fragment other than #workflows shows the cluster", () => {
    for (const hash of ["", "#cluster", "#workflowsx"]) assert.strictEqual(Route.parse(hash).view, "cluster")
  })

  it("the query for the server omits the empty fields of a filter, and has its age in milliseconds", () => {
    assert.deepStrictEqual(Route.queryOf({ ...filter, name: "" }), {
      state: "failed",
      cursor: "7",
      olderThanMillis: "3600000"
    })
  })
})

describe("the timeline", () => {
  const nowMillis = 100

  /** A step of a workflow. `endedMillis` is `null` if it has not ended. */
  const makeStep = (kind: Step["kind"], startedMillis: number, endedMillis: number | null): Step => ({
    kind,
    startedMillis,
    endedMillis,
    name: kind,
    attempt: 1,
    state: endedMillis === null ? "suspended" : "completed",
    error: null,
    result: null,
    dueMillis: null,
    childId: null
  })

  /**
   * The bars that are drawn for a suspended workflow with these steps, each as "kind from-to". A bar without
   * a step has the kind "wait".
   */
  const describeBars = (...steps: ReadonlyArray<Step>) =>
    barsOf({ state: "suspended", startedMillis: 0, endedMillis: null, steps }, nowMillis).map(
      ({ fromMillis, step, toMillis }) => `${step?.kind ?? "wait"} ${fromMillis}-${toMillis}`
    )

  it("a job's bar begins at the end of the previous step, and that of an unfinished step ends now", () => {
    // A job is stored only with its result, so its `startedMillis` is not when the workflow began to wait.
    const bars = describeBars(
      makeStep("activity", 1, 5),
      makeStep("job", 40, 41),
      makeStep("timer", 42, null)
    )
    assert.deepStrictEqual(bars, ["activity 1-5", "job 5-41", "timer 42-100"])
  })

  it("a suspended workflow whose steps have all ended gets an extra bar for its current wait", () => {
    assert.deepStrictEqual(describeBars(makeStep("activity", 1, 5)), ["activity 1-5", "wait 5-100"])
  })
})

describe("the texts", () => {
  it("shards are listed by group, with consecutive numbers as a range", () => {
    // A shard's id is `group:number`. The name of the group "a:b" has a colon itself.
    const shards = ["default:10", "default:9", "default:1", "a:b:2", "default:8"]
    assert.deepStrictEqual(inRanges(shards), ["default: 1, 8–10", "a:b: 2"])
  })

  it("a size is shown in the largest unit that fits", () => {
    assert.deepStrictEqual([0, 1536, 2 ** 28].map(inBytes), ["0 B", "1.5 KiB", "256 MiB"])
  })

  it("JSON is indented, unless it is truncated or nested very deeply", () => {
    assert.strictEqual(indented('["[["]'), '[\n  "[["\n]')

    const truncated = '{"a":"b…'
    assert.strictEqual(indented(truncated), truncated)

    // The limit is a depth of 16. Each array begins with the string "]", which must not count as its end.
    const depth = 17
    const tooDeep = `${'["]",'.repeat(depth)}1${"]".repeat(depth)}`
    assert.strictEqual(indented(tooDeep), tooDeep)
  })
})
