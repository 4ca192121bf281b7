/** Turns the definition of a `SqlMachine` into that of a `StateMachine`. */
import type { Caller } from "@effect-raft/core/Caller"
import { AccessDenied } from "@effect-raft/core/RaftError"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import { type Database, inMemory, type Outcome } from "./Database.ts"
import type * as Functions from "./Functions.ts"
import { defaultMaxRows } from "./RowBudget.ts"
import * as Scans from "./Scans.ts"
import { ConstraintViolated, type ReadSql, type Sql, type Value } from "./Sql.ts"
import { type Handler, maxStatements } from "./Statements.ts"
import * as Structure from "./Structure.ts"

type Authorize = (sql: ReadSql, caller: Caller, call?: object) => AccessDenied | undefined

interface Command {
  readonly success?: Schema.Top
  readonly error?: Schema.Top
  readonly apply: (sql: Sql, payload: object, meta: StateMachine.EvaluationMeta) => unknown
}

interface Query {
  readonly read: (sql: ReadSql, payload: object) => unknown
}

/** A definition without its types. */
export interface Definition {
  readonly schema?: string
  readonly version?: number
  readonly previous?: object
  readonly migration?: string
  readonly without?: ReadonlyArray<string>
  readonly authorize?: Authorize | undefined
  readonly commands?: Readonly<Record<string, Command>>
  readonly jobs?: Readonly<Record<string, object>>
  readonly queries?: Readonly<Record<string, Query>>
  readonly functions?: Readonly<Record<string, (...values: Array<never>) => Value>>
  readonly maxQueryRows?: number
}

interface Version {
  /** The first schema, and then the migration to each later version. */
  readonly scripts: ReadonlyArray<string>
  /** The statements that each handler has run in this process. An inherited handler has one set for all versions. */
  readonly statements: Map<string, Set<string>>
  /** With the inherited ones. */
  readonly functions: Functions.Own
  readonly queries: Readonly<Record<string, Query>>
  readonly maxQueryRows: number
}

const definitionKeys = [
  "schema",
  "version",
  "previous",
  "migration",
  "without",
  "authorize",
  "commands",
  "jobs",
  "queries",
  "functions",
  "maxQueryRows"
]

const versionKey = "~effect-raft/sqlite/Version"

const versionOf = (machine: object): Version => {
  if (versionKey in machine) return machine[versionKey] as Version
  throw new Error(
    "expected a class that SqlMachine.Service has made. A StateMachine cannot become a SqlMachine in a new version; copy its data to a new machine"
  )
}

export const fullScans = (machine: object): ReadonlyArray<Scans.FullScan> => {
  const { functions, scripts, statements } = versionOf(machine)
  const handlers = new Map<string, string>()
  for (const [handler, texts] of statements)
    for (const text of texts) if (!handlers.has(text)) handlers.set(text, handler)
  return Scans.find(scripts, handlers, functions)
}

export const make = (name: string, definition: Definition): object => {
  const { authorize, commands = {}, jobs, migration, previous, queries = {}, schema, without } = definition
  const unknown = Object.keys(definition).find((key) => !definitionKeys.includes(key))
  if (unknown !== undefined)
    throw new Error(
      `${name} has an unknown field "${unknown}"; expected one of: ${definitionKeys.join(", ")}`
    )
  const script = previous === undefined ? schema : (migration ?? "")
  if (typeof script !== "string" || (previous === undefined ? migration : schema) !== undefined)
    throw new Error(
      `${name}: give the first version a schema, and each later one previous and perhaps a migration`
    )
  const before = previous && versionOf(previous)
  const { maxQueryRows = before?.maxQueryRows ?? defaultMaxRows } = definition
  if (typeof maxQueryRows !== "number" || !(maxQueryRows >= 1))
    throw new Error(`${name}: maxQueryRows must be a number of at least 1, or Infinity`)
  const version: Version = {
    scripts: before ? [...before.scripts, script] : [script, ...emptyMigrations(definition.version)],
    statements: new Map(before?.statements),
    functions: addFunctions(name, before?.functions, definition.functions),
    queries: {
      ...Record.filter(before?.queries ?? {}, (_, tag) => !without?.includes(tag) && !(tag in commands)),
      ...queries
    },
    maxQueryRows
  }
  for (const handler of without ?? []) version.statements.delete(handler)
  const makeHandler = (tag: string, texts = new Set<string>()): Handler => {
    version.statements.set(tag, texts)
    return {
      functions: version.functions,
      maxRows: maxQueryRows,
      onPrepared: (text) => {
        if (texts.size < maxStatements) texts.add(text)
      }
    }
  }

  const machine = StateMachine.Service()(name, {
    state: Structure.make(version.scripts, before?.scripts.length ?? 0, version.functions),
    version: definition.version,
    ...(previous === undefined ? { initial: () => inMemory([script]) } : { previous }),
    without,
    ...(authorize && { authorize: failingClosed(authorize, makeHandler("authorize")) }),
    commands: Record.map(commands, (command, tag) => {
      const handler = makeHandler(tag)
      return {
        ...command,
        error: withOwnErrors(command.error),
        apply: (state: Database, payload: object, meta: StateMachine.EvaluationMeta) => {
          const handle = (sql: Sql): Outcome => toOutcome(tag, command, command.apply(sql, payload, meta))
          const { error, success } = state.command(meta, handle, handler)
          return { state, success, error }
        }
      }
    }),
    jobs,
    // Inherited queries are defined again if their budget changes.
    queries: Record.map(definition.maxQueryRows === undefined ? queries : version.queries, (query, tag) => {
      const handler = makeHandler(tag, tag in queries ? undefined : before?.statements.get(tag))
      return {
        ...query,
        read: (state: Database, payload: object) =>
          state.query((sql) => query.read(sql, payload), maxQueryRows, handler)
      }
    })
  } as never)

  return Object.assign(machine, { [versionKey]: version })
}

/** A connection keeps a function through all versions, so a name can have only one meaning. */
const addFunctions = (
  machine: string,
  inherited: Functions.Own = new Map(),
  added: Definition["functions"] = {}
) => {
  for (const [name, body] of Object.entries(added)) {
    if (typeof body !== "function") throw new Error(`${machine}: functions.${name} must be a function`)
    if (inherited.has(name))
      throw new Error(`${machine}: an earlier version defines the function ${name}; use another name`)
  }
  return new Map([...inherited, ...Object.entries(added)])
}

/** The schema stands for all versions up to the first one. The core reports an invalid number. */
const emptyMigrations = (firstVersion = 0): ReadonlyArray<string> =>
  Array.from({ length: Math.min(firstVersion, 2 ** 16) }, () => "")

/** What is not a Schema is left for the core to report. */
const withOwnErrors = (error: Schema.Top | undefined) =>
  error === undefined
    ? ConstraintViolated
    : Schema.isSchema(error)
      ? Schema.Union([ConstraintViolated, error])
      : error

/** The core cannot tell a fault of the disk, which stops the node, from a statement that fails, which denies access. */
const failingClosed =
  (authorize: Authorize, handler: Handler) =>
  (database: Database, caller: Caller, call?: object): AccessDenied | undefined => {
    try {
      return database.read((sql) => authorize(sql, caller, call), handler)
    } catch (cause) {
      database.checkFault()
      if (cause instanceof AccessDenied) return cause
      throw new StateMachine.CommandDefect(cause)
    }
  }

/**
 * Checks what a handler has returned, while its transaction can still be undone. The core checks all other results. A
 * command without a `success` may return anything else, as `(sql) => sql.run` does.
 */
const toOutcome = (tag: string, command: Command, result: unknown): Outcome => {
  if (result instanceof Error) throw new Error(`${tag} returned a bare error; return it as { error }`)
  const outcome: Outcome = result ?? {}
  const promise = result instanceof Promise ? result : outcome.success
  if (promise instanceof Promise || Effect.isEffect(result) || isGenerator(result)) {
    // It rejects when it next uses `sql`, which must not end the process. The error below reports the mistake.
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
