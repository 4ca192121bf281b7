/**
 * The dashboard's browser for the key-value store: a searchable list of keys, and an editor for the chosen
 * key with its earlier values. This file only renders. `store.ts` holds the state and makes the requests, and
 * the outcome of a change appears under the editor.
 *
 * A value's _revision_ is the log index of the entry that wrote it. That lets the page look up the value's
 * age and term in the _frames_, the recent states of the cluster that the server has sent (see `frames.ts`).
 */
import { ActionButton } from "./ActionButton.tsx"
import { leaderOf, committedMillis } from "./frames.ts"
import { pageSize } from "./kvRequests.ts"
import { beginningOf, valueOf } from "./kvValues.ts"
import { Pager } from "./Panel.tsx"
import { colourOf } from "./picture/shapes.tsx"
import { asSentence, inShortTime, unambiguous } from "./format.ts"
import { termOf } from "./squares.ts"
import * as state from "./state.ts"
import * as store from "./store.ts"

interface Permissions {
  /** Why keys cannot be changed here; `undefined` if they can. */
  readonly blocker: string | undefined
}

export const Keys = ({ blocker }: Permissions) => {
  const { value: name } = store.openKey
  return (
    <section class="store">
      <KeyList blocker={blocker} />
      <div>
        {name === undefined ? (
          <p class="soft">Choose a key.</p>
        ) : (
          <Editor key={name} name={name} blocker={blocker} />
        )}
        <Unfinished />
      </div>
    </section>
  )
}

/**
 * Says how long ago a revision was written. Returns "" if it is older than the frames that the page has kept.
 */
const formatAge = (revision: number): string => {
  const atMillis = committedMillis(state.frames.value, revision)
  if (atMillis === undefined) return ""
  const ageMillis = state.ageOf(atMillis)
  return ageMillis < 1_000 ? "now" : inShortTime(ageMillis)
}

/**
 * The search field, and a page of the keys that begin with its text. The field also creates keys, because the
 * editor opens the key that it names. If there is no such key, an extra row stands for it.
 */
const KeyList = ({ blocker }: Permissions) => {
  const { value: list } = store.list
  const { value: search } = store.search
  const entries = list?.entries ?? []
  const isReadOnly = blocker !== undefined
  // Only a current list proves that a key does not exist.
  const isCurrent = list !== undefined && store.listProblem.value === ""
  const skipped = store.pageIndex.value * pageSize
  const isMissing = isCurrent && skipped === 0 && !entries.some(({ key }) => key === search)
  const offersNewKey = !isReadOnly && search !== "" && isMissing
  const hasNext = list?.next != null
  const searchLabel = isReadOnly ? "Find keys by prefix" : "Find keys by prefix, or name a new one"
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
          placeholder={searchLabel}
          aria-label={searchLabel}
          value={search}
          onInput={({ currentTarget }) => store.find(currentTarget.value)}
        />
      </form>
      <ListStatus />
      <ol key={skipped} class="keys">
        {offersNewKey && (
          <li>
            <KeyRow name={search} value="a new key" age="" />
          </li>
        )}
        {entries.map((entry) => (
          <li key={entry.key}>
            <KeyRow name={entry.key} value={beginningOf(valueOf(entry))} age={formatAge(entry.revision)} />
          </li>
        ))}
      </ol>
      {(skipped > 0 || hasNext) && (
        <Pager
          skipped={skipped}
          shown={entries.length}
          total={skipped + (list?.count ?? 0)}
          hasNext={hasNext}
          onTurn={store.turnPage}
        />
      )}
      {isMissing && list.count === 0 && <p class="soft">{describeEmptyList(search, isReadOnly)}</p>}
    </div>
  )
}

const describeEmptyList = (search: string, isReadOnly: boolean): string => {
  if (search !== "") return "No key begins with this text."
  return isReadOnly ? "There are no keys yet." : "There are no keys yet. Name the first one above."
}

/** Says why the list is missing, or why it may be out of date. */
const ListStatus = () => {
  const hasList = store.list.value !== undefined
  const { value: problem } = store.listProblem
  if (problem === "") return hasList ? null : <p class="soft">Searching…</p>
  const consequence = hasList ? "This list may be out of date" : "The keys cannot be read"
  return <p class="failure" role="alert">{`${consequence}: ${asSentence(problem)}`}</p>
}

const KeyRow = ({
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
    aria-current={store.openKey.value === name ? "true" : undefined}
    onClick={() => store.open(name)}
  >
    <b>{unambiguous(name)}</b>
    <span>{value}</span>
    <span class="soft">{age}</span>
  </button>
)

const Editor = ({ name, blocker }: Permissions & { readonly name: string }) => {
  const { problem: valueProblem, text } = store.editor.value
  const hint = blocker ?? valueProblem ?? (store.draft.value === undefined ? undefined : "Not saved yet.")
  const { value: status } = store.status
  return (
    <>
      <h2 class="name">{unambiguous(name)}</h2>
      <div class="one">
        <div>
          <textarea
            aria-label={`Value of ${unambiguous(name)}`}
            spellcheck={false}
            // The field is disabled until the key has been read. If it were only read-only, the Tab key
            // would stop here, and whatever the user typed would be lost.
            disabled={!store.isRead.value}
            readOnly={blocker !== undefined || valueProblem !== undefined}
            value={text}
            onInput={({ currentTarget }) => store.editText(currentTarget.value)}
          />
          {blocker === undefined && <SaveControls name={name} />}
          <p class={status?._tag === "Failure" ? "failure" : "soft"} role="status">
            {status?.text ?? hint}
          </p>
        </div>
        <Versions />
      </div>
    </>
  )
}

const SaveControls = ({ name }: { readonly name: string }) => {
  const { value: current } = store.current
  const isReady = store.isRead.value && !store.isChanging.value
  // A key that does not exist can be saved without a draft, which creates it with an empty value.
  const hasSomethingToSave = store.draft.value !== undefined || current === undefined
  return (
    <div class="save">
      <label>
        <input
          type="checkbox"
          checked={store.isConditional.value}
          onChange={({ currentTarget }) => {
            store.isConditional.value = currentTarget.checked
          }}
        />
        Only if it has not changed since it was read
      </label>
      <ActionButton class="harm" isDisabled={!isReady || current === undefined} action={store.remove}>
        Delete
      </ActionButton>
      <ActionButton class="main" isDisabled={!isReady || !hasSomethingToSave} action={store.save}>
        Save
      </ActionButton>
      <button
        class="harm"
        aria-disabled={store.draft.value === undefined}
        onClick={() => store.discard(name)}
      >
        Discard
      </button>
    </div>
  )
}

/**
 * Lists the drafts and the failed changes of the keys that are not open, which would otherwise be forgotten.
 */
const Unfinished = () => (
  <div class="unfinished" aria-live="polite">
    {store.unfinished.value.map(({ failure, name }) => (
      <p key={name} class={failure === undefined ? "soft" : "failure"}>
        <button class="link-button name" onClick={() => store.open(name)}>
          {`Open ${unambiguous(name)}`}
        </button>{" "}
        {failure ?? "Not saved yet."}
      </p>
    ))}
  </div>
)

/**
 * The recent values of the chosen key, newest first. A click on one copies it into the editor without saving
 * it. Each has the colour of the term in which it was written, if the leader's frame still lists that term.
 */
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
          const value = entry === undefined ? undefined : valueOf(entry)
          return (
            <li key={revision} class={term === undefined ? "old" : colourOf(term)}>
              <span class="point" />
              {value === undefined ? (
                <span class="soft">deleted</span>
              ) : (
                <button
                  class="link-button"
                  title="Put it into the editor"
                  onClick={() => store.editValue(value)}
                >
                  {beginningOf(value) || "empty"}
                </button>
              )}
              <span class="soft">{formatAge(revision)}</span>
              <span class="soft">{revision.toLocaleString("en")}</span>
            </li>
          )
        })}
      </ol>
    </div>
  )
}
