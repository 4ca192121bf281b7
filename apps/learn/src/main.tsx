/**
 * The entry point of the learn page. It opens the story or simulation that the URL's fragment names, renders
 * the page, and advances the player in each animation frame.
 */
import { render } from "preact"
import { Page } from "./Page.tsx"
import * as state from "./state.ts"

/** The browser tests import this from the bundle, to inspect and control the page. */
export * as state from "./state.ts"

const openAddress = (): void => state.openLink(location.hash)

addEventListener("hashchange", openAddress)
openAddress()
render(<Page />, document.body)

/**
 * The most real time that one frame counts for. A browser sends no frames to a hidden tab. Without this
 * limit, the player would jump ahead when the reader returns.
 */
const maxFrameMillis = 100

let lastFrameMillis = performance.now()
const onFrame = (nowMillis: number): void => {
  state.tick(Math.min(maxFrameMillis, nowMillis - lastFrameMillis))
  lastFrameMillis = nowMillis
  requestAnimationFrame(onFrame)
}
requestAnimationFrame(onFrame)
