/**
 * More about one node, in a dialog: its own page, its links, and what an operator can change. Changes of the
 * members and of the leader ask first, and the question names the node.
 */
import type { Frame, Hello, Member } from "@effect-raft/dashboard/internal/Contract"
import { batch, signal } from "@preact/signals"
import { useEffect, useRef } from "preact/hooks"
import * as Actions from "./actions.ts"
import { isCut, leaderOf } from "./frames.ts"
import type { Answer } from "./request.ts"
import { asSentence, findBlocker } from "./sentences.ts"

interface Question {
  /** What the button says, with the name of the node. */
  readonly name: string
  readonly consequence: string
  readonly isHarm: boolean
  readonly act: () => Promise<Answer<unknown>>
}

const node = signal<string | undefined>(undefined)
const question = signal<Question | undefined>(undefined)
/** The question whose change was requested, and has no answer yet. */
const requested = signal<Question | undefined>(undefined)
/** Why the change was refused. */
const problem = signal("")

export const open = (id: string): void =>
  batch(() => {
    node.value = id
    question.value = undefined
    problem.value = ""
  })

const close = (): void => {
  node.value = undefined
}

/** The button that was pressed is gone when the question appears. */
const focus = (element: HTMLElement | null): void => element?.focus()

const answerYes = async (asked: Question): Promise<void> => {
  problem.value = ""
  requested.value = asked
  const answer = await asked.act()
  if (requested.value === asked) requested.value = undefined
  // Meanwhile the dialog may have been closed, and opened for something else.
  if (question.value !== asked) return
  if ("problem" in answer) problem.value = asSentence(answer.problem)
  else close()
}

export const NodeDialog = ({ frame, hello }: { readonly frame: Frame; readonly hello: Hello }) => {
  const element = useRef<HTMLDialogElement>(null)
  const { value: id } = node
  useEffect(() => {
    if (id === undefined) element.current?.close()
    else element.current?.showModal()
  }, [id])
  const member = hello.members.find((known) => known.id === id)
  const { value: asked } = question
  const isWaiting = asked !== undefined && requested.value === asked
  return (
    <dialog ref={element} aria-labelledby="dialog-title" onClose={close}>
      {id !== undefined &&
        (asked === undefined ? (
          <Choice id={id} member={member} frame={frame} hello={hello} />
        ) : (
          <>
            <h2 id="dialog-title">{`${asked.name}?`}</h2>
            <p>{asked.consequence}</p>
            <p class="bad" role="alert">
              {problem.value}
            </p>
            {isWaiting && (
              <p class="soft" role="status">
                The request was sent to the leader, which may still make the change after you close this
                dialog.
              </p>
            )}
            <div class="answers">
              <button ref={focus} onClick={close}>
                {isWaiting ? "Close" : "Cancel"}
              </button>
              <button
                class={asked.isHarm ? "main harm" : "main"}
                disabled={isWaiting}
                onClick={() => void answerYes(asked)}
              >
                {asked.name}
              </button>
            </div>
          </>
        ))}
    </dialog>
  )
}

const Choice = (props: {
  readonly id: string
  readonly member: Member | undefined
  readonly frame: Frame
  readonly hello: Hello
}) => {
  const { frame, hello, id, member } = props
  const blocker = findBlocker("change the members and the leader", hello)
  const questions = blocker === undefined ? questionsOf(id, member, frame) : []
  const others = frame.nodes.filter((other) => other.id !== id).map((other) => other.id)
  return (
    <>
      <h2 id="dialog-title">{id}</h2>
      {member?.url != null && hello.servedBy !== id && (
        <p>
          <a href={member.url}>{`The page of ${id}`}</a>
        </p>
      )}
      {blocker !== undefined && <p class="soft">{blocker}</p>}
      {questions.map((next) => (
        <button
          key={next.name}
          class={next.isHarm ? "harm" : ""}
          onClick={() => {
            question.value = next
          }}
        >
          {next.name}
        </button>
      ))}
      {hello.hasFaults && !hello.hasFixedLinks && others.length > 0 && (
        <fieldset>
          <legend>{`Links of ${id}`}</legend>
          {others.map((other) => {
            const wasCut = isCut(frame.cut, id, other)
            return (
              <button
                key={other}
                class={wasCut ? "" : "harm"}
                onClick={() => void Actions.toggle(id, other, wasCut)}
              >
                {`${wasCut ? "Heal" : "Cut"} ${id} – ${other}`}
              </button>
            )
          })}
        </fieldset>
      )}
      <div class="answers">
        <button onClick={close}>Close</button>
      </div>
    </>
  )
}

const questionsOf = (id: string, member: Member | undefined, frame: Frame): ReadonlyArray<Question> => {
  const mayLead =
    leaderOf(frame)?.id !== id && frame.nodes.some((node) => node.id === id && node.state === "up")
  const lead: Question = {
    name: `Let ${id} lead`,
    consequence: `The leader stops accepting writes until ${id} has caught up, then transfers leadership. Writes pause for a few milliseconds.`,
    isHarm: false,
    act: () => Actions.transferLeadership(id)
  }
  const promote: Question = {
    name: `Make ${id} a voter`,
    consequence: `${id} counts toward the majority as soon as the leader has written this change.`,
    isHarm: false,
    act: () => Actions.changeMembers({ _tag: "Promote", nodeId: id })
  }
  const demote: Question = {
    name: `Make ${id} a learner`,
    consequence: `${id} keeps receiving the log, but no longer counts toward the majority.`,
    isHarm: true,
    act: () => Actions.changeMembers({ _tag: "Demote", nodeId: id })
  }
  const remove: Question = {
    name: `Remove ${id}`,
    consequence: `${id} will no longer belong to the cluster. Its process and its data remain until you delete them.`,
    isHarm: true,
    act: () => Actions.changeMembers({ _tag: "Remove", nodeId: id })
  }
  if (member?.membership === "voter") return mayLead ? [lead, demote, remove] : [demote, remove]
  return member?.membership === "learner" ? [promote, remove] : []
}
