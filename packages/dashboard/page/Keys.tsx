/** The keys, and one of them with its earlier values. */
import { leaderOf, committedMillis } from "./frames.ts"
import { colourOf } from "./picture/shapes.tsx"
import { inShortTime } from "./sentences.ts"
import { termOf } from "./squares.ts"
import * as state from "./state.ts"
import * as store from "./store.ts"

interface Permissions {
  /** Why keys cannot be changed here; `undefined` if they can. */
  readonly blocker: string | undefined
}

export const Keys = ({ blocker }: Permissions) => {
  const { value: name } = store.key
  return (
    <section class="store">
      <List blocker={blocker} />
      <div>
        {name === undefined ? <p class="soft">Choose a key.</p> : <Editor name={name} blocker={blocker} />}
      </div>
    </section>
  )
}

/** How long ago a revision was written; empty if that was before the frames that the page has. */
const ageOf = (revision: number): string => {
  const atMillis = committedMillis(state.frames.value, revision)
  if (atMillis === undefined) return ""
  const age = state.ageOf(atMillis)
  return age < 1_000 ? "now" : inShortTime(age)
}

const List = ({ blocker }: Permissions) => {
  const { value: list } = store.list
  const { value: search } = store.search
  const entries = list?.entries ?? []
  const isReadOnly = blocker !== undefined
  const isNew =
    !isReadOnly && search !== "" && list !== undefined && !entries.some(({ key }) => key === search)
  const purpose = isReadOnly ? "Find a key" : "Find a key, or name a new one"
  return (
    <div>
      <h2>Keys</h2>
      <form
        role="search"
        onSubmit={(event) => {
          event.preventDefault()
          if (search !== "") store.open(search)
        }}
      >
        <input
          class="find"
          type="search"
          autocomplete="off"
          spellcheck={false}
          placeholder={purpose}
          aria-label={purpose}
          value={search}
          onInput={({ currentTarget }) => {
            store.search.value = currentTarget.value
          }}
        />
      </form>
      <ol class="keys">
        {isNew && (
          <li>
            <Row name={search} value="a new key" age="" />
          </li>
        )}
        {entries.map((entry) => (
          <li key={entry.key}>
            <Row
              name={entry.key}
              value={store.beginningOf(store.valueOf(entry))}
              age={ageOf(entry.revision)}
            />
          </li>
        ))}
      </ol>
      {list !== undefined && list.count > entries.length && (
        <p class="soft">{`${entries.length} of ${list.count.toLocaleString("en")}`}</p>
      )}
      {list?.count === 0 && search === "" && (
        <p class="soft">{`There are no keys yet.${isReadOnly ? "" : " Name the first one above."}`}</p>
      )}
    </div>
  )
}

const Row = ({
  age,
  name,
  value
}: {
  readonly name: string
  readonly value: string
  readonly age: string
}) => (
  <button
    class="row"
    aria-current={store.key.value === name ? "true" : undefined}
    onClick={() => store.open(name)}
  >
    <b>{store.labelOf(name)}</b>
    <span>{value}</span>
    <span class="soft">{age}</span>
  </button>
)

/** Browsers need seconds to show a much longer text. */
const maxLength = 100_000

const hintOf = (value: store.Value): string => {
  if ("base64" in value) return "This value is not text, so it cannot be changed here."
  const { length } = value.value
  return length <= maxLength
    ? ""
    : `This value has ${length.toLocaleString("en")} characters. Only the beginning is shown, so it cannot be changed here.`
}

const Editor = ({ name, blocker }: Permissions & { readonly name: string }) => {
  const { value: current } = store.current
  const value = store.draft.value ?? (current === undefined ? { value: "" } : store.valueOf(current))
  const hint = hintOf(value)
  return (
    <>
      <h2 class="name">{store.labelOf(name)}</h2>
      <div class="one">
        <div>
          <textarea
            aria-label={`Value of ${store.labelOf(name)}`}
            spellcheck={false}
            // Not only read-only: the Tab key would stop here, and what is typed would be lost.
            disabled={!store.isRead.value}
            readOnly={blocker !== undefined || hint !== ""}
            value={store.textOf(value, maxLength)}
            onInput={({ currentTarget }) => store.type(currentTarget.value)}
          />
          {blocker === undefined && <Save />}
          <p class="soft" role="status">
            {store.report.value || blocker || hint || (store.draft.value !== undefined && "Not saved yet.")}
          </p>
        </div>
        <Versions />
      </div>
    </>
  )
}

const Save = () => {
  const { value: current } = store.current
  const isReady = store.isRead.value && !store.isChanging.value
  return (
    <div class="save">
      <label>
        <input
          type="checkbox"
          checked={store.isCareful.value}
          onChange={({ currentTarget }) => {
            store.isCareful.value = currentTarget.checked
          }}
        />
        Only if it has not changed since it was read
      </label>
      <button disabled={!isReady || current === undefined} onClick={() => void store.remove()}>
        Delete
      </button>
      <button
        class="main"
        disabled={!isReady || (store.draft.value === undefined && current !== undefined)}
        onClick={() => void store.save()}
      >
        Save
      </button>
    </div>
  )
}

const Versions = () => {
  const { value: versions } = store.versions
  const { value: frame } = state.frame
  const leader = frame === undefined ? undefined : leaderOf(frame)
  return (
    <div>
      <h3 class="soft">Its values, with their revisions</h3>
      {versions.length === 0 && <p class="soft">{store.isRead.value ? "None yet" : "Not read yet"}</p>}
      <ol class="versions">
        {versions.map(({ entry, revision }) => {
          const term = leader === undefined ? undefined : termOf(leader, revision)
          const value = entry === undefined ? undefined : store.valueOf(entry)
          return (
            <li key={revision} class={term === undefined ? "old" : colourOf(term)}>
              <span class="point" />
              {value === undefined ? (
                <span class="soft">deleted</span>
              ) : (
                <button class="link-button" title="Put it into the editor" onClick={() => store.write(value)}>
                  {store.beginningOf(value) || "empty"}
                </button>
              )}
              <span class="soft">{ageOf(revision)}</span>
              <span class="soft">{revision.toLocaleString("en")}</span>
            </li>
          )
        })}
      </ol>
    </div>
  )
}
