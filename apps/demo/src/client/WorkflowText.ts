/** Workflows as text. Times are in UTC. */
import type { Details, Step, Summary } from "@effect-raft/cluster/RaftWorkflows"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import * as Table from "./Table.ts"

/** Errors and names come from applications, and must not break lines or control the terminal. */
const table = (rows: ReadonlyArray<ReadonlyArray<string>>): string =>
  Table.format(rows.map((row) => row.map((cell) => cell.replaceAll(/\p{Cc}+/gu, " "))))

const time = (millis: number): string =>
  Option.match(DateTime.make(millis), {
    onNone: () => String(millis),
    onSome: (at) => DateTime.formatIso(at).replace(/\.\d+Z$/, "Z")
  })

const took = ({ endedMillis, startedMillis }: Step | Summary): string =>
  endedMillis === null ? "-" : Duration.format(Duration.millis(Math.round(endedMillis - startedMillis)))

export const ofList = (workflows: ReadonlyArray<Summary>): string =>
  table([
    ["ID", "NAME", "STATE", "STARTED", "TOOK", "ERROR"],
    ...workflows.map((one) => [
      one.id,
      one.name,
      one.state,
      time(one.startedMillis),
      took(one),
      one.error ?? ""
    ])
  ])

const noteOf = ({ childId, dueMillis, error, result }: Step): string =>
  [childId, dueMillis === null ? null : `due ${time(dueMillis)}`, error ?? result]
    .filter((part) => part !== null)
    .join(" ")

export const ofDetails = (details: Details): string => {
  const { endedMillis, omittedSteps, parent, steps } = details
  const facts = {
    id: details.id,
    name: details.name,
    state: details.isInterrupting ? `${details.state}, being interrupted` : details.state,
    started: time(details.startedMillis),
    ended: endedMillis === null ? null : time(endedMillis),
    parent: parent && `${parent.name} ${parent.id}`,
    runner: `${details.runner ?? "none"} (shard ${details.shard})`,
    payload: details.payload,
    result: details.result,
    error: details.error
  }
  const head = table(
    Object.entries(facts).flatMap(([name, value]) => (value === null ? [] : [[name, value]]))
  )
  if (steps.length === 0) return head
  const rows = steps.map((one) => [
    one.name,
    one.kind,
    String(one.attempt),
    one.state,
    time(one.startedMillis),
    took(one),
    noteOf(one)
  ])
  const omitted = omittedSteps === 0 ? "" : `(${omittedSteps} earlier steps are not shown)\n`
  return `${head}\n\n${omitted}${table([["STEP", "KIND", "ATTEMPT", "STATE", "STARTED", "TOOK", "DETAILS"], ...rows])}`
}
