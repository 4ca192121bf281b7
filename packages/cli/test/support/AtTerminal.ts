/** Runs the command line in the test's process, with an operator who answers its question. */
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

/** `answer` runs when the command asks, and returns the name of the key that the operator presses. */
export const atTerminal = Effect.fnUntraced(function* (
  args: ReadonlyArray<string>,
  answer: Effect.Effect<string>
) {
  let shown = ""
  const readInput = Effect.gen(function* () {
    const name = yield* answer
    const keys = yield* Queue.unbounded<Terminal.UserInput, Cause.Done>()
    const key = { name, ctrl: false, meta: false, shift: false }
    yield* Queue.offer(keys, { input: name.length === 1 ? Option.some(name) : Option.none(), key })
    return keys
  })
  const exit = yield* Cli.run(args).pipe(
    Effect.updateService(Terminal.Terminal, (terminal) => ({
      ...terminal,
      readInput,
      display: (text) => Effect.sync(() => void (shown += text))
    })),
    Effect.provideService(TerminalCapabilities, { canAnimate: false, canColor: false, canPrompt: true }),
    Effect.provide(NodeServices.layer),
    Effect.exit
  )
  return { code: ExitCode.codeOf(exit), shown, errors: (yield* TestConsole.errorLines).join("\n") }
}, Effect.provide(TestConsole.layer))
