/**
 * A _notice_ tells the user why a press of a button has not worked. It floats beside that button, so it is
 * seen wherever the button is, and moves nothing. It stays until the user closes it or presses the button
 * again.
 *
 * Notices are not components, because one must outlive its button: the user may close a dialog while its
 * request is running, and a poll may remove the row of a list.
 */

/** The notice that each button has caused last. */
const notices = new WeakMap<Element, HTMLElement>()

/** The distance from the button, and the least distance from the window's edges. */
const gapPixels = 8

/** Shows a notice beside `button`, or in a corner of the window if the button is gone. */
export const show = (button: Element, text: string): void => {
  clear(button)
  const notice = Object.assign(document.createElement("div"), { className: "notice", popover: "manual" })
  const close = Object.assign(document.createElement("button"), { textContent: "Dismiss" })
  close.addEventListener("click", () => notice.remove())
  notice.role = "alert"
  notice.append(Object.assign(document.createElement("p"), { textContent: text }), close)
  notices.set(button, notice)

  // While a dialog is open, nothing outside it can be pressed or is read aloud.
  const dialog = document.querySelector("dialog[open]")
  dialog?.addEventListener("close", () => notice.remove(), { once: true })
  const parent = dialog ?? document.body
  parent.append(notice)
  notice.showPopover()
  place(notice, button.getBoundingClientRect())
}

export const clear = (button: Element): void => notices.get(button)?.remove()

/** Puts a notice below its button, or above it if there is no space, but always within the window. */
const place = (notice: HTMLElement, button: DOMRect): void => {
  const { height, width } = notice.getBoundingClientRect()
  const { clientHeight, clientWidth } = document.documentElement
  const clamp = (start: number, max: number) => `${Math.max(gapPixels, Math.min(start, max - gapPixels))}px`
  const fitsBelow = button.bottom + height + 2 * gapPixels <= clientHeight
  const top = fitsBelow ? button.bottom + gapPixels : button.top - gapPixels - height
  notice.style.top = clamp(top, clientHeight - height)
  notice.style.left = clamp(button.right - width, clientWidth - width)
}
