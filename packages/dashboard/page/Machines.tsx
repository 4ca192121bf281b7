/** The state machines, each with its version and its schedule. */
import type { Frame, Hello } from "@effect-raft/dashboard/internal/Contract"
import { useSignal } from "@preact/signals"
import { useEffect } from "preact/hooks"
import { get } from "./request.ts"
import { inFigures, inTime } from "./sentences.ts"

type Machines = NonNullable<Frame["machines"]>
type Machine = Machines[number]

/** Every item is overdue for a moment, and a job for as long as it runs. */
const minOverdueMillis = 1_000

export const Machines = ({
  machines,
  role
}: {
  readonly machines: Machines
  readonly role: Hello["role"]
}) => (
  <section class="machines">
    <h2>State machines</h2>
    <ul>
      {machines.map((machine) => (
        <Row key={machine.name} machine={machine} isOperator={role !== "reader" && role !== "writer"} />
      ))}
    </ul>
  </section>
)

const inactive = { Waiting: "waits until every member has it", Removed: "was removed" }

const Row = ({ isOperator, machine }: { readonly machine: Machine; readonly isOperator: boolean }) => {
  const { bytes, count, mostFailed, oldestOverdue, overdueMillis } = machine.schedule
  return (
    <li>
      <b>{machine.name}</b>
      {machine.state === "Active" ? (
        <>
          <span class="soft">{`version ${machine.version}`}</span>
          <span class="soft">
            {count === 0
              ? "nothing scheduled"
              : `${inFigures(count)} scheduled, ${formatBytes(bytes)} of 8 MiB`}
          </span>
          {oldestOverdue !== null && overdueMillis >= minOverdueMillis && (
            <span>{`${oldestOverdue.name} is overdue by ${inTime(overdueMillis)}`}</span>
          )}
        </>
      ) : (
        <span class="soft">{inactive[machine.state]}</span>
      )}
      {mostFailed !== null && <Failure machine={machine} job={mostFailed} isOperator={isOperator} />}
    </li>
  )
}

const formatBytes = (bytes: number): string =>
  bytes < 1024
    ? `${bytes} B`
    : bytes < 1024 ** 2
      ? `${Math.round(bytes / 1024)} KiB`
      : `${(bytes / 1024 ** 2).toFixed(1)} MiB`

/** Frames go to every reader, so they have no error messages. An operator's page asks the leader after each attempt. */
const Failure = (props: {
  readonly machine: Machine
  readonly job: NonNullable<Machine["schedule"]["mostFailed"]>
  readonly isOperator: boolean
}) => {
  const { isOperator, job, machine } = props
  const known = useSignal({ id: "", text: "" })
  useEffect(() => {
    const load = async () => {
      const answer = await get<{ readonly machines: Machines }>("/leader/machines", {})
      const found =
        "result" in answer ? answer.result.machines.find(({ name }) => name === machine.name) : undefined
      const { id, lastError } = found?.schedule.mostFailed ?? job
      known.value = {
        id,
        text: "problem" in answer ? `The error cannot be read: ${answer.problem}` : (lastError ?? "")
      }
    }
    if (isOperator) void load()
  }, [isOperator, job.id, job.attempts])
  const { failingJobs } = machine.schedule
  const others = failingJobs > 1 ? `${inFigures(failingJobs)} jobs are failing. ` : ""
  return (
    <p>
      <span class="bad">{`${others}Attempt ${job.attempts} of ${job.name} (${job.id}) has failed. `}</span>
      {isOperator
        ? known.value.id === job.id && <code>{known.value.text}</code>
        : "An operator sees its error."}
    </p>
  )
}
