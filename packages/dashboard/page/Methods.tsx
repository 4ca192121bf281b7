/** The figures of a machine's commands, queries and SQL statements. */
import type { Activity, MachineActivity } from "@effect-raft/dashboard/internal/Contract"
import * as activity from "./activity.ts"
import { counted, formatCount, inMillis } from "./sentences.ts"

export interface Props {
  readonly machine: MachineActivity
  readonly answer: Activity
}

/** Lets a long name in snake_case or CamelCase wrap between its words. */
export const withWordBreaks = (name: string) =>
  name.split(/(?<=_)|(?<=[a-z])(?=[A-Z])/).flatMap((word, at) => [word, <wbr key={at} />])

const orDash = (value: number | null, format: (value: number) => string) =>
  value === null ? "–" : format(value)

const Head = ({ names }: { readonly names: ReadonlyArray<string> }) => (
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

export const Calls = ({ answer, kind, machine }: Props & { readonly kind: "commands" | "queries" }) => (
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
        <Head names={["name", "per second", "p50", "p99", "calls", "failed"]} />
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

const Statements = ({ answer, machine: { statements, status } }: Props) => (
  <div class="statements">
    <h3>
      Statements <span class="soft">{`on ${answer.nodeId} by total time; open one for its plan`}</span>
    </h3>
    <div class="scrolls" tabIndex={0} role="group" aria-label={`Statements of ${status.name}`}>
      <table>
        <Head names={["method and statement", "total", "calls", "mean", "longest", "rows", "in child"]} />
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

/** The queries and statements that the serving node has run for a machine. */
export const OwnWork = ({ name }: { readonly name: string }) => {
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
