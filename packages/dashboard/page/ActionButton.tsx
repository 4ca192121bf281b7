/**
 * The button for every request that changes something. It sends one request per press, and is disabled until
 * that request has ended. If the request fails, a notice beside the button says why.
 */
import { useSignal } from "@preact/signals"
import type { ComponentProps } from "preact"
import * as Notice from "./notice.ts"

/** Resolves to a sentence that says why the action has failed, unless it has shown that itself. */
type Action = () => Promise<string | void>

/** Returns a click handler that runs `action`, and whether the action is running. */
export const useAction = (action: Action) => {
  const isRunning = useSignal(false)
  const onClick = ({ currentTarget, detail: clickCount }: MouseEvent): void => {
    // A nearby server answers between the two clicks of a double click, so `isRunning` alone would let the
    // second click through. It would repeat the action, or undo it if the button has become its opposite.
    if (isRunning.value || clickCount > 1) return
    isRunning.value = true
    const button = currentTarget as Element
    Notice.clear(button)
    void action()
      .then((problem) => typeof problem === "string" && Notice.show(button, problem))
      .finally(() => {
        isRunning.value = false
      })
  }
  return { isRunning: isRunning.value, onClick }
}

type Props = Omit<ComponentProps<"button">, "disabled" | "onClick"> & {
  readonly action: Action
  /** Disables the button even while its action is not running. */
  readonly isDisabled?: boolean
}

/** It uses `aria-disabled`, because a button with the attribute `disabled` loses the keyboard focus. */
export const ActionButton = ({ action, isDisabled = false, ...attributes }: Props) => {
  const { isRunning, onClick } = useAction(action)
  return (
    <button
      {...attributes}
      aria-disabled={isDisabled || isRunning}
      onClick={isDisabled ? undefined : onClick}
    />
  )
}
