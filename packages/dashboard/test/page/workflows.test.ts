/** What the pages of workflows compute: their URLs, their timeline and their texts. */
import type { Step } from "@effect-raft/workflows/RaftWorkflows"
import { assert, it } from "vitest"
import { barsOf } from "../../page/workflows/bars.ts"
import * as Route from "../../page/workflows/route.ts"
import { inBytes, indented, inRanges } from "../../page/workflows/texts.ts"

it("a URL leads back to its view, whatever the name or the id contains", () => {
  const filter = { name: "a&b=#c?", state: "failed", age: "over-1h", cursor: "7" }
  assert.deepStrictEqual(Route.parse(Route.hrefOfList(filter)), { view: "list", filter })
  assert.deepStrictEqual(Route.parse(Route.hrefOfOne("%/?")), { view: "one", id: "%/?" })
  assert.strictEqual(Route.hrefOfList(Route.noFilter), "#workflows")
  for (const hash of ["", "#cluster", "#workflowsx"]) assert.strictEqual(Route.parse(hash).view, "cluster")
  assert.deepStrictEqual(Route.queryOf({ ...filter, name: "" }), {
    state: "failed",
    cursor: "7",
    olderThanMillis: "3600000"
  })
})

const step = (kind: Step["kind"], startedMillis: number, endedMillis: number | null): Step => ({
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

const spansOf = (...steps: ReadonlyArray<Step>) =>
  barsOf({ state: "suspended", startedMillis: 0, endedMillis: null, steps }, 100).map(
    ({ fromMillis, step, toMillis }) => `${step?.kind ?? "wait"} ${fromMillis}-${toMillis}`
  )

it("a wait begins at the end of the previous step, and what has not ended reaches the current time", () => {
  assert.deepStrictEqual(spansOf(step("activity", 1, 5), step("job", 40, 41), step("timer", 42, null)), [
    "activity 1-5",
    "job 5-41",
    "timer 42-100"
  ])
  assert.deepStrictEqual(spansOf(step("activity", 1, 5)), ["activity 1-5", "wait 5-100"])
})

it("shards are shown as ranges, sizes with a unit, and JSON that is cut or very deep as it is", () => {
  const shards = ["default:10", "default:9", "default:1", "a:b:2", "default:8"]
  assert.deepStrictEqual(inRanges(shards), ["default: 1, 8–10", "a:b: 2"])
  assert.deepStrictEqual([0, 1536, 2 ** 28].map(inBytes), ["0 B", "1.5 KiB", "256 MiB"])
  assert.strictEqual(indented('["[["]'), '[\n  "[["\n]')
  for (const json of ['{"a":"b…', `${'["]",'.repeat(17)}1${"]".repeat(17)}`])
    assert.strictEqual(indented(json), json)
})
