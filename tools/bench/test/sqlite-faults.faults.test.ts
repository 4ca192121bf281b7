import * as NodeServices from "@effect/platform-node/NodeServices"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as SqliteFaults from "../src/scenarios/SqliteFaults.ts"

it.live(
  "a state in SQLite has each acknowledged command once after kill -9, a lost WAL and a snapshot install",
  () =>
    Effect.gen(function* () {
      const directory = yield* (yield* FileSystem.FileSystem).makeTempDirectoryScoped()
      const { installs, kills } = yield* SqliteFaults.run({ directory, rounds: 3, hasWriteError: false })
      assert.isAtLeast(kills, 4)
      assert.isAtLeast(installs, 1)
    }).pipe(Effect.provide(NodeServices.layer))
)
