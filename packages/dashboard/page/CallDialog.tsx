/**
 * The dialog in which an operator calls a command or query of one state machine. `Machines.tsx` opens it.
 *
 * It lists the methods, and starts each payload with an example that the node has derived from the Schema
 * (see `Examples.ts`). The payloads and the answers are kept until the page is reloaded, so an answer is not
 * lost if the user chooses another method or closes the dialog before it arrives.
 *
 * The operator calls either as an operator, who skips the methods' `allow` rules, or as a web user.
 */
import type { Method, methodsPath } from "@effect-raft/dashboard/internal/Contract"
import type { Answer as CallAnswer } from "@effect-raft/node/Admin"
import { type Signal, signal } from "@preact/signals"
import { useEffect, useState } from "preact/hooks"
import { ActionButton } from "./ActionButton.tsx"
import { call } from "./calls.ts"
import { asSentence, unambiguous } from "./format.ts"
import { withWordBreaks } from "./Methods.tsx"
import { Panel } from "./Panel.tsx"
import * as Request from "./request.ts"

const path: typeof methodsPath = "/call/methods"

interface FormState {
  /** What the user has typed; `undefined` as long as the payload is the example. */
  readonly typed: Signal<string | undefined>
  readonly lastCall: Signal<SentCall | undefined>
}

interface SentCall {
  /** The web user who has called; `undefined` for an operator. */
  readonly asUser: string | undefined
  readonly answer: Request.Answer<CallAnswer> | "waiting"
}

/**
 * The text of the field for a web user's id. All methods share it, so that one user can make several calls.
 */
const typedUser = signal("")

const forms = new Map<string, FormState>()

const formOf = ({ machine, name }: Method): FormState => {
  const key = JSON.stringify([machine, name])
  return forms.getOrInsertComputed(key, () => ({ typed: signal(undefined), lastCall: signal(undefined) }))
}

const hasFailed = (method: Method): boolean => {
  const answer = formOf(method).lastCall.value?.answer
  return typeof answer === "object" && ("problem" in answer || answer.result.isError)
}

const describeCaller = (asUser: string | undefined): string =>
  asUser === undefined ? "as an operator" : `as the web user ${unambiguous(asUser)}`

const indented = (json: unknown): string => JSON.stringify(json, undefined, 2)

export const CallDialog = ({
  machine,
  onClose
}: {
  readonly machine: string
  readonly onClose: () => void
}) => {
  const [answer, setAnswer] = useState<Request.Answer<{ readonly methods: ReadonlyArray<Method> }>>()
  const [chosen, choose] = useState<Method>()
  useEffect(() => void Request.get<{ readonly methods: ReadonlyArray<Method> }>(path, {}).then(setAnswer), [])
  const all = answer !== undefined && "result" in answer ? answer.result.methods : []
  const methods = all.filter((method) => method.machine === machine)
  const group = (title: string, members: ReadonlyArray<Method>) =>
    members.length > 0 && (
      <div role="group" aria-label={title}>
        <h3 class="soft">{title}</h3>
        {members.map((method) => (
          <button
            key={method.name}
            aria-current={method === chosen ? "true" : undefined}
            onClick={() => choose(method)}
          >
            {withWordBreaks(method.name)} {hasFailed(method) && <small>failed</small>}
          </button>
        ))}
      </div>
    )
  return (
    <Panel class="caller" title={`Call a method of ${machine}`} onClose={onClose}>
      {answer !== undefined && "problem" in answer ? (
        <div class="fill">
          <p class="failure" role="alert">{`The methods cannot be read: ${asSentence(answer.problem)}`}</p>
        </div>
      ) : (
        <div class="fill split">
          <div class="methods">
            {group(
              "Commands",
              methods.filter(({ isQuery }) => !isQuery)
            )}
            {group(
              "Queries",
              methods.filter(({ isQuery }) => isQuery)
            )}
          </div>
          {chosen === undefined ? (
            <p class="soft">{answer === undefined ? "Reading the methods…" : "Choose a method."}</p>
          ) : (
            <Form key={chosen.name} method={chosen} />
          )}
        </div>
      )}
    </Panel>
  )
}

const Form = ({ method }: { readonly method: Method }) => {
  const { example, isQuery, name, optional } = method
  const { lastCall, typed } = formOf(method)
  const asUser = typedUser.value === "" ? undefined : typedUser.value
  const payload = typed.value ?? indented(example)
  const optionalFields = Object.entries(optional).map(
    ([field, value]) => `"${field}": ${JSON.stringify(value)}`
  )
  const [wasWarned, setWarned] = useState(false)
  const send = async (): Promise<string | undefined> => {
    // An example is valid, but its values are made up. That of the store's `SetQuota` is one byte, for
    // example.
    const isMadeUp = !isQuery && typed.value === undefined && Object.keys(example).length > 0
    if (isMadeUp && !wasWarned) {
      setWarned(true)
      return "The payload is still the example, whose values are made up. Press the button again to send it."
    }
    lastCall.value = { asUser, answer: "waiting" }
    lastCall.value = { asUser, answer: await call(method, payload, asUser) }
    return undefined
  }
  return (
    <div class="form">
      <h3>
        {name} <span class="soft">{isQuery ? "only reads" : "changes the cluster's data"}</span>
      </h3>
      <textarea
        aria-label={`Payload of ${name}`}
        spellcheck={false}
        value={payload}
        onInput={({ currentTarget }) => {
          typed.value = currentTarget.value
        }}
      />
      {optionalFields.length > 0 && (
        <p class="soft">
          Optional: <code>{optionalFields.join(", ")}</code>
        </p>
      )}
      <UserField />
      <div class="save">
        <ActionButton
          class={isQuery ? "main" : "main harm"}
          isDisabled={lastCall.value?.answer === "waiting"}
          action={send}
        >
          {`Call ${name}`}
        </ActionButton>
        <button
          aria-disabled={typed.value === undefined}
          onClick={() => {
            typed.value = undefined
          }}
        >
          Reset
        </button>
      </div>
      <div class="fill" role="status" tabIndex={0} aria-label={`Answer of ${name}`}>
        {lastCall.value !== undefined && <Outcome name={name} {...lastCall.value} />}
      </div>
    </div>
  )
}

const UserField = () => (
  <div class="user">
    <label>
      As the web user
      <input
        autocomplete="off"
        spellcheck={false}
        placeholder="id"
        aria-describedby="user-hint"
        value={typedUser.value}
        onInput={({ currentTarget }) => {
          typedUser.value = currentTarget.value
        }}
      />
    </label>
    <p id="user-hint" class="soft">
      {typedUser.value === ""
        ? "Without an id, you call as an operator, and skip the allow rule."
        : "The method's allow rule must accept this user."}
    </p>
  </div>
)

/** It names the caller, because the field for the user may have changed since the call. */
const Outcome = ({ answer, asUser, name }: SentCall & { readonly name: string }) => {
  if (answer === "waiting") return <p class="soft">Waiting for the answer…</p>
  if ("problem" in answer) return <p class="failure">{asSentence(answer.problem)}</p>
  const { isError, value } = answer.result
  return (
    <div class={isError ? "failure" : ""}>
      <b>{isError ? `${name} has returned an error.` : `${name} has succeeded.`}</b>
      <p class="soft name">{`It was called ${describeCaller(asUser)}.`}</p>
      {value !== null && <pre>{indented(value)}</pre>}
    </div>
  )
}
