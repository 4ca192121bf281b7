/**
 * The public types through which handlers use the database, and the error for a violated constraint.
 * `Database` implements `ReadSql` and `Sql`.
 */
import * as Schema from "effect/Schema"

/**
 * A value for a placeholder. A whole number is bound as an integer, and a boolean as 1 or 0. `undefined`,
 * `NaN` and a `Date` are refused. A template also takes an array of up to 1,000 values, as in `id IN
 * (${ids})`.
 *
 * @since 0.1.0
 * @category models
 */
export type Value = string | number | bigint | boolean | Uint8Array | null

/**
 * A row, keyed by column name. An integer is a `number`, or a `bigint` beyond `Number.MAX_SAFE_INTEGER`.
 *
 * @since 0.1.0
 * @category models
 */
export type Row = Readonly<Record<string, string | number | bigint | Uint8Array | null>>

/**
 * Read-only access to the database, which queries and `allow` rules get, and which is the state in a test.
 * All functions are synchronous, run one statement, and throw if it fails. The row type `A` is not checked,
 * but a handler's answer is validated against its Schema.
 *
 * @since 0.1.0
 * @category models
 */
export interface ReadSql {
  /**
   * Exists only for the compiler. It tells the type of `Node.committed` that the log has no payloads of this
   * state machine's commands.
   */
  readonly "~evaluated"?: true
  /**
   * Returns all rows. Throws above 100,000 rows or 64 MiB. Each `${value}` is bound, and is never part of the
   * SQL text.
   */
  readonly all: <A = Row>(
    text: TemplateStringsArray,
    ...values: ReadonlyArray<Value | ReadonlyArray<Value>>
  ) => Array<A>
  /** Returns the first row, or `undefined` if there is none. */
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller names the type of the row
  readonly get: <A = Row>(
    text: TemplateStringsArray,
    ...values: ReadonlyArray<Value | ReadonlyArray<Value>>
  ) => A | undefined
  /** Like `all`, for a SQL string with a `?` for each {@link Value}, as produced by a query builder. */
  readonly execute: <A = Row>(text: string, values?: ReadonlyArray<unknown>) => Array<A>
  /**
   * Like `execute`, but returns each row as an array. Use it if two columns have the same name, because
   * `all`, `get` and `execute` throw in that case.
   */
  readonly executeArrays: (
    text: string,
    values?: ReadonlyArray<unknown>
  ) => { readonly columns: Array<string>; readonly rows: Array<Array<Row[string]>> }
}

/**
 * The database for a command, whose statements may also write. It is valid until the handler returns.
 *
 * @since 0.1.0
 * @category models
 */
export interface Sql extends ReadSql {
  /** Returns the number of rows that the statement inserted, updated or deleted. */
  readonly run: (text: TemplateStringsArray, ...values: ReadonlyArray<Value | ReadonlyArray<Value>>) => number
}

/**
 * A statement violated a constraint. Any command can fail with this error, in which case it changes nothing.
 * The statement throws it, so a handler can also catch it and continue, or return its own error. A deferred
 * foreign key is checked after the handler returns.
 *
 * @since 0.1.0
 * @category errors
 */
export class ConstraintViolated extends Schema.TaggedError<ConstraintViolated>()("ConstraintViolated", {
  /**
   * A duplicate primary key is "Unique". "Type" means that a value does not fit its column in a STRICT table,
   * and "Trigger" that a trigger has called `RAISE`.
   */
  kind: Schema.Literals(["Unique", "NotNull", "Check", "ForeignKey", "Type", "Trigger"]),
  /**
   * The columns, such as "users.email"; the name of a CHECK constraint, or else its expression; or the
   * message of a `RAISE`. Empty for a foreign key, because SQLite does not say which one.
   */
  constraint: Schema.String
}) {
  override get message() {
    return `${this.kind} constraint violated${this.constraint === "" ? "" : `: ${this.constraint}`}`
  }

  /**
   * The form of this error that `MachineWeb` sends. Its callers may be anyone, so they get the `kind`, but no
   * names or text from the schema.
   */
  toPublic(): ConstraintViolated {
    return new ConstraintViolated({ kind: this.kind, constraint: "" })
  }
}
