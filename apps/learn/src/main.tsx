/** Shows what the address of the page names, and lets time pass. */
import { render } from "preact"
import { Page } from "./Page.tsx"
import * as state from "./state.ts"

/** For tests, which ask the page what it shows. */
export * as state from "./state.ts"

const openAddress = (): void => state.openLink(location.hash)

addEventListener("hashchange", openAddress)
openAddress()
render(<Page />, document.body)

let lastMillis = performance.now()
const onFrame = (nowMillis: number): void => {
  // After a pause of the browser the page continues where it was.
  state.tick(Math.min(100, nowMillis - lastMillis))
  lastMillis = nowMillis
  requestAnimationFrame(onFrame)
}
requestAnimationFrame(onFrame)
