import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect, it } from "@effect/vitest"
import { desc, eq, inArray } from "drizzle-orm"
import { drizzle } from "drizzle-orm/durable-sqlite"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as schema from "../../examples/drizzle/tables.ts"

const { posts, users } = schema
const orm = (sql: SqlMachine.ReadSql) => drizzle(SqlMachine.toDrizzleClient(sql), { schema })
const query = (read: (db: ReturnType<typeof orm>) => unknown) => ({
  success: Schema.String,
  read: (sql: SqlMachine.ReadSql) => JSON.stringify([read(orm(sql))])
})
const byName = query((db) =>
  db.query.users.findFirst({ where: eq(users.name, "ann"), with: { posts: true } }).sync()
)

const queries = {
  Page: query((db) =>
    db.select().from(posts).where(eq(posts.userId, 1)).orderBy(desc(posts.title)).limit(9).offset(9).all()
  ),
  Some: query((db) =>
    db
      .select()
      .from(posts)
      .where(inArray(posts.userId, [1, 2, 3]))
      .all()
  ),
  Joined: query((db) =>
    db.select().from(posts).innerJoin(users, eq(users.id, posts.userId)).where(eq(users.id, 1)).all()
  ),
  ById: query((db) =>
    db.query.users
      .findFirst({ where: eq(users.id, 1), with: { posts: { limit: 5, orderBy: desc(posts.id) } } })
      .sync()
  ),
  ByName: byName,
  SameStatement: byName
}

class Blog extends SqlMachine.Service<Blog>()("Blog", {
  migrations: [
    `CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT UNIQUE);
     CREATE TABLE posts (id INTEGER PRIMARY KEY, user_id INT, title TEXT);
     CREATE INDEX by_user ON posts (user_id)`
  ],
  commands: {},
  queries
}) {}

it.effect("Drizzle's queries depend on a whole table only if its key comes from another row", () =>
  Effect.gen(function* () {
    const blog = yield* Blog
    for (const name of Object.keys(queries)) yield* blog[name as keyof typeof queries]()
    expect(SqlMachine.dependencies(Blog)).toEqual({
      Page: ["posts.user_id"],
      Some: ["posts.user_id"],
      Joined: ["posts.user_id", "users.rowid"],
      ById: ["posts.user_id", "users.rowid"],
      ByName: ["posts", "users.name"],
      SameStatement: ["posts", "users.name"]
    })
  }).pipe(Effect.provide(Blog.layerMemory))
)
