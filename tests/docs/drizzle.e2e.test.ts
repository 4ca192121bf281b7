/**
 * Tests the blog in examples/drizzle, a SQL machine that uses the Drizzle ORM. drizzle-kit has generated its
 * two migrations. The first creates the tables `users` and `posts`, and the second rebuilds `users` and makes
 * the names unique. The node and the CLI run in this process, with real files.
 */
import { spawnSync } from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect } from "@effect/vitest"
import { drizzle } from "drizzle-orm/durable-sqlite"
import * as Effect from "effect/Effect"
import { build } from "rolldown"
import { Blog } from "../../examples/drizzle/Blog.ts"
import { scenario, temporaryDirectory, until } from "../support/Command.ts"
import { run } from "../support/InProcess.ts"
import * as Serving from "../support/Serving.ts"

scenario("an imported database is migrated, and Drizzle's joins and relational queries read it", () =>
  Effect.gen(function* () {
    const { directory, peerPort } = (yield* Serving.nodeSpecs(1))[0]!

    // Create the database of an existing application, which has had only the first migration.
    const file = NodePath.join(yield* temporaryDirectory, "blog.db")
    const db = new DatabaseSync(file)
    db.exec(
      NodeFs.readFileSync(
        new URL("../../examples/drizzle/migrations/0000_first.sql", import.meta.url),
        "utf8"
      )
    )
    db.exec("INSERT INTO users VALUES (1, 'ann'); INSERT INTO posts VALUES (77, 1, 'hello')")
    db.close()

    // Convert it to a backup, and restore that into the node's directory.
    const n1 = `127.0.0.1:${peerPort}`
    yield* run(["import", "--sqlite", file, "--machine", Blog.key, "--migrations", "1", `${file}.backup`])
    yield* run([
      "restore",
      `${file}.backup`,
      "--directory",
      directory,
      "--node-id",
      "n1",
      "--member",
      `n1=${n1}`
    ])

    // Start the node, and wait until it has applied the second migration.
    yield* Effect.gen(function* () {
      yield* until(
        Effect.map((yield* RaftNode).status, ({ machines }) => machines[0]!.migrations!.applied === 2)
      )

      // Drizzle can insert rows, and the new unique index refuses a second "ann".
      const blog = yield* Blog
      yield* blog.Register({ name: "bob", greeting: "hi" })
      expect(yield* Effect.flip(blog.Register({ name: "ann", greeting: "again" }))).toMatchObject({
        constraint: "users.name"
      })

      // `Latest` is a join, and `TitlesOf` a relational query. The rebuild of `users` has not deleted the
      // imported post, and bob's greeting has the next id.
      expect(yield* blog.Latest()).toEqual([
        { post: 78, author: 2 },
        { post: 77, author: 1 }
      ])
      expect(yield* blog.TitlesOf({ name: "ann" })).toEqual(["hello"])

      // Raw SQL works through Drizzle too. Two columns of the same name are refused, and so is a nested
      // transaction.
      const blogNode = yield* Blog.Node
      yield* blogNode.read((sql) => {
        const orm = drizzle(SqlMachine.toDrizzleClient(sql))
        expect([orm.get("SELECT 1 AS a"), orm.all("SELECT 2 AS a")]).toEqual([{ a: 1 }, [{ a: 2 }]])
        expect(() => orm.all("SELECT 1 AS a, 2 AS a")).toThrow("named a")
        expect(() => orm.transaction(() => 1)).toThrow("already a transaction")
      })
    }).pipe(Effect.provide(NodeRaft.layer(Blog, { nodeId: "n1", members: { n1 }, directory })))
  })
)

scenario(
  "a bundle without its migrations names the missing folder, and loads once they are copied there",
  () =>
    Effect.gen(function* () {
      const example = NodePath.join(import.meta.dirname, "../../examples/drizzle")
      const dir = yield* temporaryDirectory
      const output = { dir, entryFileNames: "main.mjs", chunkFileNames: "[name].mjs" }
      yield* Effect.promise(() => build({ input: `${example}/Blog.ts`, platform: "node", output }))
      const load = () => spawnSync(process.execPath, [`${dir}/main.mjs`], { encoding: "utf8" })

      expect(load().stderr).toContain(`${dir}/migrations: there is no such folder`)

      NodeFs.cpSync(`${example}/migrations`, `${dir}/migrations`, { recursive: true })
      expect(load()).toMatchObject({ status: 0, stderr: "" })
    })
)
