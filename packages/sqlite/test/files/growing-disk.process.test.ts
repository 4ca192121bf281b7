/**
 * The default quota of a database is a quarter of its disk. A node measures the disk every few seconds, so an
 * operator can enlarge the volume without a restart. The test runs a real node on the real clock, and fakes
 * only the size of its disk.
 */
import * as NodeFs from "node:fs"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import { FileSystem } from "effect/FileSystem"
import * as SqlMachine from "../../src/SqlMachine.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"

/** Each `Add` makes the database grow by 100 kB. */
class Files extends SqlMachine.Service<Files>()("test/Files", {
  migrations: ["CREATE TABLE files (bytes BLOB)"],
  commands: {
    Add: {
      apply: (sql) => {
        sql.run`INSERT INTO files VALUES (zeroblob(100000))`
      }
    }
  }
}) {}

const polling = Schedule.spaced("100 millis").pipe(Schedule.upTo({ duration: "1 minute" }))

it.live("a database at its default quota takes writes again when its disk has grown", () =>
  Effect.gen(function* () {
    const directory = yield* FileSystem.use((fs) => fs.makeTempDirectoryScoped())
    // The disk has about 1 MB, so a few commands exceed the quota. Its sizes are those of virtiofs.
    const stats = Object.assign(NodeFs.statfsSync(directory), { frsize: 4096, bsize: 2 ** 20, blocks: 250 })
    const statfs = vi.spyOn(NodeFs.promises, "statfs").mockResolvedValue(stats)
    yield* Effect.addFinalizer(() => Effect.sync(() => statfs.mockRestore()))
    const options = {
      nodeId: "n1",
      members: { n1: "127.0.0.1:0" },
      directory,
      config: LongTimeouts.soleConfig
    }
    yield* Effect.gen(function* () {
      const files = yield* Files
      // Add rows until a command is refused.
      const error = yield* Effect.flip(Effect.repeat(files.Add(), polling))
      expect(error.message).toContain("over its quota")

      // Enlarge the disk, and retry until the node has noticed.
      stats.blocks *= 100
      expect(yield* Effect.isSuccess(Effect.retry(files.Add(), polling))).toBe(true)
    }).pipe(Effect.provide(NodeRaft.layer(Files, options)))
  }).pipe(Effect.provide(NodeFileSystem.layer))
)
