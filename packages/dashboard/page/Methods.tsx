/**
 * The dashboard's tables of statistics for a state machine's commands, queries and SQL statements.
 * `Machines.tsx` places them in each state machine's section.
 *
 * The numbers come from two nodes (see `activity.ts`). Only a leader counts commands, so those come from the
 * leader. Every node runs its own queries, so queries and statements come from the node that serves the
 * page.
 */
import type { Activity, MachineActivity } from "@effect-raft/dashboard/internal/Contract"
import * as activity from "./activity.ts"
import { counted, formatCount, inMillis } from "./format.ts"

export interface MachineProps {
  readonly machine: MachineActivity
  /** The answer that contains `machine`. It says which node has reported the numbers, and when. */
  readonly answer: Activity
}

/** Lets a long name in snake_case or CamelCase wrap between its words. */
export const withWordBreaks = (name: string) =>
  name.split(/(?<=_)|(?<=[a-z])(?=[A-Z])/).flatMap((word, index) => [word, <wbr key={index} />])

const orDash = (value: number | null, format: (value: number) => string) =>
  value === null ? "–" : format(value)

const TableHead = ({ names }: { readonly names: ReadonlyArray<string> }) => (
  <thead>
    <tr>
      {names.map((name) => (
        <th key={name} scope="col">
          {name}
        </th>
      ))}
    </tr>
  </thead>
)

/**
 * A table with a row for each command, or for each query. The column "failed" adds up two counts. For a
 * command, `errors` are those that it declares, and `defects` are exceptions. For a query, `errors` are calls
 * that were denied, and `defects` are calls that failed.
 */
export const Calls = ({
  answer,
  kind,
  machine
}: MachineProps & { readonly kind: "commands" | "queries" }) => (
  <div class={kind}>
    <h3>
      {counted(machine[kind].length, kind === "commands" ? "command" : "query", kind)}{" "}
      <span class="soft">
        {kind === "commands"
          ? `answered by ${answer.nodeId} as the leader`
          : `run by ${answer.nodeId} since it started`}
      </span>
    </h3>
    <div class="scrolls" tabIndex={0} role="group" aria-label={`The ${kind} of ${machine.status.name}`}>
      <table>
        <TableHead names={["name", "per second", "p50", "p99", "calls", "failed"]} />
        <tbody>
          {machine[kind].map(({ count, defects, errors, name, p50Millis, p99Millis }) => (
            <tr key={name}>
              <th scope="row">{withWordBreaks(name)}</th>
              <td>{orDash(activity.rateOf(machine.status.name, kind, name), formatCount)}</td>
              <td>{orDash(p50Millis, inMillis)}</td>
              <td>{orDash(p99Millis, inMillis)}</td>
              <td>{formatCount(count)}</td>
              <td class={errors + defects === 0 ? "soft" : ""}>
                {formatCount(errors + defects)}
                {defects > 0 && <small class="bad">{`${formatCount(defects)} threw`}</small>}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  </div>
)

/**
 * A table of the SQL statements that have taken the most time. A slow statement can be moved to a child
 * process, and the column "in child process" counts those runs. Their rows are missing from `rows`, which is
 * then shown with a "+".
 */
const Statements = ({ answer, machine: { statements, status } }: MachineProps) => (
  <div class="statements">
    <h3>
      Statements <span class="soft">{`on ${answer.nodeId} by total time; open one for its plan`}</span>
    </h3>
    <div class="scrolls" tabIndex={0} role="group" aria-label={`Statements of ${status.name}`}>
      <table>
        <TableHead
          names={["method and statement", "total", "calls", "mean", "longest", "rows", "in child process"]}
        />
        <tbody>
          {statements.map(({ calls, childRuns, maxMillis, method, plan, rows, text, totalMillis }) => (
            <tr key={`${method} ${text}`}>
              <th scope="row">
                <details>
                  <summary>
                    <b>{method}</b> <code>{text}</code>
                  </summary>
                  <pre>{plan}</pre>
                </details>
              </th>
              <td>{inMillis(totalMillis)}</td>
              <td>{formatCount(calls)}</td>
              <td>{inMillis(totalMillis / Math.max(1, calls))}</td>
              <td>{inMillis(maxMillis)}</td>
              <td>{`${formatCount(rows)}${childRuns > 0 ? "+" : ""}`}</td>
              <td class={childRuns === 0 ? "soft" : ""}>{formatCount(childRuns)}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  </div>
)

/**
 * The queries and SQL statements that the node which serves the page has run for the state machine `name`.
 */
export const QueriesAndStatements = ({ name }: { readonly name: string }) => {
  const answer = activity.ownAnswers.value.at(-1)
  const machine = answer?.machines.find(({ status }) => status.name === name)
  if (answer === undefined || machine === undefined) return null
  return (
    <>
      {machine.queries.length > 0 && <Calls answer={answer} machine={machine} kind="queries" />}
      {machine.statements.length > 0 && <Statements answer={answer} machine={machine} />}
    </>
  )
}
