import { Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"
import * as K from "kysely"

interface Tables {
  orders: { id: K.Generated<number>; customer: string; item: string }
}

/** With its dummy driver, Kysely only builds statements. */
const db = new K.Kysely<Tables>({
  dialect: {
    createAdapter: () => new K.SqliteAdapter(),
    createDriver: () => new K.DummyDriver(),
    createIntrospector: (kysely) => new K.SqliteIntrospector(kysely),
    createQueryCompiler: () => new K.SqliteQueryCompiler()
  }
})

const execute = <Row>(sql: SqlMachine.ReadSql, statement: K.Compilable<Row>) => {
  const { parameters, sql: text } = statement.compile()
  return sql.execute<Row>(text, parameters)
}

export class Orders extends SqlMachine.Service<Orders>()("app/Orders", {
  migrations: ["CREATE TABLE orders (id INTEGER PRIMARY KEY, customer TEXT, item TEXT) STRICT"],
  commands: {
    Place: {
      payload: { customer: Schema.String, item: Schema.String },
      apply: (sql, order) => {
        execute(sql, db.insertInto("orders").values(order))
      }
    },
    // Deletes a customer's orders, or only those of one item, and returns their ids.
    Forget: {
      payload: { customer: Schema.String, item: Schema.optional(Schema.String) },
      success: Schema.Array(Schema.Int),
      freesSpace: true,
      apply: (sql, { customer, item }) => {
        let statement = db.deleteFrom("orders").where("customer", "=", customer).returning("id")
        if (item !== undefined) statement = statement.where("item", "=", item)
        const deleted = execute(sql, statement)
        return { success: deleted.map(({ id }) => id) }
      }
    }
  }
}) {}
