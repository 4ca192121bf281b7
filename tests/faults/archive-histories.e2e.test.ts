/**
 * Tests that a recovered or restored cluster does not write into what an earlier cluster has archived.
 *
 * An _archive history_ is everything that one cluster has stored in an archive. A forced recovery and a
 * restore each create a new cluster, which must begin a new history. The cluster here has one node, which
 * runs in the test's process. Its files and its archive are real, in a temporary directory.
 */
import * as Archive from "@effect-raft/archive/Archive"
import * as ObjectStore from "@effect-raft/archive/ObjectStore"
import { FileAdmin } from "@effect-raft/storage-file"
import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import { expect, it } from "@effect/vitest"
import { Effect, FileSystem } from "effect"
import * as App from "../support/fixtures/ArchivedApp.ts"
import * as InProcess from "../support/InProcess.ts"

/** Runs the CLI, and asserts that it succeeds. */
const run = (...args: ReadonlyArray<string>) =>
  Effect.map(InProcess.run(args), ({ code, errorLines }) => expect(code, errorLines.join("\n")).toBe(0))

/** Adds one to the replicated count of visits, and returns the new `total`. */
const visit = App.Visits.use((visits) => visits.Visit({ throws: false }))

it.live(
  "a recovered and a restored cluster each begin a new archive history, and leave the earlier ones unchanged",
  () =>
    Effect.gen(function* () {
      const root = yield* FileSystem.FileSystem.use((fs) => fs.makeTempDirectoryScoped())
      // Run the original cluster in `root/archived`. It counts two visits, and archives them.
      const url = yield* App.createArchive(root)
      const listHistories = Archive.list(yield* ObjectStore.open(url))

      /**
       * Runs the node in `directory` twice, with the archive. It counts one visit before its first backup,
       * and one after it. Asserts that this only adds one history to the archive, and returns that history's
       * name.
       */
      const archiveTwoVisits = Effect.fnUntraced(function* (directory: string) {
        const before = yield* listHistories
        const node = Archive.make({ url }).layer(App.layer(directory))
        for (let starts = 0; starts < 2; starts++) yield* Effect.provide(visit, node)
        const after = yield* listHistories
        expect(after.slice(0, -1)).toEqual(before)
        return after.at(-1)!.name
      })
      /** Restores the latest state of a history into a new directory, which it returns. */
      const restore = Effect.fnUntraced(function* (history: string) {
        const file = `${root}/${history}.backup`
        const directory = `${root}/${history}`
        const exportFlags = ["--at", "latest", "--history", history, "--module", App.modulePath]
        yield* run("archive", "export", url, file, ...exportFlags)
        yield* run(
          "restore",
          file,
          "--run-jobs",
          "--directory",
          directory,
          "--node-id",
          "n1",
          "--member",
          "n1=127.0.0.1:1"
        )
        return directory
      })

      // The second cluster comes from a forced recovery of the original directory.
      yield* FileAdmin.recover({ directory: `${root}/archived` })
      const recoveredHistory = yield* archiveTwoVisits(`${root}/archived`)

      // The third cluster is restored from the history of the second.
      const restoredHistory = yield* archiveTwoVisits(yield* restore(recoveredHistory))

      // The third history has the two visits of each of the three clusters, so the next visit is the seventh.
      const lastDirectory = yield* restore(restoredHistory)
      expect(yield* Effect.provide(visit, App.layer(lastDirectory))).toMatchObject({ total: 7 })
    }).pipe(Effect.provide(NodeFileSystem.layer))
)
