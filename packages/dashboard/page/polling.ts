/** Lets a component read something from the server again and again, while it is mounted. */
import { useEffect, useState } from "preact/hooks"
import * as Request from "./request.ts"

/**
 * Polls with `read`, and returns the latest answer. It returns `undefined` until the current `query` has an
 * answer, so that the result of a previous query is never shown.
 *
 * `changeCount` is how many changes the user has made to what is read. When it rises, a read starts at once,
 * and the last answer is kept until that read ends.
 */
export const usePolling = <Query, A>(
  read: (query: Query) => Promise<Request.Answer<A>>,
  query: Query,
  changeCount = 0
): Request.Answer<A> | undefined => {
  const key = JSON.stringify(query)
  const [last, setLast] = useState<{ readonly key: string; readonly answer: Request.Answer<A> }>()
  useEffect(() => {
    // The cleanup clears this flag, which ends the loop and discards an answer that is still on its way.
    let isCurrent = true
    const poll = async (): Promise<void> => {
      if (!isCurrent) return
      const startedMillis = performance.now()
      const answer = await read(query)
      if (isCurrent) setLast({ key, answer })
      setTimeout(() => void poll(), Request.nextPollMillis(startedMillis) - performance.now())
    }
    void poll()
    return () => {
      isCurrent = false
    }
  }, [key, changeCount])
  return last?.key === key ? last.answer : undefined
}
