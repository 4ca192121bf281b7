import { Console, Effect, Option } from "effect"
import { Kv, getText, putText } from "@effect-raft/kv/Kv"

const program = Effect.gen(function* () {
  yield* putText("greeting", "hello")
  yield* Console.log(Option.getOrNull(yield* getText("greeting")))
})
await program.pipe(Effect.provide(Kv.layerMemory), Effect.runPromise)
