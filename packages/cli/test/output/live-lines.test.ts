/**
 * Tests _live lines_: a block of lines at the end of a terminal's output that is redrawn in place, such as
 * the table of nodes of `effect-raft up`. `show` replaces the block, `console` prints above it, and `leave`
 * turns it into ordinary output.
 *
 * The terminal is a `Screen`, a fake that obeys the escape codes. Its `text` is what a user would see.
 */
import { describe, expect, it, vi } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as LiveLines from "../../src/output/LiveLines.ts"
import { Screen } from "../support/Screen.ts"

/**
 * Makes live lines on a new screen of this size. The screen already shows the user's command, so that a test
 * notices if a redraw overwrites earlier output.
 */
const makeLiveLines = Effect.fnUntraced(function* (columns: number, rows: number = 24) {
  const screen = new Screen(columns, rows)
  const print = (text: string) => screen.write(`${text}\n`)
  const screenConsole: Console.Console = Object.assign(Object.create(globalThis.console) as Console.Console, {
    log: print,
    error: print
  })
  screen.write("$ effect-raft up\n")
  const lines = yield* Effect.provideService(LiveLines.make(screen), Console.Console, screenConsole)
  return { screen, ...lines }
})

describe("live lines", () => {
  it.effect("replace the previous ones completely, even if the new ones are fewer and shorter", () =>
    Effect.gen(function* () {
      const { screen, show } = yield* makeLiveLines(80)
      yield* show(["first", "second", "third"])
      expect(screen.text).toBe("$ effect-raft up\nfirst\nsecond\nthird")
      yield* show(["1st", "2nd"])
      expect(screen.text).toBe("$ effect-raft up\n1st\n2nd")
    })
  )

  it.effect("are not written again if nothing has changed", () =>
    Effect.gen(function* () {
      const { screen, show } = yield* makeLiveLines(80)
      yield* show(["one", "two"])
      screen.write = () => expect.fail("the same lines were written again")
      yield* show(["one", "two"])
    })
  )

  it.effect("stay below whatever is printed through their console", () =>
    Effect.gen(function* () {
      const { console, screen, show } = yield* makeLiveLines(80)
      yield* show(["one", "two"])
      yield* Effect.provideService(
        Effect.andThen(Console.log("a log"), Console.error("an error")),
        Console.Console,
        console
      )
      expect(screen.text).toBe("$ effect-raft up\na log\nan error\none\ntwo")
      yield* show(["three"])
      expect(screen.text).toBe("$ effect-raft up\na log\nan error\nthree")
    })
  )

  it.effect("are cut to the width and height of the window, and keep their colours", () =>
    Effect.gen(function* () {
      const { screen, show } = yield* makeLiveLines(8, 3)
      const write = vi.spyOn(screen, "write")
      const red = (text: string) => `\u001b[31m${text}\u001b[0m`
      yield* show([`${red("0123")}456789`, "1234567", "a third one"])

      // The last column and the last row stay free, which leaves two lines of seven characters. The command
      // above them is ordinary output, which the terminal wraps.
      expect(screen.text).toBe("$ effect\n-raft up\n012345…\n1234567")
      // A `Screen` ignores colours, so look at what was written to it.
      expect(write).toHaveBeenCalledWith(expect.stringContaining(`${red("0123")}45…`))
    })
  )

  it.effect("leave no remains when they are redrawn after the window has become narrower", () =>
    Effect.gen(function* () {
      const { screen, show } = yield* makeLiveLines(20)
      yield* show(["0123456789abcdef", "short"])
      // The terminal wraps the long line, so the block that must be replaced now has three rows.
      screen.resize(10)
      yield* show(["0123456789abcdef", "short"])
      expect(screen.text).toBe("$ effect-r\naft up\n01234567…\nshort")
    })
  )

  it.effect("stay on the screen after leave, which erases an echoed ^C and shows the cursor again", () =>
    Effect.gen(function* () {
      const { console, leave, screen, show } = yield* makeLiveLines(80)
      yield* show(["n1 leads."])
      expect(screen.isCursorShown).toBe(false)

      // A terminal echoes this when the user presses Ctrl-C.
      screen.write("^C")
      yield* leave
      expect(screen.isCursorShown).toBe(true)
      yield* Effect.provideService(Console.log("stopping"), Console.Console, console)
      expect(screen.text).toBe("$ effect-raft up\nn1 leads.\nstopping")
    })
  )
})
