import { it } from "@effect/vitest"
import { simulate } from "./Simulation.ts"

it.effect("the service is linearizable under random faults", () => simulate({ runs: 10 }), 60_000)
