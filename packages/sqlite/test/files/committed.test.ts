/** Tests the stream `committed` of a node whose database is in files, and so is not rebuilt from the log. */
import { expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as SqlMachine from "../../src/SqlMachine.ts"
import * as FileCluster from "../support/FileCluster.ts"

class Visits extends SqlMachine.Service<Visits>()("test/Visits", {
  migrations: ["CREATE TABLE visits (id INTEGER PRIMARY KEY) STRICT"],
  commands: {
    Visit: {
      apply: (sql) => {
        sql.run`INSERT INTO visits DEFAULT VALUES`
      }
    }
  }
}) {}

it.live("after a restart, `committed` fails with Compacted at a command that the files include", () =>
  Effect.gen(function* () {
    const cluster = yield* FileCluster.make(["n1"])
    yield* Context.get(yield* cluster.start("n1", Visits), Visits).Visit()

    const restarted = yield* cluster.start("n1", Visits)
    // A feed that skipped the first command would begin with this one.
    yield* Context.get(restarted, Visits).Visit()
    const feed = Context.get(restarted, Visits.Node).committed({ from: 1 })
    expect(yield* Effect.flip(Stream.runHead(feed))).toMatchObject({ reason: { _tag: "Compacted" } })
  })
)
