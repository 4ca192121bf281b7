/** Turns the definition of a `SqlMachine` into that of a `StateMachine`. */
import { AccessDenied } from "@effect-raft/core/RaftError"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { checkShape, Feature, type Migration, OptionSchema } from "@effect-raft/core/unstable"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as BuiltIns from "./BuiltIns.ts"
import { type Database, inMemory, type Outcome } from "./Database.ts"
import type * as Functions from "./Functions.ts"
import { defaultMaxRows } from "./RowBudget.ts"
import * as Scans from "./Scans.ts"
import { ConstraintViolated, type ReadSql, type Sql, type Value } from "./Sql.ts"
import { type Handler, maxStatements } from "./Statements.ts"
import * as Structure from "./Structure.ts"

type Rule = (sql: ReadSql, ...args: Array<unknown>) => boolean | AccessDenied

interface Command {
  readonly allow?: Rule
  readonly success?: Schema.Top
  readonly error?: Schema.Top
  readonly apply: (sql: Sql, payload: object, meta: StateMachine.EvaluationMeta) => unknown
}

interface Query {
  readonly allow?: Rule
  readonly read: (sql: ReadSql, payload: object, meta: StateMachine.QueryMeta) => unknown
}

/** A definition without its types. */
export interface Definition {
  readonly migrations: unknown
  readonly allow?: Readonly<Record<string, Rule>> | undefined
  readonly commands?: Readonly<Record<string, Command>>
  readonly jobs?: Readonly<Record<string, object>>
  readonly crons?: Readonly<Record<string, object>>
  readonly [Feature.cronsKey]?: object
  readonly queries?: Readonly<Record<string, Query>>
  readonly functions?: Readonly<Record<string, (...values: Array<never>) => Value>>
  readonly maxQueryRows?: number
  readonly queryTimeout?: Duration.Input
}

const defaultQueryTimeoutMillis = 10_000

const checkedLater = Schema.optional(Schema.Unknown)

/** The core checks the methods, and the functions below check the migrations and the SQL functions. */
const schema = OptionSchema.struct<Omit<Definition, symbol>>()({
  migrations: checkedLater,
  allow: checkedLater,
  commands: checkedLater,
  jobs: checkedLater,
  crons: checkedLater,
  queries: checkedLater,
  functions: checkedLater,
  maxQueryRows: OptionSchema.withDefault(
    OptionSchema.number("a number of at least 1, or Infinity", (rows) => rows >= 1),
    defaultMaxRows
  ),
  queryTimeoutMillis: OptionSchema.withDefault(
    OptionSchema.millis(
      'a duration from 1 ms to 1 hour, such as "30 seconds"',
      (millis) => millis >= 1 && millis <= 3_600_000
    ),
    defaultQueryTimeoutMillis
  )
})

const reportsKey = "~effect-raft/sqlite/reports"

/** What tests can ask about the statements that have run. */
interface Reports {
  readonly fullScans: () => ReadonlyArray<Scans.FullScan>
  readonly dependencies: () => Record<string, ReadonlyArray<string>>
}

export const reportsOf = (machine: object): Reports => {
  if (reportsKey in machine) return machine[reportsKey] as Reports
  throw new Error("expected a class created by SqlMachine.Service")
}

export const make = (name: string, definition: Definition): object => {
  checkShape(name, definition)
  const { allow, crons, jobs } = definition
  const commands: Record<string, Command> = { ...definition.commands, ...BuiltIns.commands }
  const queries: Record<string, Query> = { ...definition.queries, ...BuiltIns.queries }
  const { maxQueryRows, queryTimeoutMillis: timeoutMillis } = OptionSchema.decodeOrThrow(
    schema,
    Struct.omit(definition, [Feature.cronsKey]),
    name
  )
  const migrations = toMigrations(name, definition.migrations)
  const functions = toFunctions(name, definition.functions)
  /** The statements that each handler has run in this process. */
  const statements = new Map<string, Set<string>>()
  const makeHandler = (tag: string): Handler => {
    const texts = new Set<string>()
    statements.set(tag, texts)
    return {
      name: tag,
      functions,
      onPrepared: (text) => {
        if (texts.size < maxStatements) texts.add(text)
      }
    }
  }

  /** What is not a function is left for the core to report. */
  const toRule = (tag: string, rule: Rule | undefined) =>
    typeof rule === "function" ? failingClosed(rule, maxQueryRows, makeHandler(tag)) : rule

  const machine = StateMachine.Service()(name, {
    state: Structure.make(migrations, functions),
    initial: () => inMemory([]),
    ...(allow !== undefined && {
      allow: Record.map({ ...allow }, (rule, key) => toRule(`allow.${key}`, rule))
    }),
    commands: Record.map(commands, (command, tag) => {
      const handler = { ...makeHandler(tag), maxRows: maxQueryRows }
      return {
        ...command,
        allow: toRule(`${tag}.allow`, command.allow),
        error: withOwnErrors(command.error),
        apply: (state: Database, payload: object, meta: StateMachine.EvaluationMeta) => {
          const handle = (sql: Sql): Outcome => toOutcome(tag, command, command.apply(sql, payload, meta))
          const { error, success } = state.command(meta, handle, handler)
          return { state, success, error }
        }
      }
    }),
    jobs,
    crons,
    [Feature.cronsKey]: definition[Feature.cronsKey],
    queries: Record.map(queries, (query, tag) => {
      const handler = { ...makeHandler(tag), timeoutMillis }
      return {
        ...query,
        allow: toRule(`${tag}.allow`, query.allow),
        read: (state: Database, payload: object, meta: StateMachine.QueryMeta) =>
          state.query((sql) => query.read(sql, payload, meta), maxQueryRows, handler)
      }
    })
  } as never)

  const scripts = migrations.map(({ sql }) => sql)
  const fullScans = () => {
    const handlers = new Map<string, string>()
    for (const [handler, texts] of statements)
      for (const text of texts) if (!handlers.has(text)) handlers.set(text, handler)
    return Scans.find(scripts, handlers, functions)
  }
  const dependencies = () => {
    const ofQueries = Object.keys(definition.queries ?? {}).flatMap((tag) => [tag, `${tag}.allow`])
    const mayBeLive = Array.from(statements).filter(
      ([tag]) => ofQueries.includes(tag) || tag.startsWith("allow.")
    )
    return Scans.findDependencies(scripts, mayBeLive, functions)
  }
  return Object.assign(machine, { [reportsKey]: { fullScans, dependencies } satisfies Reports })
}

const isNamedMigration = Schema.is(Schema.Struct({ name: Schema.String, sql: Schema.String }))

const toMigrations = (machine: string, given: unknown): ReadonlyArray<Migration> => {
  if (!Array.isArray(given))
    throw new Error(`${machine}: migrations must be a list of SQL scripts, such as ["CREATE TABLE …"]`)
  return Array.from(given, (each: unknown, at) => {
    if (typeof each === "string") return { sql: each }
    if (isNamedMigration(each)) return each
    throw new Error(`${machine}: migration ${at + 1} must be a string of SQL, or { name, sql }`)
  })
}

const toFunctions = (machine: string, given: Definition["functions"] = {}): Functions.Own => {
  for (const [name, body] of Object.entries(given))
    if (typeof body !== "function") throw new Error(`${machine}: functions.${name} must be a function`)
  return new Map(Object.entries(given))
}

/** What is not a Schema is left for the core to report. */
const withOwnErrors = (error: Schema.Top | undefined) =>
  error === undefined
    ? ConstraintViolated
    : Schema.isSchema(error)
      ? Schema.Union([ConstraintViolated, error])
      : error

/**
 * The core cannot tell a fault of the disk, which stops the node, from a statement that fails, which denies
 * access.
 */
const failingClosed =
  (rule: Rule, maxRows: number, handler: Handler) =>
  (database: Database, ...args: Array<unknown>): boolean | AccessDenied => {
    try {
      return database.allow((sql) => rule(sql, ...args), maxRows, handler)
    } catch (cause) {
      database.checkFault()
      if (cause instanceof AccessDenied) return cause
      throw new StateMachine.CommandDefect(cause)
    }
  }

/**
 * Checks what a handler has returned, while its transaction can still be undone. The core checks all other
 * results. A command without a `success` may return anything else, as `(sql) => sql.run` does.
 */
const toOutcome = (tag: string, command: Command, result: unknown): Outcome => {
  if (result instanceof Error) throw new Error(`${tag} returned a bare error; return it as { error }`)
  const outcome: Outcome = result ?? {}
  const promise = result instanceof Promise ? result : outcome.success
  if (promise instanceof Promise || Effect.isEffect(result) || isGenerator(result)) {
    // It rejects when it next uses `sql`, which must not end the process. The error below reports the
    // mistake.
    if (promise instanceof Promise) promise.catch(() => undefined)
    throw new Error(
      `${tag} returned a Promise or an Effect, but must be synchronous; do that work in the caller`
    )
  }
  if (
    command.success !== undefined &&
    outcome.error === undefined &&
    !Predicate.hasProperty(result, "success") &&
    !Schema.is(command.success)(undefined)
  )
    throw new Error(
      `${tag} has a success Schema, but returned no { success }; return the reply in that field`
    )
  return outcome
}

const isGenerator = (value: unknown): boolean =>
  typeof (value as Partial<Generator> | undefined)?.throw === "function"
