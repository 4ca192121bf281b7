/**
 * The last part of the dashboard's cluster view: a section for each state machine, which shows its version or
 * migrations, size, alarms, calls, tables and schedule. The _schedule_ holds a state machine's timers, jobs
 * and crons, each of which is a scheduled _item_.
 *
 * The state machines are polled by `activity.ts`. If a poll fails, the last answer stays on the page, under a
 * warning. An answer is _redacted_ if the user is not an operator: it then lacks payloads, keys and error
 * messages.
 */
import type { MachineStatus, ScheduledItem } from "@effect-raft/core/RaftNode"
import type { MachineActivity } from "@effect-raft/dashboard/internal/Contract"
import { useState } from "preact/hooks"
import { CallDialog } from "./CallDialog.tsx"
import { Calls, type MachineProps, QueriesAndStatements, withWordBreaks } from "./Methods.tsx"
import { RowsDialog } from "./RowsDialog.tsx"
import { ScheduleDialog } from "./ScheduleDialog.tsx"
import * as state from "./state.ts"
import * as activity from "./activity.ts"
import { asSentence, counted, formatCount, inShortTime, inTime, unambiguous } from "./format.ts"
import { almostFull, findBlocker } from "./sentences.ts"

export const Machines = () => {
  const answer = activity.answers.value.at(-1)
  const { value: problem } = activity.problem
  return (
    <>
      {problem !== "" && (
        <p class="stale bad">{`The state machines cannot be read: ${asSentence(problem)}`}</p>
      )}
      {answer?.machines.map((machine) => (
        <Machine key={machine.status.name} machine={machine} answer={answer} />
      ))}
    </>
  )
}

/** A SQL machine has migrations instead of versions, so this describes whichever of the two applies. */
const describeVersion = ({ migrations, version }: MachineActivity["status"]): string => {
  if (migrations === undefined) return `version ${version}`
  const { applied, lastName } = migrations
  return `${counted(applied, "migration")} applied${lastName === null ? "" : `, up to ${lastName}`}`
}

const inactiveLabels = { Waiting: "is waiting until every member has it", Removed: "was removed" }

/** The dialog that is open. */
type Dialog = { readonly _tag: "Schedule" | "Call" } | { readonly _tag: "Rows"; readonly table: string }

/** The section of one state machine. One that is not active gets only a heading that says why. */
const Machine = (props: MachineProps) => {
  const { commands, last, size, status, tables } = props.machine
  const [dialog, setDialog] = useState<Dialog>()
  const closeDialog = () => setDialog(undefined)
  const callBlocker = state.hello.value && findBlocker("call a method", state.hello.value)
  const { count, paused, pausedLanes, tasksPaused = false } = status.schedule
  // An empty schedule is still shown while it is paused, because its button is the way to resume it.
  const hasSchedule = count > 0 || paused !== undefined || pausedLanes !== undefined || tasksPaused
  const isActive = status.state === "Active"
  return (
    <section class="machine">
      <div class="title">
        <h2>
          {`${status.name} `}
          <span class="soft">{isActive ? describeVersion(status) : inactiveLabels[status.state]}</span>
        </h2>
        {isActive && size !== null && <Size {...size} />}
        {isActive &&
          (callBlocker === undefined ? (
            <button onClick={() => setDialog({ _tag: "Call" })}>Call a method</button>
          ) : (
            <p class="soft">{callBlocker}</p>
          ))}
      </div>
      {isActive && <Alarms {...props} />}
      {isActive && (
        <div class="parts">
          {commands.length === 0 ? (
            <p class="soft">{`Only a leader counts commands, and ${props.answer.nodeId} has counted none since it started.`}</p>
          ) : (
            <Calls {...props} kind="commands" />
          )}
          {last.length > 0 && <LastCommands {...props} />}
          {hasSchedule && <Schedule {...props} onManage={() => setDialog({ _tag: "Schedule" })} />}
          <QueriesAndStatements name={status.name} />
          {tables.length > 0 && <Tables {...props} onOpen={(table) => setDialog({ _tag: "Rows", table })} />}
        </div>
      )}
      {dialog?._tag === "Schedule" && <ScheduleDialog activity={props.machine} onClose={closeDialog} />}
      {dialog?._tag === "Call" && <CallDialog machine={status.name} onClose={closeDialog} />}
      {dialog?._tag === "Rows" && (
        <RowsDialog machine={status.name} table={dialog.table} onClose={closeDialog} />
      )}
    </section>
  )
}

const byteUnits = ["B", "KiB", "MiB", "GiB", "TiB"]

const formatBytes = (bytes: number): string => {
  const largestFitting = byteUnits.findLastIndex((_, exponent) => bytes >= 1024 ** exponent)
  const power = Math.max(0, largestFitting)
  return `${formatCount(bytes / 1024 ** power)} ${byteUnits[power]}`
}

/** `isPartial` means that the node stopped measuring a large state, so `bytes` is a lower bound. */
const Size = ({ bytes, isPartial, quotaBytes }: NonNullable<MachineActivity["size"]>) => (
  <p>
    <b>{`${isPartial ? "over " : ""}${formatBytes(bytes)}`}</b>
    <span class="soft">
      {quotaBytes === null ? " of state" : ` of a quota of ${formatBytes(quotaBytes)}`}
    </span>
  </p>
)

/**
 * An overdue item raises an alarm only after this time. Even in a healthy cluster, every item is overdue for
 * a moment before it runs, and a job stays overdue for as long as it runs.
 */
const minOverdueMillis = 1_000

/** Thousands of lanes can be paused, so the card names only the first few. */
const maxShownLanes = 5

/** A redacted answer lacks the keys of the lanes. */
const describePausedLanes = (lanes: NonNullable<MachineStatus["schedule"]["pausedLanes"]>): string => {
  const shown = lanes
    .slice(0, maxShownLanes)
    .flatMap(({ lane, name }) => (lane === null ? [] : `${unambiguous(lane)} of ${name}`))
  const count = counted(lanes.length, "paused lane")
  if (shown.length === 0) return `${count}.`
  return `${count}${shown.length < lanes.length ? ", including" : ":"} ${shown.join(", ")}.`
}

/** One line for each problem of a state machine that an operator should know about. */
const Alarms = ({ answer, machine: { isFull, status } }: MachineProps) => {
  const { failedUpgrade, migrations, schedule, usage = {} } = status
  const { failingJobs, mostFailed: worstJob, oldestOverdue, overdueMillis } = schedule
  // Problems that come with an error message pass `error`, which is `null` if the answer is redacted.
  const alarm = (text: string, error?: string | null) => (
    <p class="alarm">
      <span class="bad">{`${text} `}</span>
      {error !== undefined &&
        (answer.isRedacted ? "Only operators can see the error." : <code>{error}</code>)}
    </p>
  )
  const failedMigration = migrations?.failed.at(-1)
  const failingJobsPrefix = failingJobs > 1 ? `${formatCount(failingJobs)} jobs are failing. ` : ""
  return (
    <>
      {failedUpgrade &&
        alarm(
          `The upgrade to version ${failedUpgrade.version} failed and changed nothing.`,
          failedUpgrade.error
        )}
      {failedMigration &&
        alarm(
          `Migration ${failedMigration.name ?? failedMigration.position} failed and changed nothing.`,
          failedMigration.error
        )}
      {schedule.paused !== undefined &&
        alarm(
          schedule.paused === "All"
            ? "Its schedule is paused."
            : `Paused in its schedule: ${schedule.paused.join(", ")}.`
        )}
      {schedule.tasksPaused === true && alarm("A restore has paused the leader's tasks.")}
      {schedule.pausedLanes !== undefined && alarm(describePausedLanes(schedule.pausedLanes))}
      {schedule.failed > 0 && alarm(`${counted(schedule.failed, "scheduled item")} failed permanently.`)}
      {Object.entries(usage).map(
        ([limit, share]) =>
          share >= almostFull && alarm(`It uses ${Math.round(100 * share)} % of its limit "${limit}".`)
      )}
      {isFull &&
        alarm(
          `It has reached its quota. Commands that need space fail: ${schedule.failed > 0 ? "retry or cancel its failed items, which count against the quota, " : ""}delete data, or raise the quota.`
        )}
      {worstJob !== null &&
        alarm(
          `${failingJobsPrefix}Attempt ${worstJob.attempts} of ${worstJob.name} (${worstJob.id}) has failed.`,
          worstJob.lastError
        )}
      {worstJob === null && failingJobs > 0 && alarm(`${counted(failingJobs, "failing job")}.`)}
      {oldestOverdue !== null && overdueMillis >= minOverdueMillis && (
        <p class="alarm">{`${oldestOverdue.name} is overdue by ${inTime(overdueMillis)}.`}</p>
      )}
    </>
  )
}

const LastCommands = ({ answer, machine: { last } }: MachineProps) => (
  <div class="last">
    <h3>
      Last commands {answer.isRedacted && <span class="soft">only operators can see the payloads</span>}
    </h3>
    <ol>
      {last.map(({ atMillis, error, index, name, payload }) => (
        <li key={index}>
          <b>{name}</b>
          <span class="data soft" title={payload ?? ""}>
            {payload}
          </span>
          {error !== null && <span class="bad">{error}</span>}
          <span class="soft">{`${inShortTime(answer.atMillis - atMillis)} ago`}</span>
        </li>
      ))}
    </ol>
  </div>
)

/** The tables of a SQL machine. With `isPartial`, the number of rows is a lower bound. */
const Tables = ({
  machine: { status, tables },
  onOpen
}: MachineProps & { readonly onOpen: (table: string) => void }) => {
  const blocker = state.hello.value && findBlocker("see the rows", state.hello.value)
  return (
    <div class="tables">
      <h3>
        {counted(tables.length, "table")}{" "}
        <span class="soft">{blocker ?? "with row counts; open one for its rows"}</span>
      </h3>
      <ul class="scrolls" tabIndex={0} aria-label={`Tables of ${status.name}`}>
        {tables.map(({ isPartial, name, rows }) => {
          const label = <b class="name">{withWordBreaks(unambiguous(name))}</b>
          return (
            <li key={name}>
              {blocker === undefined ? (
                <button class="link-button" onClick={() => onOpen(name)}>
                  {label}
                </button>
              ) : (
                label
              )}{" "}
              <span>{`${formatCount(rows)}${isPartial ? " or more" : ""}`}</span>
            </li>
          )
        })}
      </ul>
    </div>
  )
}

/** The state of a scheduled item in one word. A pending timer that has never failed needs none. */
const describeItemState = (item: ScheduledItem): string | undefined => {
  if (item.state !== "Pending") return item.state.toLowerCase()
  if (item.attempts > 0) return "failing"
  return item.kind === "Job" ? "job" : undefined
}

/**
 * Says when an item will run. A failed or running item is not waiting to run, so it is never called "due".
 */
const describeDueTime = (item: ScheduledItem, nowMillis: number): string | undefined => {
  if (item.dueMillis > nowMillis) return `in ${inShortTime(item.dueMillis - nowMillis)}`
  return item.state === "Failed" || item.state === "Running" ? undefined : "due"
}

/**
 * The first few items of the schedule, and the button for `ScheduleDialog` or why this user may not use it.
 */
const Schedule = ({
  answer,
  machine: { scheduled, status },
  onManage
}: MachineProps & { readonly onManage: () => void }) => {
  const blocker = state.hello.value && findBlocker("manage the schedule", state.hello.value)
  const { bytes, count } = status.schedule
  return (
    <div class="schedule">
      <h3>
        Schedule <span class="soft">{`${counted(count, "item")}, ${formatBytes(bytes)}`}</span>
      </h3>
      <ol>
        {scheduled.map((item) => (
          <li key={item.id}>
            <b>{item.name}</b>
            <span class="data soft" title={item.key ?? ""}>
              {item.key !== null && unambiguous(item.key)}
            </span>
            <span class={item.attempts > 0 ? "bad" : "soft"}>{describeItemState(item)}</span>
            <span class="soft">{describeDueTime(item, answer.atMillis)}</span>
          </li>
        ))}
      </ol>
      {blocker === undefined ? (
        <button onClick={onManage}>Manage the schedule</button>
      ) : (
        <p class="soft">{blocker}</p>
      )}
    </div>
  )
}
