/**
 * The dialog behind a node's "···" button. The page renders one `NodeDialog`, and `Logs.tsx` shows it for a
 * node by calling {@link open}. It has two views:
 *
 * - The menu links to the node's own dashboard, and offers the changes that are possible for this node. In a
 *   local cluster, it can also cut and heal the node's links.
 * - The confirmation appears when the user has chosen a change of the members or of the leader. It names the
 *   node and explains the consequence. If the request succeeds, the dialog closes. Otherwise it stays open,
 *   and a notice says why.
 *
 * A _frame_ is the state of the cluster at one moment, and `hello` describes the members and what the server
 * can do (see `Contract.ts`).
 */
import type { Frame, Hello, Member } from "@effect-raft/dashboard/internal/Contract"
import { batch, signal } from "@preact/signals"
import { useLayoutEffect, useRef } from "preact/hooks"
import { ActionButton } from "./ActionButton.tsx"
import * as Actions from "./actions.ts"
import { isCut } from "./frames.ts"
import { followsLeader } from "./quorums.ts"
import { findBlocker } from "./sentences.ts"

/** A change of the members or of the leader, which the user must confirm before it is requested. */
interface Change {
  /** The text of its button and of the confirmation's title. It contains the id of the node. */
  readonly label: string
  readonly consequence: string
  /** Whether its button is styled as dangerous. */
  readonly isHarmful: boolean
  /**
   * Whether the change cannot succeed now. Its button then stays, disabled, so that the others don't move.
   */
  readonly isDisabled?: boolean
  readonly request: () => Actions.Outcome
}

/** The node that the dialog is about; `undefined` while the dialog is closed. */
const shownNodeId = signal<string | undefined>(undefined)
/** The change whose confirmation is shown; `undefined` in the menu. Only {@link open} resets it. */
const chosenChange = signal<Change | undefined>(undefined)
/** The change that was requested last, as long as its request has no answer. */
const pendingChange = signal<Change | undefined>(undefined)

/** Opens the dialog with the menu of a node. */
export const open = (id: string): void =>
  batch(() => {
    shownNodeId.value = id
    chosenChange.value = undefined
  })

const close = (): void => {
  shownNodeId.value = undefined
}

export const NodeDialog = ({ frame, hello }: { readonly frame: Frame; readonly hello: Hello }) => {
  const element = useRef<HTMLDialogElement>(null)
  const { value: id } = shownNodeId
  // The dialog must close as soon as it is empty. A notice that arrived in between would be removed with it.
  useLayoutEffect(() => {
    if (id === undefined) element.current?.close()
    else element.current?.showModal()
  }, [id])
  const member = hello.members.find((known) => known.id === id)
  const { value: change } = chosenChange
  return (
    <dialog ref={element} aria-labelledby="dialog-title" onClose={close}>
      {id !== undefined &&
        (change === undefined ? (
          <Menu id={id} member={member} frame={frame} hello={hello} />
        ) : (
          <Confirmation change={change} />
        ))}
    </dialog>
  )
}

const requestChange = async (change: Change): Actions.Outcome => {
  pendingChange.value = change
  const problem = await change.request()
  // While the request was running, the user may have closed the dialog, opened it again, and chosen or even
  // requested another change. This answer must not affect that one.
  if (pendingChange.value === change) pendingChange.value = undefined
  if (problem !== undefined) return `${change.label}: ${problem}`
  if (chosenChange.value === change) close()
  return undefined
}

/**
 * A `ref` that focuses an element when it appears. The confirmation needs it because it replaces the menu,
 * including the button that had the focus.
 */
const focusOnMount = (element: HTMLElement | null): void => element?.focus()

const Confirmation = ({ change }: { readonly change: Change }) => {
  const isWaiting = pendingChange.value === change
  return (
    <>
      <h2 id="dialog-title">{`${change.label}?`}</h2>
      <p>{change.consequence}</p>
      <div class="answers">
        <button ref={focusOnMount} onClick={close}>
          {isWaiting ? "Close" : "Cancel"}
        </button>
        <ActionButton class={change.isHarmful ? "main harm" : "main"} action={() => requestChange(change)}>
          {change.label}
        </ActionButton>
      </div>
      {isWaiting && (
        <p class="soft" role="status">
          The request was sent to the leader, which may still make the change after you close this dialog.
        </p>
      )}
    </>
  )
}

const Menu = (props: {
  readonly id: string
  readonly member: Member | undefined
  readonly frame: Frame
  readonly hello: Hello
}) => {
  const { frame, hello, id, member } = props
  // If this user may not make changes, a sentence that says why replaces their buttons.
  const blocker = findBlocker("change the members and the leader", hello)
  const changes = blocker === undefined ? possibleChanges(id, member, frame) : []
  const canCutLinks = hello.hasFaults && !hello.hasFixedLinks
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
      {changes.map((change) => (
        <button
          key={change.label}
          class={change.isHarmful ? "harm" : ""}
          disabled={change.isDisabled}
          onClick={() => {
            chosenChange.value = change
          }}
        >
          {change.label}
        </button>
      ))}
      {canCutLinks && others.length > 0 && (
        <fieldset>
          <legend>{`Links of ${id}`}</legend>
          {others.map((other) => {
            const wasCut = isCut(frame.cut, id, other)
            return (
              <ActionButton
                key={other}
                class={wasCut ? "" : "harm"}
                action={() => Actions.toggleLink(id, other, wasCut)}
              >
                {`${wasCut ? "Heal" : "Cut"} ${id} – ${other}`}
              </ActionButton>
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

/**
 * The changes that the menu offers for a node. There are none for a node that is not a member, or that is in
 * the middle of joining or leaving the voters.
 */
const possibleChanges = (id: string, member: Member | undefined, frame: Frame): ReadonlyArray<Change> => {
  const isOutOfReach = !followsLeader(frame, id)
  const lead: Change = {
    label: `Let ${id} lead`,
    consequence: `The leader stops accepting writes until ${id} has caught up, then transfers leadership. Writes pause for a few milliseconds.`,
    isHarmful: false,
    isDisabled: isOutOfReach,
    request: () => Actions.transferLeadership(id)
  }
  const promote: Change = {
    label: `Make ${id} a voter`,
    consequence: `${id} counts toward the majority as soon as the leader has written this change.`,
    isHarmful: false,
    isDisabled: isOutOfReach,
    request: () => Actions.changeMembers({ _tag: "Promote", nodeId: id })
  }
  const demote: Change = {
    label: `Make ${id} a learner`,
    consequence: `${id} keeps receiving the log, but no longer counts toward the majority.`,
    isHarmful: true,
    request: () => Actions.changeMembers({ _tag: "Demote", nodeId: id })
  }
  const remove: Change = {
    label: `Remove ${id}`,
    consequence: `${id} will no longer belong to the cluster. Its process and its data remain until you delete them.`,
    isHarmful: true,
    request: () => Actions.changeMembers({ _tag: "Remove", nodeId: id })
  }
  if (member?.membership === "voter") return [lead, demote, remove]
  return member?.membership === "learner" ? [promote, remove] : []
}
