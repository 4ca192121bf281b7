/**
 * The nodes' releases, the archive, and the state machines, each with its version or migrations, its size,
 * its commands and its schedule.
 */
import type { MachineActivity, NodeFrame } from "@effect-raft/dashboard/internal/Contract"
import { useState } from "preact/hooks"
import { Calls, OwnWork, type Props, withWordBreaks } from "./Methods.tsx"
import { ScheduleDialog } from "./ScheduleDialog.tsx"
import * as state from "./state.ts"
import * as activity from "./activity.ts"
import {
  almostFull,
  asSentence,
  counted,
  describeMigration,
  formatCount,
  inShortTime,
  inTime,
  findBlocker
} from "./sentences.ts"

interface Nodes {
  readonly nodes: ReadonlyArray<NodeFrame>
}

export const Machines = ({ nodes }: Nodes) => {
  const answer = activity.answers.value.at(-1)
  const { value: problem } = activity.problem
  return (
    <>
      {nodes.some(({ release }) => release !== undefined) && <Releases nodes={nodes} />}
      {nodes.some(({ archive }) => archive !== undefined) && <Archive nodes={nodes} />}
      {problem !== "" && (
        <p class="stale bad">{`The state machines cannot be read: ${asSentence(problem)}`}</p>
      )}
      {answer?.machines.map((machine) => (
        <Machine key={machine.status.name} machine={machine} answer={answer} />
      ))}
    </>
  )
}

/** A node that is not up keeps the release of its last report. */
const Releases = ({ nodes }: Nodes) => (
  <section class="releases">
    <h2>Releases</h2>
    <ul>
      {nodes.map(({ id, release, state }) => (
        <li key={id}>
          <b>{id}</b> {release === undefined ? "–" : release.label}{" "}
          <code class="soft" title="API hash">
            {release?.apiHash}
          </code>
          {state !== "up" && <span class="soft">{` (${state})`}</span>}
        </li>
      ))}
    </ul>
  </section>
)

/** It comes from the nodes' reports, because the machines may not be readable while a migration runs. */
export const Migration = ({ nodes }: Nodes) =>
  nodes.some((node) => describeMigration(node) !== undefined) && (
    <section class="migration">
      <h2>Migration</h2>
      <ul>
        {nodes.map((node) => {
          const running = describeMigration(node)
          return running !== undefined && <li key={node.id} class="bad">{`${node.id} ${running}.`}</li>
        })}
        <li>Let it finish. A restart starts it over, and a rollback does not stop it.</li>
      </ul>
    </section>
  )

const describeLag = (lagMillis: number | undefined, isEstimated = false): string => {
  if (lagMillis === undefined) return "There is no report from a leader."
  if (isEstimated) return "The new leader has not read it yet, so recent writes may be missing."
  return lagMillis === 0
    ? "All writes are archived."
    : `The oldest unarchived write is ${(lagMillis / 1000).toFixed(1)} s old.`
}

const Archive = ({ nodes }: Nodes) => {
  const running = nodes.filter(({ state }) => state === "up").toSorted((a, b) => b.term - a.term)
  const leader = running.find(({ role }) => role === "Leader")
  return (
    <section class="archive">
      <h2>Archive</h2>
      <ul>
        <li>{describeLag(leader?.archive?.lagMillis ?? undefined, leader?.archive?.isLagEstimated)}</li>
        {running.map(
          ({ archive, id }) =>
            archive?.problem !== null && (
              <li
                key={id}
                class="bad"
              >{`${id}: ${archive?.problem ?? "it is running without an archive"}`}</li>
            )
        )}
        {running.some(({ archive }) => archive?.continuedMarker !== undefined) && (
          <li class="bad">Another cluster has restored this cluster's history. Stop one of the two.</li>
        )}
      </ul>
    </section>
  )
}

const describeSchema = ({ migrations, version }: MachineActivity["status"]): string => {
  if (migrations === undefined) return `version ${version}`
  const { applied, lastName } = migrations
  return `${counted(applied, "migration")} applied${lastName === null ? "" : `, up to ${lastName}`}`
}

const inactive = { Waiting: "is waiting until every member has it", Removed: "was removed" }

const Machine = (props: Props) => {
  const { commands, itemNames, last, size, status, tables } = props.machine
  const [isManaging, setManaging] = useState(false)
  const { count, paused } = status.schedule
  const hasSchedule = count > 0 || paused !== undefined
  const isActive = status.state === "Active"
  return (
    <section class="machine">
      <div class="title">
        <h2>
          {`${status.name} `}
          <span class="soft">{isActive ? describeSchema(status) : inactive[status.state]}</span>
        </h2>
        {isActive && size !== null && <Size {...size} />}
      </div>
      {isActive && <Alarms {...props} />}
      {isActive && (
        <div class="parts">
          {commands.length === 0 ? (
            <p class="soft">{`Only a leader counts commands, and ${props.answer.nodeId} has counted none since it started.`}</p>
          ) : (
            <Calls {...props} kind="commands" />
          )}
          {last.length > 0 && <Last {...props} />}
          {hasSchedule && <Schedule {...props} onManage={() => setManaging(true)} />}
          <OwnWork name={status.name} />
          {tables.length > 0 && <Tables {...props} />}
        </div>
      )}
      {isManaging && <ScheduleDialog status={status} names={itemNames} onClose={() => setManaging(false)} />}
    </section>
  )
}

const byteUnits = ["B", "KiB", "MiB", "GiB", "TiB"]

const formatBytes = (bytes: number): string => {
  const power = Math.max(
    0,
    byteUnits.findLastIndex((_, at) => bytes >= 1024 ** at)
  )
  return `${formatCount(bytes / 1024 ** power)} ${byteUnits[power]}`
}

const Size = ({ bytes, isPartial, quotaBytes }: NonNullable<MachineActivity["size"]>) => (
  <p>
    <b>{`${isPartial ? "over " : ""}${formatBytes(bytes)}`}</b>
    <span class="soft">
      {quotaBytes === null ? " of state" : ` of a quota of ${formatBytes(quotaBytes)}`}
    </span>
  </p>
)

/** Every item is overdue for a moment, and a job for as long as it runs. */
const minOverdueMillis = 1_000

const Alarms = ({ answer, machine: { isFull, status } }: Props) => {
  const { failedUpgrade, migrations, schedule, usage = {} } = status
  const { failingJobs, mostFailed: job, oldestOverdue, overdueMillis } = schedule
  const alarm = (text: string, error?: string | null) => (
    <p class="alarm">
      <span class="bad">{`${text} `}</span>
      {error !== undefined &&
        (answer.isRedacted ? "Only operators can see the error." : <code>{error}</code>)}
    </p>
  )
  const failedMigration = migrations?.failed.at(-1)
  const others = failingJobs > 1 ? `${formatCount(failingJobs)} jobs are failing. ` : ""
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
      {schedule.failed > 0 && alarm(`${counted(schedule.failed, "scheduled item")} failed permanently.`)}
      {Object.entries(usage).map(
        ([limit, share]) =>
          share >= almostFull && alarm(`It uses ${Math.round(100 * share)} % of its limit "${limit}".`)
      )}
      {isFull &&
        alarm("It has reached its quota. Commands that need space fail: delete data, or raise the quota.")}
      {job !== null &&
        alarm(`${others}Attempt ${job.attempts} of ${job.name} (${job.id}) has failed.`, job.lastError)}
      {oldestOverdue !== null && overdueMillis >= minOverdueMillis && (
        <p class="alarm">{`${oldestOverdue.name} is overdue by ${inTime(overdueMillis)}.`}</p>
      )}
    </>
  )
}

const Last = ({ answer, machine: { last } }: Props) => (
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
          <span class="bad">{error}</span>
          <span class="soft">{`${inShortTime(answer.atMillis - atMillis)} ago`}</span>
        </li>
      ))}
    </ol>
  </div>
)

const Tables = ({ machine: { status, tables } }: Props) => (
  <div class="tables">
    <h3>
      {counted(tables.length, "table")} <span class="soft">with row counts</span>
    </h3>
    <ul class="scrolls" tabIndex={0} aria-label={`Tables of ${status.name}`}>
      {tables.map(({ isPartial, name, rows }) => (
        <li key={name}>
          <b>{withWordBreaks(name)}</b> <span>{`${formatCount(rows)}${isPartial ? " or more" : ""}`}</span>
        </li>
      ))}
    </ul>
  </div>
)

const Schedule = ({
  answer,
  machine: { scheduled, status },
  onManage
}: Props & { readonly onManage: () => void }) => {
  const blocker = state.hello.value && findBlocker("manage the schedule", state.hello.value)
  const { bytes, count } = status.schedule
  return (
    <div class="schedule">
      <h3>
        Schedule <span class="soft">{`${counted(count, "item")}, ${formatBytes(bytes)}`}</span>
      </h3>
      <ol>
        {scheduled.map(({ attempts, dueMillis, id, key, kind, name, state: itemState }) => (
          <li key={id}>
            <b>{name}</b>
            <span class="data soft" title={key ?? ""}>
              {key}
            </span>
            <span class={attempts > 0 ? "bad" : "soft"}>
              {itemState !== "Pending"
                ? itemState.toLowerCase()
                : attempts > 0
                  ? "failing"
                  : kind === "Job" && "job"}
            </span>
            <span class="soft">
              {dueMillis > answer.atMillis
                ? `in ${inShortTime(dueMillis - answer.atMillis)}`
                : itemState !== "Failed" && itemState !== "Running" && "due"}
            </span>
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
