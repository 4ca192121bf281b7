/**
 * Runs the CLI in the test's process as if it were at a terminal, for tests of subcommands that ask the
 * operator for confirmation. The terminal and the console are fakes, while files and the network are real.
 */
import * as NodeServices from "@effect/platform-node/NodeServices"
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Terminal from "effect/Terminal"
import { TerminalCapabilities } from "effect/cli/TerminalCapabilities"
import * as TestConsole from "effect/testing/TestConsole"
import * as Cli from "../../src/Cli.ts"
import * as ExitCode from "../../src/ExitCode.ts"

/**
 * Runs `effect-raft` with these arguments to its end. `answer` runs each time that the CLI asks a question,
 * so a test can act while the question is open. It returns the name of the one key that the operator presses,
 * such as "y" or "return".
 *
 * The result has the exit `code`, the text that the prompts have `shown` on the terminal, and the `errors`
 * that were printed to standard error.
 */
export const atTerminal = Effect.fnUntraced(function* (
  args: ReadonlyArray<string>,
  answer: Effect.Effect<string>
) {
  let shown = ""
  const readInput = Effect.gen(function* () {
    const keyName = yield* answer
    const keys = yield* Queue.unbounded<Terminal.UserInput, Cause.Done>()
    const key = { name: keyName, ctrl: false, meta: false, shift: false }
    // A key such as "y" types its name. One with a longer name types nothing.
    const input = keyName.length === 1 ? Option.some(keyName) : Option.none()
    yield* Queue.offer(keys, { input, key })
    return keys
  })
  const exit = yield* Cli.run(args).pipe(
    Effect.updateService(Terminal.Terminal, (terminal) => ({
      ...terminal,
      readInput,
      display: (text) =>
        Effect.sync(() => {
          shown += text
        })
    })),
    Effect.provideService(TerminalCapabilities, { canAnimate: false, canColor: false, canPrompt: true }),
    Effect.provide(NodeServices.layer),
    Effect.exit
  )
  return { code: ExitCode.codeOf(exit), shown, errors: (yield* TestConsole.errorLines).join("\n") }
}, Effect.provide(TestConsole.layer))
