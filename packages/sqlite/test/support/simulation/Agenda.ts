/**
 * One machine with timers, jobs and a cron, in memory and in SQL. Its state is the last command, numbered.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Cron from "effect/Cron"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../../src/SqlMachine.ts"

export const Behavior = Schema.Literals(["succeeds", "isSlow", "failsOnce", "fails", "failsForGood", "hangs"])

const Event = Schema.Struct({
  position: Schema.Int,
  command: Schema.String,
  key: Schema.String,
  /** The due time for `SetTimer`, otherwise the time of the command. */
  millis: Schema.Finite,
  error: Schema.String
})
export type Event = typeof Event.Type

const key = Schema.String
const payloads = {
  SetTimer: { key, delayMillis: Schema.Int, isAbsolute: Schema.Boolean },
  Enqueue: { key, behavior: Behavior },
  Cancel: { key },
  Ring: { key },
  GiveUp: { key, error: Schema.String },
  Tick: { key }
}
const Command = Schema.TaggedUnion(payloads)
export type Command = typeof Command.Type

export const maxAttempts = 3
export const cronMillis = 1_000

const schedule = {
  jobs: {
    Work: {
      payload: { key, behavior: Behavior },
      maxAttempts,
      backoff: 50,
      timeout: 400,
      onFailure: "GiveUp"
    }
  },
  crons: { everySecond: { cron: Cron.parseUnsafe("* * * * * *"), run: "Tick", payload: { key: "cron" } } }
} as const

type Work = { readonly _tag: "Work"; readonly key: string; readonly behavior: typeof Behavior.Type }
type Meta = Pick<StateMachine.CommandMeta<Command | Work>, "cancel" | "schedule" | "timestampMillis">

const handle = (last: Event, command: Command, meta: Meta): Event => {
  let millis = meta.timestampMillis
  const named = { key: command.key }
  if (command._tag === "SetTimer") {
    millis += command.delayMillis
    meta.schedule("Ring", named, {
      ...named,
      ...(command.isAbsolute ? { at: millis } : { after: command.delayMillis })
    })
  }
  if (command._tag === "Enqueue") meta.schedule("Work", { ...named, behavior: command.behavior }, named)
  if (command._tag === "Cancel") meta.cancel(command.key)
  const error = command._tag === "GiveUp" ? command.error : ""
  return { position: last.position + 1, command: command._tag, ...named, millis, error }
}

/** Both kinds of machine declare the same commands around their own `apply`. */
const makeCommands = <State, Result>(apply: (state: State, command: Command, meta: Meta) => Result) => {
  const declare = <Tag extends Command["_tag"]>(tag: Tag) => ({
    payload: payloads[tag],
    apply: (state: State, fields: object, meta: unknown) =>
      apply(state, { ...fields, _tag: tag } as Command, meta as Meta)
  })
  return {
    SetTimer: declare("SetTimer"),
    Enqueue: declare("Enqueue"),
    Cancel: declare("Cancel"),
    Ring: declare("Ring"),
    GiveUp: declare("GiveUp"),
    Tick: declare("Tick")
  }
}

const initial: Event = { position: 0, command: "", key: "", millis: 0, error: "" }

export class InMemory extends StateMachine.Service<InMemory>()("test/Agenda", {
  ...schedule,
  state: Event,
  initial,
  commands: makeCommands((last: Event, command, meta) => ({ state: handle(last, command, meta) }))
}) {}

export const readLast = (sql: SqlMachine.ReadSql): Event =>
  sql.get<Event>`SELECT * FROM events ORDER BY position DESC LIMIT 1` ?? initial

export class InSql extends SqlMachine.Service<InSql>()("test/SqlAgenda", {
  ...schedule,
  migrations: [
    "CREATE TABLE events (position INTEGER PRIMARY KEY, command TEXT, key TEXT, millis INT, error TEXT)"
  ],
  commands: makeCommands((sql: SqlMachine.Sql, command, meta) => {
    const { error, millis, position } = handle(readLast(sql), command, meta)
    sql.run`INSERT INTO events VALUES (${position}, ${command._tag}, ${command.key}, ${millis}, ${error})`
  })
}) {}
