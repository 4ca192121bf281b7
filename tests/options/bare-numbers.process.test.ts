/**
 * Tests that each option whose expiry deletes or abandons something refuses the bare number 30. It would mean
 * milliseconds, where the user has thought of days or seconds (see `OptionSchema.expiry`). A job's `timeout`
 * is part of a state machine's definition, and is tested with that.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { findRefusal } from "./OptionCalls.ts"

const shardingExpiries = [
  "shardLockExpiration",
  "entityMaxIdleTime",
  "entityRegistrationTimeout",
  "entityTerminationTimeout"
]

it.effect.each([
  { name: "archive/Archive.make", path: "retention", unit: "days" },
  { name: "workflows/RaftRunner.layer", path: "keepFinished", unit: "days" },
  { name: "workflows/RaftClusterStorage.layer", path: "keepFinished", unit: "days" },
  { name: "workflows/Step.make", path: "timeout", unit: "seconds" },
  { name: "workflows/Step.wait", path: "timeout", unit: "seconds" },
  { name: "core/StateMachine.Class.layerJobs", path: "gracePeriod", unit: "seconds" },
  { name: "node/NodeRaft.layer", path: "config.sessionTimeout", unit: "seconds" },
  { name: "node/NodeRaft.layer", path: "autopilot.maxStopDelay", unit: "seconds" },
  { name: "node/Autopilot.layer", path: "maxStopDelay", unit: "seconds" },
  { name: "web/WebServer.layer", path: "drainTimeout", unit: "seconds" },
  ...shardingExpiries.map((key) => ({
    name: "workflows/RaftRunner.layer",
    path: `sharding.${key}`,
    unit: "seconds"
  }))
])("$name refuses a bare 30 for $path, and suggests $unit", ({ name, path, unit }) =>
  Effect.map(findRefusal(name, path, 30), (message) =>
    assert.include(
      message,
      `${path}: invalid value 30: expected a duration with a unit, such as "30 ${unit}"`
    )
  )
)
