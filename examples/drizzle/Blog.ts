import { desc, eq } from "drizzle-orm"
import { drizzle } from "drizzle-orm/durable-sqlite"
import { Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"
import * as schema from "./tables.ts"

const { posts, users } = schema
const orm = (sql: SqlMachine.ReadSql) => drizzle(SqlMachine.toDrizzleClient(sql), { schema })

export class Blog extends SqlMachine.Service<Blog>()("app/Blog", {
  // `drizzle-kit generate` has written these files.
  migrations: SqlMachine.readMigrations(new URL("migrations", import.meta.url)),
  commands: {
    Register: {
      payload: { name: Schema.String, greeting: Schema.String },
      apply: (sql, { greeting, name }) => {
        const db = orm(sql)
        const user = db.insert(users).values({ name }).returning().get()
        db.insert(posts).values({ userId: user.id, title: greeting }).run()
      }
    }
  },
  queries: {
    Latest: {
      success: Schema.Array(Schema.Struct({ post: Schema.Int, author: Schema.Int })),
      read: (sql) =>
        orm(sql)
          .select({ post: posts.id, author: users.id })
          .from(posts)
          .innerJoin(users, eq(users.id, posts.userId))
          .orderBy(desc(posts.id))
          .limit(10)
          .all()
    },
    TitlesOf: {
      payload: { name: Schema.String },
      success: Schema.Array(Schema.String),
      read: (sql, { name }) => {
        const user = orm(sql)
          .query.users.findFirst({ where: eq(users.name, name), with: { posts: true } })
          .sync()
        return user?.posts.map(({ title }) => title) ?? []
      }
    }
  }
}) {}
