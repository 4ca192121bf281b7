/** Lets a component read something from the server again and again, while it is mounted. */
import { useEffect, useState } from "preact/hooks"
import * as Request from "./request.ts"

/**
 * Polls with `read`, and returns the latest answer. It returns `undefined` until the current `query` has an
 * answer, so that the result of a previous query is never shown. A new `changeCount` starts a read at once,
 * and keeps the last answer until then.
 */
export const usePolling = <Query, A>(
  read: (query: Query) => Promise<Request.Answer<A>>,
  query: Query,
  { changeCount = 0, isPaused = false }: { readonly changeCount?: number; readonly isPaused?: boolean } = {}
): Request.Answer<A> | undefined => {
  const key = JSON.stringify(query)
  const [last, setLast] = useState<{ readonly key: string; readonly answer: Request.Answer<A> }>()
  useEffect(() => {
    // The cleanup clears this flag, which ends the loop and discards an answer that is still on its way.
    let isCurrent = !isPaused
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
  }, [key, changeCount, isPaused])
  return last?.key === key ? last.answer : undefined
}
