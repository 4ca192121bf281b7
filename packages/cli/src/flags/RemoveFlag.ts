/**
 * `--remove NAME`, for commands that remove members as a side effect, such as `recover`. So that no member is
 * removed by surprise, the operator must either name each one with this flag, or confirm the removal at a
 * terminal.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Flag from "effect/cli/Flag"
import * as Prompt from "effect/cli/Prompt"
import { TerminalCapabilities } from "effect/cli/TerminalCapabilities"
import { fail, misuse } from "../ExitCode.ts"
import * as Flags from "./Flags.ts"

export const flag = Flags.name("remove").pipe(
  Flag.withDescription(
    "A member that this command may remove; can be repeated. For any other member, the command asks for confirmation, or fails if there is no terminal"
  ),
  Flag.atLeast(0)
)

/**
 * Prints the members that are `leaving`, and succeeds if each of them is in `named`, the values of --remove,
 * or if the operator agrees at a prompt. Call it before changing anything, because its errors say that
 * nothing was changed.
 *
 * It fails with exit code 1 if the operator declines or quits the prompt, and with 2 if there is no terminal.
 */
export const confirm = Effect.fnUntraced(function* (
  leaving: ReadonlyArray<{ readonly id: string; readonly address: string }>,
  named: ReadonlyArray<NodeId>
) {
  if (leaving.length === 0) return
  const list = leaving.map(({ address, id }) => `${id} (${address})`).join(", ")
  yield* Console.log(`This removes ${list} from the cluster`)
  const ids = leaving.map(({ id }) => id)
  const unnamed = ids.filter((id) => !named.some((name) => name === id)).join(", ")
  if (unnamed === "") return

  const { canPrompt } = yield* TerminalCapabilities
  if (!canPrompt)
    return yield* misuse(
      `Nothing was changed, because the removal of ${unnamed} is not confirmed, and there is no terminal to prompt on. ` +
        `To confirm, repeat the command with ${ids.map((id) => `--remove ${id}`).join(" ")}`
    )
  const isConfirmed = yield* Prompt.run(Prompt.Confirm({ message: `Remove ${ids.join(", ")}?` })).pipe(
    Effect.catchTag("QuitError", () => Effect.succeed(false))
  )
  if (!isConfirmed) return yield* fail("Nothing was changed")
})
