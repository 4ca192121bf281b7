/**
 * Runs three rounds of the scenario `sqlite-faults`, with real processes and files. The scenario itself fails
 * if an acknowledged command is lost or applied twice, or if the nodes end with different rows. The
 * assertions here only make sure that the kills and a snapshot install have really happened.
 *
 * The scenario also cuts off the part of each killed node's WAL that was not fsynced. But usually there is no
 * such part, so three rounds may pass without a cut, and this test cannot require one.
 */
import * as NodeServices from "@effect/platform-node/NodeServices"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as SqliteFaults from "../src/scenarios/SqliteFaults.ts"

it.live(
  "a SQL state machine applies each acknowledged command once, despite kill -9 and a snapshot install",
  () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const directory = yield* fs.makeTempDirectoryScoped()

      const { installs, kills } = yield* SqliteFaults.run({ directory, rounds: 3, hasWriteError: false })

      // The rounds kill the leader, a random node, and all three. The first kills none if no node leads just
      // then.
      assert.isAtLeast(kills, 4)
      assert.isAtLeast(installs, 1)
    }).pipe(Effect.provide(NodeServices.layer))
)
