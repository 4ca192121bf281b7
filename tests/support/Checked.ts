/**
 * Keeps a test from overlooking that a CLI command has failed. The test would continue without the command's
 * effect, and might pass for the wrong reason. `Command.run` and `InProcess.run` pass their results through
 * `checked`.
 */
import { onTestFinished } from "vitest"

/**
 * Returns the result of a command, and watches whether the test reads its exit code. If the code is not 0 and
 * the test finishes without having read it, the test fails. `args` and `stderr` are for that failure's
 * message.
 */
export const checked = <Ended extends { readonly code: number | string }>(
  args: ReadonlyArray<string>,
  ended: Ended,
  stderr: string
): Ended => {
  if (ended.code === 0) return ended
  let isRead = false
  // The error is created now, so that its stack is not that of the hook below.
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
