/** Turns the definition of a `SqlMachine` into that of a `StateMachine`. */
import type { Caller } from "@effect-raft/core/Caller"
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { AccessDenied, messageOf } from "@effect-raft/core/RaftError"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import { type Database, inMemory, maxStatements, type Outcome } from "./Database.ts"
import * as Scans from "./Scans.ts"
import { ConstraintViolated, type ReadSql, type Sql } from "./Sql.ts"
import * as Sqlite from "./Sqlite.ts"
import * as Structure from "./Structure.ts"

type Rule<Args extends Array<unknown>> = (sql: ReadSql, ...args: Args) => AccessDenied | undefined

interface Method {
  readonly authorize?: Rule<[payload: object, caller: Caller]>
}

interface Command extends Method {
  readonly error?: Schema.Top
  readonly apply: (sql: Sql, payload: object, meta: StateMachine.ApplyMeta) => unknown
}

interface Query extends Method {
  readonly read: (sql: ReadSql, payload: object) => unknown
}

/** A definition without its types. */
export interface Definition {
  readonly schema?: string
  readonly previous?: object
  readonly migration?: string
  readonly authorize?: Rule<[caller: Caller]> | undefined
  readonly commands?: Readonly<Record<string, Command>>
  readonly queries?: Readonly<Record<string, Query>>
}

/** A version, with what it has inherited. */
interface Version extends Required<Pick<Definition, "authorize" | "commands" | "queries">> {
  /** The first schema, and then the migration to each later version. */
  readonly scripts: ReadonlyArray<string>
  /** The statements that have run in this process, with the names of their handlers. */
  readonly statements: Map<string, string>
}

const versionKey = "~effect-raft/sqlite/Version"

const versionOf = (machine: object): Version => {
  if (versionKey in machine) return machine[versionKey] as Version
  throw new Error("expected a class that SqlMachine.Service has made")
}

export const fullScans = (machine: object): ReadonlyArray<Scans.FullScan> => {
  const { scripts, statements } = versionOf(machine)
  return Scans.find(scripts, statements)
}

export const make = (name: string, definition: Definition): object => {
  const { migration, previous, schema } = definition
  const script = previous === undefined ? schema : migration
  if (typeof script !== "string" || (schema !== undefined && migration !== undefined))
    throw new Error(`${name}: give the first version a schema, and each later one previous and a migration`)
  const before = previous && versionOf(previous)
  const version: Version = {
    scripts: [...(before?.scripts ?? []), script],
    authorize: definition.authorize ?? before?.authorize,
    commands: { ...before?.commands, ...definition.commands },
    queries: { ...before?.queries, ...definition.queries },
    statements: new Map()
  }
  const recorder = (handler: string) => (text: string) => {
    if (version.statements.size < 2 * maxStatements && !version.statements.has(text))
      version.statements.set(text, handler)
  }
  const authorizeOf = <Args extends Array<unknown>>(rule: Rule<Args> | undefined, handler: string) =>
    rule && { authorize: failingClosed(rule, recorder(handler)) }

  const machine = StateMachine.Service()(name, {
    state: Structure.make(version.scripts),
    ...(previous === undefined
      ? { initial: () => inMemory([script]) }
      : {
          previous,
          migrate: (database: Database, meta?: StateMachine.ApplyMeta) => {
            try {
              database.migrate(script, meta)
              return database
            } catch (cause) {
              database.checkFault()
              throw new Error(
                `the migration to version ${version.scripts.length - 1} has failed, and changed nothing: ` +
                  `${messageOf(cause)}. Correct it in that version, and deploy it on all nodes`,
                { cause }
              )
            }
          }
        }),
    ...authorizeOf(version.authorize, "authorize"),
    commands: Record.map(version.commands, (command, tag) => {
      const record = recorder(tag)
      return {
        ...command,
        ...authorizeOf(command.authorize, tag),
        error: withConstraints(command.error),
        apply: (state: Database, payload: object, meta: StateMachine.ApplyMeta) => {
          const handle = (sql: Sql): Outcome => synchronous(tag, command.apply(sql, payload, meta)) ?? {}
          const { error, success } = state.command(meta, handle, record)
          return { state, success, error }
        }
      }
    }),
    queries: Record.map(version.queries, (query, tag) => {
      const record = recorder(tag)
      return {
        ...query,
        ...authorizeOf(query.authorize, tag),
        read: (state: Database, payload: object) =>
          state.query((sql) => synchronous(tag, query.read(sql, payload)), record)
      }
    })
  } as never)

  const check = Effect.try({
    try: () => checkScripts(version.scripts),
    // Its stack would show only this package.
    catch: (cause) =>
      Object.assign(new InvalidOptions({ option: name, detail: messageOf(cause) }), { stack: "" })
  })
  const { layer, layerMemory } = machine
  return Object.assign(machine, {
    [versionKey]: version,
    layer: (options: Parameters<typeof layer>[0]) => Layer.unwrap(Effect.as(check, layer(options))),
    layerMemory: Layer.unwrap(Effect.as(Effect.orDie(check), layerMemory))
  })
}

/** What is not a Schema is left for the core to report. */
const withConstraints = (error: Schema.Top | undefined) =>
  error === undefined
    ? ConstraintViolated
    : Schema.isSchema(error)
      ? Schema.Union([ConstraintViolated, error])
      : error

/** Runs all scripts on an empty database, so that a mistake in one is found before it is in the log. */
const checkScripts = (scripts: ReadonlyArray<string>): void => {
  Sqlite.load()
  const database = inMemory([])
  for (const [version, script] of scripts.entries()) {
    try {
      database.migrate(script)
    } catch (cause) {
      const what = version === 0 ? "the schema" : `the migration to version ${version}`
      throw new Error(`${what} is invalid: ${messageOf(cause)}`, { cause })
    }
  }
  database.db.close()
}

/** In the core, an `authorize` that throws stops every node. A statement can fail for many reasons, so that denies access. */
const failingClosed =
  <Args extends Array<unknown>>(rule: Rule<Args>, record: (text: string) => void) =>
  (database: Database, ...args: Args): AccessDenied | undefined => {
    try {
      return database.query((sql) => synchronous("authorize", rule(sql, ...args)), record)
    } catch (cause) {
      database.checkFault()
      return new AccessDenied({
        kind: "PermissionDenied",
        detail: `authorize has failed: ${messageOf(cause)}`
      })
    }
  }

const synchronous = <A>(handler: string, result: A): A => {
  if (result instanceof AccessDenied && handler === "authorize") return result
  if (result instanceof Error) throw new Error(`${handler} returned a bare error; return it as { error }`)
  if (!Predicate.isPromise(result) && !Effect.isEffect(result)) return result
  // It rejects when it next uses `sql`, which must not end the process. The error below reports the mistake.
  if (Predicate.isPromise(result)) result.catch(() => undefined)
  throw new Error(
    `${handler} returned a Promise or an Effect, but must be synchronous; do that work in the caller`
  )
}
