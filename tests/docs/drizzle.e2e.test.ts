/** The example with Drizzle, from an existing database through a migration that drizzle-kit has generated. */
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

    yield* Effect.gen(function* () {
      yield* until(
        Effect.map((yield* RaftNode).status, ({ machines }) => machines[0]!.migrations!.applied === 2)
      )
      const blog = yield* Blog
      yield* blog.Register({ name: "bob", greeting: "hi" })
      expect(yield* Effect.flip(blog.Register({ name: "ann", greeting: "again" }))).toMatchObject({
        constraint: "users.name"
      })
      // The rebuild of `users` has not deleted their posts.
      expect(yield* blog.Latest()).toEqual([
        { post: 78, author: 2 },
        { post: 77, author: 1 }
      ])
      expect(yield* blog.TitlesOf({ name: "ann" })).toEqual(["hello"])

      yield* (yield* Blog.Node).read((sql) => {
        const orm = drizzle(SqlMachine.toDrizzleClient(sql))
        expect([orm.get("SELECT 1 AS a"), orm.all("SELECT 2 AS a")]).toEqual([{ a: 1 }, [{ a: 2 }]])
        expect(() => orm.all("SELECT 1 AS a, 2 AS a")).toThrow("named a")
        expect(() => orm.transaction(() => 1)).toThrow("already a transaction")
      })
    }).pipe(Effect.provide(NodeRaft.layer(Blog, { nodeId: "n1", members: { n1 }, directory })))
  })
)

scenario("a bundle says where it expects its migrations, and finds them there", () =>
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
