/**
 * Lets a running step notice that someone has interrupted its workflow. The interrupt is a request to the
 * workflow's entity. `RunRouter.ts` sees each such request, and opens the latch for which this file waits.
 */
import * as Effect from "effect/Effect"
import { CurrentGeneration } from "./Generation.ts"

/**
 * Waits until an interrupt arrives for the current workflow. It misses one that was answered before the
 * entity was last loaded into memory, but the engine then starts no step.
 */
export const awaitWorkflowInterrupt: Effect.Effect<void> = CurrentGeneration.use(
  (generation) => generation?.interruptArrived.await ?? Effect.never
)
