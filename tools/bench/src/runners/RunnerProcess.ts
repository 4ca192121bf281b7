/** A runner as a process: `node RunnerProcess.ts SPEC`. It ends with its standard input. */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as RunnerSpec from "./RunnerSpec.ts"
import * as Work from "./Work.ts"

const untilInputEnds = Effect.callback<void>((resume) => {
  process.stdin.once("end", () => resume(Effect.void)).resume()
})

const spec = Schema.decodeSync(RunnerSpec.SpecLine)(process.argv[2] ?? "")
const app = Layer.launch(Layer.provide(Work.layer, RunnerSpec.runner(spec)))
NodeRuntime.runMain(Effect.raceFirst(app, untilInputEnds))
