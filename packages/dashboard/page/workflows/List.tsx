/** All workflows: how many have failed, a filtered list, the storage and the runners. */
import type { Count, State, Summary } from "@effect-raft/workflows/RaftWorkflows"
import { formatCount, inShortTime } from "../sentences.ts"
import * as state from "../state.ts"
import { Runners, Storage } from "./Aside.tsx"
import * as data from "./data.ts"
import { Badge, Problem, takeFocus } from "./parts.tsx"
import { ages, type Filter, hrefOfList, hrefOfOne } from "./route.ts"
import { inDate, inDuration } from "./texts.ts"

const states: ReadonlyArray<State> = ["running", "suspended", "completed", "failed", "interrupted"]

const total = (counts: ReadonlyArray<Count>, wanted: string): number =>
  counts.reduce((sum, { count, state }) => sum + (wanted === "" || state === wanted ? count : 0), 0)

const headline = (counts: ReadonlyArray<Count>): string => {
  const failed = total(counts, "failed")
  if (counts.length === 0) return "No workflows are stored."
  if (failed === 0) return "No workflow has failed."
  return failed === 1 ? "One workflow has failed." : `${formatCount(failed)} workflows have failed.`
}

export const List = ({ filter }: { readonly filter: Filter }) => {
  const { value: overview } = data.overview
  const counts = overview?.counts ?? []
  return (
    <>
      <div class="verdict">
        <h1 ref={takeFocus} tabIndex={-1}>
          {overview === undefined ? "Workflows" : headline(counts)}
        </h1>
      </div>
      <Problem />
      <div class="workflows">
        <section aria-label="Workflows">
          <States counts={counts} filter={filter} />
          <Filters counts={counts} filter={filter} />
          <Rows filter={filter} />
        </section>
        {overview !== undefined && (
          <div>
            <Storage usage={overview.usage} />
            <Runners runners={overview.runners} />
          </div>
        )}
      </div>
    </>
  )
}

interface Choices {
  readonly counts: ReadonlyArray<Count>
  readonly filter: Filter
}

const States = ({ counts, filter }: Choices) => {
  const named = counts.filter(({ name }) => filter.name === "" || name === filter.name)
  return (
    <nav class="states" aria-label="States">
      {(["", ...states] as const).map((one) => (
        <a
          key={one}
          href={hrefOfList({ ...filter, state: one, cursor: "" })}
          aria-current={filter.state === one ? "true" : undefined}
        >
          <b class={one === "failed" && total(named, one) > 0 ? "bad" : ""}>
            {formatCount(total(named, one))}
          </b>{" "}
          {one === "" ? <span>All</span> : <Badge state={one} />}
        </a>
      ))}
    </nav>
  )
}

const Filters = ({ counts, filter }: Choices) => {
  const names = new Set([...counts.map(({ name }) => name), filter.name].filter((name) => name !== ""))
  const choose = (field: keyof Filter, value: string): void =>
    location.assign(hrefOfList({ ...filter, [field]: value, cursor: "" }))
  return (
    <div class="filters">
      <select
        aria-label="Name"
        value={filter.name}
        onChange={({ currentTarget }) => choose("name", currentTarget.value)}
      >
        <option value="">Any name</option>
        {Array.from(names, (name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
      <select
        aria-label="Started"
        value={filter.age}
        onChange={({ currentTarget }) => choose("age", currentTarget.value)}
      >
        <option value="">Any time</option>
        {Array.from(ages, ([age, { label }]) => (
          <option key={age} value={age}>
            {label}
          </option>
        ))}
      </select>
      <form
        role="search"
        onSubmit={(event) => {
          event.preventDefault()
          const id = event.currentTarget.querySelector("input")!.value.trim()
          if (id !== "") location.assign(hrefOfOne(id))
        }}
      >
        <input
          type="search"
          autocomplete="off"
          spellcheck={false}
          placeholder="Execution id"
          aria-label="Execution id"
        />
        <button>Find</button>
      </form>
    </div>
  )
}

const Rows = ({ filter }: { readonly filter: Filter }) => {
  const { value: page } = data.page
  const next = page?.next ?? null
  const go = (cursor: string): void => location.assign(hrefOfList({ ...filter, cursor }))
  return (
    <>
      <ol class="runs" aria-busy={page === undefined && data.problem.value === ""}>
        {page?.workflows.map((workflow) => (
          <Row key={workflow.id} workflow={workflow} />
        ))}
      </ol>
      {page?.workflows.length === 0 && <p class="soft none">No workflows match.</p>}
      {(filter.cursor !== "" || next !== null) && (
        <div class="answers">
          <button disabled={filter.cursor === ""} onClick={() => go("")}>
            Newest
          </button>
          {/* Not disabled while the next page is read: it would lose the focus. */}
          <button disabled={page?.next === null} onClick={() => next !== null && go(`${next}`)}>
            Older
          </button>
        </div>
      )}
    </>
  )
}

const Row = ({ workflow }: { readonly workflow: Summary }) => {
  const { endedMillis, error, id, name, startedMillis } = workflow
  return (
    <li>
      <a href={hrefOfOne(id)}>
        <b>{name}</b>
        <Badge state={workflow.state} />
        <span class={error === null ? "what soft" : "what"}>{error ?? id}</span>
        <span class="took soft">
          {endedMillis !== null && `took ${inDuration(endedMillis - startedMillis)}`}
        </span>
        <span class="age soft" title={inDate(startedMillis)}>
          {`${inShortTime(state.ageOf(startedMillis))} ago`}
        </span>
      </a>
    </li>
  )
}
