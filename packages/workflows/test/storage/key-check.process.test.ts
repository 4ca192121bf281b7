/**
 * No runner starts on a version of Effect that has changed a key of workflows. Each test imitates such a
 * version in a process of its own, by editing one of Effect's modules while it is loaded.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import * as Command from "../../../../tests/support/Command.ts"

const program = join(import.meta.dirname, "../support/PatchedRunners.ts")

/**
 * Returns what has become of a runner on TCP, a client, a runner in memory, and one with its own `Sharding`.
 */
const startRunners = Effect.fnUntraced(function* (file: string, text: string, replacement: string) {
  const [address] = Object.values(yield* Command.addresses)
  const port = address!.split(":")[1]!
  const { stdout } = yield* Command.run([file, text, replacement, port], "", { program })
  const lines = stdout.trim().split("\n")
  assert.lengthOf(lines, 4)
  return lines
})

const engine = "cluster/ClusterWorkflowEngine.js"

it.live.each([
  ["workflows", "workflow/Workflow.js", "${self._tag.length}:", ""],
  ["child workflows", engine, "${parent.workflowName.length}:", ""],
  ["activities", engine, "`${activity}/${attempt}`", "`${attempt}/${activity}`"],
  ["the delays between retries", "workflow/Activity.js", "`Activity.retry/", "`retry/"],
  ["Activity.idempotencyKey", "workflow/Activity.js", "`-${name}`", "`/${name}`"],
  ["races", "workflow/DurableDeferred.js", "`raceAll/", "`race/"],
  ["short sleeps", "workflow/DurableClock.js", "name: `DurableClock/", "name: `Sleep/"],
  ["deferreds", "workflow/DurableDeferred.js", "`${name}/${attempt}`", "`${name}-${attempt}`"],
  ["interrupts", engine, "Workflow/InterruptSignal", "Interrupt"],
  ["the items of queues", "workflow/DurableQueue.js", "`${queueName}/", "`${queueName}:"]
] as const)("no runner starts if Effect has changed the keys of %s", ([subject, file, text, replacement]) =>
  Effect.gen(function* () {
    for (const line of yield* startRunners(file, text, replacement))
      assert.include(line, `this version of Effect has changed the keys of ${subject}.`)
  })
)

it.live("all runners start if Effect has changed only a key that is never stored", () =>
  Effect.gen(function* () {
    const lines = yield* startRunners(
      engine,
      "`${executionId}/${activityPrimaryKey",
      "`${executionId}:${activityPrimaryKey"
    )
    assert.deepEqual(lines, ["started", "started", "started", "started"])
  })
)
