/**
 * Keeps a click from reaching a destructive button (class `harm`) at which the user has not aimed.
 *
 * The layout keeps such buttons in place while the cluster changes. But some changes cannot be avoided: a new
 * node needs a row, and "Start" becomes "Kill" when `effect-raft up --restart` starts the node. So the page
 * remembers the _aim_, the button on which the mouse has come to rest. If another button is there at the
 * click, or the same one with another label, the user gets a notice instead, and must press again.
 */
import * as Notice from "./notice.ts"

interface Aim {
  readonly x: number
  readonly y: number
  readonly button: Element | null
  readonly label: string | undefined
}

/** A hand that rests on a mouse moves it by up to this much, without aiming at anything new. */
const tremorPixels = 4

const aimOf = ({ clientX: x, clientY: y, target }: PointerEvent): Aim => {
  const button = target instanceof Element ? target.closest("button") : null
  return { x, y, button, label: button?.ariaLabel ?? button?.textContent }
}

export const start = (): void => {
  /** `undefined` until the mouse has moved. */
  let aim: Aim | undefined

  addEventListener("pointermove", (event) => {
    const hasMoved =
      aim === undefined || Math.hypot(event.clientX - aim.x, event.clientY - aim.y) > tremorPixels
    if (hasMoved) aim = aimOf(event)
  })

  const checkClick = (event: PointerEvent): void => {
    // A finger does not rest on the page, and the keyboard's focus moves with its button.
    if (event.pointerType !== "mouse" || aim === undefined) return
    const { button, label } = aimOf(event)
    if (button?.matches(".harm:not([aria-disabled=true])") !== true) return
    if (button === aim.button && label === aim.label) return Notice.clear(button)
    event.stopPropagation()
    // The second click of a double click is not a decision to press again.
    if (event.detail > 1) return
    aim = aimOf(event)
    Notice.show(button, `“${label}” has appeared under your pointer. Press it again if you mean it.`)
  }
  addEventListener("click", checkClick, { capture: true })
}
