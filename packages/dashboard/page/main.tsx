/**
 * The entry point of the dashboard in the browser. It renders the page, and starts everything that fills the
 * page's signals: the server's stream of events (`state`), and the polling of the key-value store, the state
 * machines and the workflows.
 */
import { effect } from "@preact/signals"
import { render } from "preact"
import * as activity from "./activity.ts"
import * as aim from "./aim.ts"
import { knownLeaderOf } from "./frames.ts"
import { Page } from "./Page.tsx"
import * as state from "./state.ts"
import * as store from "./store.ts"
import * as workflows from "./workflows/data.ts"

/** Names the leader in the title of the browser's tab. */
const updateTitle = (): void => {
  const { hello, frame, isLost } = state
  if (hello.value === undefined || frame.value === undefined) return
  const leader = knownLeaderOf(frame.value)
  const leadership = leader === undefined ? "No leader" : `${leader.id} leads`
  const summary = isLost.value ? "No answer" : leadership
  document.title = `${summary} · ${hello.value.clusterName}`
}

effect(updateTitle)
render(<Page />, document.body)
aim.start()
addEventListener("beforeunload", (event) => {
  // This makes the browser ask before it reloads or leaves the page.
  if (store.hasDrafts.value) event.preventDefault()
})
state.listen()
store.start()
activity.start()
workflows.start()
