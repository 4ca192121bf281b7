import * as Archive from "@effect-raft/archive/Archive"
import * as ObjectStore from "@effect-raft/archive/ObjectStore"
import { FileAdmin } from "@effect-raft/storage-file"
import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import { expect, it } from "@effect/vitest"
import { Effect, FileSystem } from "effect"
import * as App from "../support/fixtures/ArchivedApp.ts"
import * as InProcess from "../support/InProcess.ts"

const run = (...args: ReadonlyArray<string>) =>
  Effect.map(InProcess.run(args), ({ code, errorLines }) => expect(code, errorLines.join("\n")).toBe(0))

const visit = App.Visits.use((visits) => visits.Visit({ throws: false }))

it.live("a recovered and a restored cluster each begin a history, and leave the others as they are", () =>
  Effect.gen(function* () {
    const root = yield* FileSystem.FileSystem.use((fs) => fs.makeTempDirectoryScoped())
    const url = yield* App.fill(root)
    const list = Archive.list(yield* ObjectStore.open(url))

    /** Visits twice, before and after the first backup. Returns the name of the new history. */
    const archive = Effect.fnUntraced(function* (directory: string) {
      const before = yield* list
      const node = Archive.make({ url }).layer(App.layer(directory))
      for (let life = 0; life < 2; life++) yield* Effect.provide(visit, node)
      const after = yield* list
      expect(after.slice(0, -1)).toEqual(before)
      return after.at(-1)!.name
    })
    const restore = Effect.fnUntraced(function* (history: string) {
      const [file, directory] = [`${root}/${history}.backup`, `${root}/${history}`]
      yield* run(
        "archive",
        "export",
        url,
        file,
        "--at",
        "latest",
        "--history",
        history,
        "--module",
        App.modulePath
      )
      yield* run("restore", file, "--directory", directory, "--node-id", "n1", "--member", "n1=127.0.0.1:1")
      return directory
    })

    yield* FileAdmin.recover({ directory: `${root}/archived` })
    const recovered = yield* archive(`${root}/archived`)
    const restored = yield* archive(yield* restore(recovered))
    expect(yield* Effect.provide(visit, App.layer(yield* restore(restored)))).toMatchObject({ total: 7 })
  }).pipe(Effect.provide(NodeFileSystem.layer))
)
