/**
 * A command that fails must not go unnoticed: the test would continue without its effect, and pass for the
 * wrong reason.
 */
import { onTestFinished } from "vitest"

/** Fails the current test if the exit code of a command is not 0 and the test never reads it. */
export const checked = <Ended extends { readonly code: number | string }>(
  args: ReadonlyArray<string>,
  ended: Ended,
  stderr: string
): Ended => {
  if (ended.code === 0) return ended
  let isRead = false
  const unchecked = new Error(
    `Unchecked exit code ${ended.code} of: ${args.join(" ").slice(0, 200)}\n${stderr}`
  )
  onTestFinished(() => {
    if (!isRead) throw unchecked
  })
  return {
    ...ended,
    get code() {
      isRead = true
      return ended.code
    }
  }
}
