/** `kill -9` of a node or of its child, at random moments of a migration. */
import { expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { fileURLToPath } from "node:url"
import { start, temporaryDirectory } from "../support/Command.ts"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as FileCluster from "../../packages/sqlite/test/support/FileCluster.ts"
import * as Children from "../support/fixtures/SqlChildren.ts"
import { books, makeClub } from "../../packages/sqlite/test/support/Club.ts"

const rounds = scaled(6)
const until = (isDone: () => boolean) => FileCluster.waitUntil(Effect.sync(isDone), Boolean)

/** It writes more than SQLite's cache holds, so that uncommitted pages are in the WAL. */
const makeScript = (
  number: number
) => `UPDATE books SET price = price + 1; DROP TABLE IF EXISTS covers${number - 1};
  CREATE TABLE covers${number} AS SELECT id, zeroblob(1000) FROM books; CREATE INDEX by_id ON covers${number} (id)`

const describeAfter = (migrations: number) => ({
  tables: `covers${migrations},covers${migrations}`,
  prices: books * (7 + migrations),
  integrity: "ok"
})

/** Reads a copy, so that the next start has to recover the WAL itself. */
const describeFiles = Effect.fnUntraced(function* (directory: string) {
  const copy = yield* temporaryDirectory
  for (const name of fs.readdirSync(directory).filter((each) => /\.db(-wal)?$/.test(each)))
    fs.copyFileSync(NodePath.join(directory, name), NodePath.join(copy, name))
  const db = new DatabaseSync(NodePath.join(copy, "state.0.db"))
  const found = db
    .prepare(`SELECT group_concat(tbl_name) AS tables, (SELECT sum(price) FROM books) AS prices,
    (SELECT * FROM pragma_integrity_check) AS integrity FROM sqlite_schema WHERE tbl_name GLOB 'covers*'`)
    .get()
  db.close()
  return { ...found }
}, Effect.scoped)

/**
 * Starts a node's process, and waits until its child writes to the WAL. An earlier kill would change no file.
 */
const startMigration = Effect.fnUntraced(function* (directory: string, scripts: ReadonlyArray<string>) {
  const program = fileURLToPath(new URL("./club-node.ts", import.meta.url))
  const node = yield* start([directory, ...scripts], "", { program })
  let hasEnded = false
  yield* Effect.forkScoped(Effect.map(node.ended, () => (hasEnded = true)))
  const [child] = yield* FileCluster.waitUntil(
    Effect.sync(() => Children.of(node.pid)),
    ({ length }) => length > 0 || hasEnded
  )
  expect(child, node.stderr()).toBeDefined()
  const wal = NodePath.join(directory, "state.0.db-wal")
  yield* until(() => hasEnded || (fs.statSync(wal, { throwIfNoEntry: false })?.size ?? 0) > 1e6)
  return {
    node,
    child: child!,
    ended: Effect.map(
      until(() => hasEnded && !Children.isRunning(child!)),
      () => node.stdout() + node.stderr()
    )
  }
})

it.live(
  "a kill leaves the old schema or the new one and no process, and the next start completes the migration",
  () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(["n1"])
      const directory = cluster.directoryOf("n1")
      const scripts: Array<string> = []
      const open = Effect.suspend(() => {
        const Club = makeClub(...scripts)
        return Effect.map(cluster.start("n1", Club), Context.get(Club))
      })
      yield* (yield* open).Buy({ count: books - 1 })
      yield* cluster.stop("n1")

      scripts.push(makeScript(1))
      yield* (yield* open).Look()
      yield* cluster.stop("n1")
      scripts.push(makeScript(2))
      const undisturbed = yield* startMigration(directory, scripts)
      const beganMillis = performance.now()
      yield* until(() => !Children.isRunning(undisturbed.child))
      const tookMillis = performance.now() - beganMillis
      yield* undisturbed.ended

      for (let round = 0; round < rounds; round++) {
        const number = scripts.push(makeScript(scripts.length + 1))
        const { child, ended, node } = yield* startMigration(directory, scripts)
        yield* Effect.sleep((1.5 * tookMillis * (round + (yield* Random.next))) / rounds)
        const isNodeKilled = round % 2 === 0
        if (isNodeKilled) node.kill("SIGKILL")
        // Unlike `process.kill`, this does not throw if the child has just ended.
        else if (Children.isRunning(child)) spawnSync("/bin/sh", ["-c", `kill -9 ${child}`])
        const output = yield* ended
        const code = yield* node.ended
        if (!isNodeKilled && code !== 0) expect(output).toContain("the child process was lost")
        const found = yield* describeFiles(directory)
        yield* Effect.log(`Migration ${number}: the node has ended with ${code}`, found["tables"])
        expect([describeAfter(number - 1), describeAfter(number)]).toContainEqual(found)

        yield* (yield* open).Look()
        yield* cluster.stop("n1")
        expect(yield* describeFiles(directory)).toEqual(describeAfter(number))
      }
    }),
  60_000 + rounds * 30_000
)
