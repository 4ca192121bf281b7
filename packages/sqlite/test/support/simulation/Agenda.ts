/**
 * The _agenda_ is a state machine with timers, a job and a cron, which `AgendaRuns.ts` simulates. It exists
 * twice with the same behaviour: `InMemory` and `InSql`.
 *
 * Clients send `SetTimer`, `Enqueue` and `Cancel`, each with the key of a timer or job. The cluster runs the
 * other commands: `Ring` when a timer fires, `GiveUp` when a job has failed for the last time, and `Tick` for
 * the cron. Each command is recorded as a numbered `Event`, from which a run can tell what became of each
 * timer and job.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Cron from "effect/Cron"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../../src/SqlMachine.ts"

/** What the handler of a job is told to do (see `makeHandlers` in `AgendaRuns.ts`). */
export const Behavior = Schema.Literals(["succeeds", "isSlow", "failsOnce", "fails", "failsForGood", "hangs"])

/** The record of one applied command. */
const Event = Schema.Struct({
  /** 1 for the first command, 2 for the second, and so on. */
  position: Schema.Int,
  /** The command's name. */
  command: Schema.String,
  key: Schema.String,
  /** The due time for `SetTimer`, otherwise the time of the command. */
  millis: Schema.Finite,
  /** For `GiveUp`, why the job has failed. Otherwise empty. */
  error: Schema.String
})
export type Event = typeof Event.Type

const key = Schema.String
const payloads = {
  /** `isAbsolute` selects how the same due time is given to `meta.schedule`: with `at`, or with `after`. */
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
/** The interval of the cron `everySecond`. */
export const cronMillis = 1_000

const jobsAndCrons = {
  jobs: {
    Work: {
      payload: { key, behavior: Behavior },
      maxAttempts,
      // A slow attempt takes 300 ms, so it is within the timeout.
      backoff: "50 millis",
      timeout: "400 millis",
      onFailure: "GiveUp"
    }
  },
  crons: { everySecond: { cron: Cron.parseUnsafe("* * * * * *"), run: "Tick", payload: { key: "cron" } } }
} as const

type Work = { readonly _tag: "Work"; readonly key: string; readonly behavior: typeof Behavior.Type }
type Meta = Pick<StateMachine.CommandMeta<Command | Work>, "cancel" | "schedule" | "timestampMillis">

/** Schedules or cancels what a command asks for, and returns its event, which follows `last`. */
const handle = (last: Event, command: Command, meta: Meta): Event => {
  const { key } = command
  const event = {
    position: last.position + 1,
    command: command._tag,
    key,
    millis: meta.timestampMillis,
    error: ""
  }
  switch (command._tag) {
    case "SetTimer": {
      const dueMillis = meta.timestampMillis + command.delayMillis
      const when = command.isAbsolute ? { at: dueMillis } : { after: command.delayMillis }
      meta.schedule("Ring", { key }, { key, ...when })
      return { ...event, millis: dueMillis }
    }
    case "Enqueue":
      meta.schedule("Work", { key, behavior: command.behavior }, { key })
      return event
    case "Cancel":
      meta.cancel(key)
      return event
    case "GiveUp":
      return { ...event, error: command.error }
    case "Ring":
    case "Tick":
      return event
  }
}

/** Declares all commands with one `apply`, which gets the command's name as `_tag`. */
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

/** Stands for the last event while there has been no command. */
const initial: Event = { position: 0, command: "", key: "", millis: 0, error: "" }

/** Its state is only the last event. */
export class InMemory extends StateMachine.Service<InMemory>()("test/Agenda", {
  ...jobsAndCrons,
  state: Event,
  initial,
  commands: makeCommands((last: Event, command, meta) => ({ state: handle(last, command, meta) }))
}) {}

export const readLast = (sql: SqlMachine.ReadSql): Event =>
  sql.get<Event>`SELECT * FROM events ORDER BY position DESC LIMIT 1` ?? initial

/** Keeps all events in a table. */
export class InSql extends SqlMachine.Service<InSql>()("test/SqlAgenda", {
  ...jobsAndCrons,
  migrations: [
    "CREATE TABLE events (position INTEGER PRIMARY KEY, command TEXT, key TEXT, millis INT, error TEXT)"
  ],
  commands: makeCommands((sql: SqlMachine.Sql, command, meta) => {
    const { error, millis, position } = handle(readLast(sql), command, meta)
    sql.run`INSERT INTO events VALUES (${position}, ${command._tag}, ${command.key}, ${millis}, ${error})`
  })
}) {}
