/**
 * The dialog in which an operator calls a command or query of one state machine. `Machines.tsx` opens it.
 *
 * It lists the methods, and starts each payload with an example that the node has derived from the Schema
 * (see `Examples.ts`). The payloads and the answers are kept until the page is reloaded, so an answer is not
 * lost if the user chooses another method or closes the dialog before it arrives.
 */
import type { Method, methodsPath } from "@effect-raft/dashboard/internal/Contract"
import type { Answer as CallAnswer } from "@effect-raft/node/Admin"
import { type Signal, signal } from "@preact/signals"
import { useEffect, useState } from "preact/hooks"
import { ActionButton } from "./ActionButton.tsx"
import { call } from "./calls.ts"
import { asSentence } from "./format.ts"
import { withWordBreaks } from "./Methods.tsx"
import { Panel } from "./Panel.tsx"
import * as Request from "./request.ts"

const path: typeof methodsPath = "/call/methods"

interface FormState {
  /** What the user has typed; `undefined` as long as the payload is the example. */
  readonly typed: Signal<string | undefined>
  /** The answer to the last call. */
  readonly answer: Signal<Request.Answer<CallAnswer> | "waiting" | undefined>
}

const forms = new Map<string, FormState>()

const formOf = ({ machine, name }: Method): FormState => {
  const key = JSON.stringify([machine, name])
  return forms.getOrInsertComputed(key, () => ({ typed: signal(undefined), answer: signal(undefined) }))
}

const hasFailed = (answer: FormState["answer"]["value"]): boolean =>
  typeof answer === "object" && ("problem" in answer || answer.result.isError)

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
            {withWordBreaks(method.name)} {hasFailed(formOf(method).answer.value) && <small>failed</small>}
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
  const { answer, typed } = formOf(method)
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
    answer.value = "waiting"
    answer.value = await call(method, payload)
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
      <div class="save">
        <ActionButton
          class={isQuery ? "main" : "main harm"}
          isDisabled={answer.value === "waiting"}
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
        <Outcome name={name} answer={answer.value} />
      </div>
    </div>
  )
}

const Outcome = ({
  answer,
  name
}: {
  readonly name: string
  readonly answer: FormState["answer"]["value"]
}) => {
  if (answer === undefined) return null
  if (answer === "waiting") return <p class="soft">Waiting for the answer…</p>
  if ("problem" in answer) return <p class="failure">{asSentence(answer.problem)}</p>
  const { isError, value } = answer.result
  return (
    <div class={isError ? "failure" : ""}>
      <b>{isError ? `${name} has returned an error.` : `${name} has succeeded.`}</b>
      {value !== null && <pre>{indented(value)}</pre>}
    </div>
  )
}
