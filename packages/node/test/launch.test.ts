/** `NodeRaft.launch` ends the program when its node has failed, so that the process can be started again. */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { rmSync } from "node:fs"
import { join } from "node:path"
import { addresses, temporaryDirectory } from "./support/Places.ts"
import { Total } from "./support/Total.ts"

it.live("a program ends with the reason when its node can no longer write", () =>
  Effect.gen(function* () {
    const directory = join(yield* temporaryDirectory, "n1")
    const { n1 } = yield* addresses
    const app = Layer.effectDiscard(
      Effect.gen(function* () {
        const total = yield* Total
        yield* total.Add({ by: 1 })
        // The store refuses all further writes.
        rmSync(join(directory, "store.lock"))
        yield* Effect.ignore(total.Add({ by: 1 }))
      })
    ).pipe(Layer.provideMerge(NodeRaft.layer(Total, { nodeId: "n1", members: { n1 }, directory })))
    const { message } = yield* Effect.flip(NodeRaft.launch(Total, app))
    assert.match(message, /its storage failed: .*store\.lock was removed while the node ran/)
  })
)
