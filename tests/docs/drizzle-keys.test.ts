/**
 * Checks that the library recognizes the _keys_ in the SQL that Drizzle generates. A key is a value that a
 * query looks up in an index, such as the 1 in `user_id = 1`. A live query with keys is rerun only by writes
 * to rows with those keys, and not by every write to the table.
 *
 * `SqlMachine.dependencies` reports "table.column" for a search by keys, and the bare name for a dependency
 * on the whole table.
 */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect, it } from "@effect/vitest"
import { desc, eq, inArray } from "drizzle-orm"
import { drizzle } from "drizzle-orm/durable-sqlite"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as schema from "../../examples/drizzle/tables.ts"

const { posts, users } = schema
const orm = (sql: SqlMachine.ReadSql) => drizzle(SqlMachine.toDrizzleClient(sql), { schema })

/**
 * Defines a query of the state machine that runs `read` with Drizzle. Only its SQL matters, and not its
 * result.
 */
const query = (read: (db: ReturnType<typeof orm>) => unknown) => ({
  success: Schema.String,
  read: (sql: SqlMachine.ReadSql) => JSON.stringify([read(orm(sql))])
})

/**
 * The id by which this looks up the posts is no parameter. It comes from the user's row, so it is not a key.
 */
const byName = query((db) =>
  db.query.users.findFirst({ where: eq(users.name, "ann"), with: { posts: true } }).sync()
)

const queries = {
  Page: query((db) =>
    db.select().from(posts).where(eq(posts.userId, 1)).orderBy(desc(posts.title)).limit(9).offset(9).all()
  ),
  InList: query((db) =>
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
  // A statement that another query has already run must be reported for this query too.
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

it.effect(
  "a Drizzle query depends on a whole table only if it searches that table by a value from another row",
  () =>
    Effect.gen(function* () {
      const blog = yield* Blog
      // Only the statements that have run are reported.
      for (const name of Object.keys(queries)) yield* blog[name as keyof typeof queries]()
      expect(SqlMachine.dependencies(Blog)).toEqual({
        Page: ["posts.user_id"],
        InList: ["posts.user_id"],
        Joined: ["posts.user_id", "users.rowid"],
        ById: ["posts.user_id", "users.rowid"],
        ByName: ["posts", "users.name"],
        SameStatement: ["posts", "users.name"]
      })
    }).pipe(Effect.provide(Blog.layerMemory))
)
