import { useAtom, useAtomValue } from "@effect/atom-react"
import { Exit } from "effect"
import { AsyncResult } from "effect/reactivity"
import { type KeyboardEvent, memo, useState } from "react"
import { deleteMessage, messages, sendMessage } from "./atoms.ts"
import type { Message } from "./contract.ts"

const Row = memo(({ message }: { message: Message }) => {
  const { author, channel, id, text } = message
  const remove = useAtomValue(deleteMessage)
  const isConfirmed = id > 0
  return (
    <li>
      {author}: {text}
      {isConfirmed && <input type="button" value="Delete" onClick={() => void remove({ channel, id })} />}
    </li>
  )
})

export const Channel = ({ channel }: { channel: string }) => {
  const [list, loadMore] = useAtom(messages({ channel }))
  const send = useAtomValue(sendMessage)
  const [problem, setProblem] = useState("")

  if (AsyncResult.isInitial(list)) return <p>Loading...</p>
  if (AsyncResult.isFailure(list)) return <button onClick={() => loadMore()}>Try again</button>

  const onKeyDown = async ({ currentTarget: input, key }: KeyboardEvent<HTMLInputElement>) => {
    if (key !== "Enter") return
    const text = input.value
    input.value = ""
    const exit = await send({ channel, text })
    if (Exit.isFailure(exit)) setProblem(`We could not confirm "${text}".`)
  }

  return (
    <section>
      <input aria-label="Message" onKeyDown={(event) => void onKeyDown(event)} /> {problem}
      <ul>
        {list.value.items.map((message) => (
          <Row key={message.id} message={message} />
        ))}
      </ul>
      {!list.value.done && (
        <button disabled={list.value.isLoadingMore} onClick={() => loadMore()}>
          Older messages
        </button>
      )}
    </section>
  )
}
