import { MachineAtoms } from "@effect-raft/web"
import { useAtomValue } from "@effect/atom-react"
import { AsyncResult } from "effect/reactivity"
import { useState } from "react"
import { chat } from "./atoms.ts"

const Results = ({ text }: { text: string }) => {
  const [keep] = useState(MachineAtoms.keepPrevious)
  const found = useAtomValue(keep(chat.once("Search", { text })))

  if (AsyncResult.isInitial(found)) return <p>Searching...</p>
  if (AsyncResult.isFailure(found)) return <p>The search has failed.</p>
  return (
    <ol style={{ opacity: found.waiting ? 0.6 : 1 }}>
      {found.value.map((message) => (
        <li key={message.id}>{message.text}</li>
      ))}
    </ol>
  )
}

export const Search = () => {
  const [text, setText] = useState("")
  return (
    <search>
      <input aria-label="Search" value={text} onChange={({ target }) => setText(target.value)} />
      {text !== "" && <Results text={text} />}
    </search>
  )
}
