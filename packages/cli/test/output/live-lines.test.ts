/** Lines that are replaced in place on a terminal. */
import { describe, expect, it } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as LiveLines from "../../src/output/LiveLines.ts"
import { Screen } from "../support/Screen.ts"

/** A terminal with lines on it, and a console that prints there. */
const onScreen = Effect.fnUntraced(function* (columns: number, rows: number = 24) {
  const screen = new Screen(columns, rows)
  const print = (text: string) => screen.write(`${text}\n`)
  const console: Console.Console = Object.assign(Object.create(globalThis.console) as Console.Console, {
    log: print,
    error: print
  })
  screen.write("$ effect-raft up\n")
  const lines = yield* Effect.provideService(LiveLines.make(screen), Console.Console, console)
  return { screen, ...lines }
})

describe("lines on a terminal", () => {
  it.effect("replace those before, also if they are fewer or shorter", () =>
    Effect.gen(function* () {
      const { screen, show } = yield* onScreen(80)
      yield* show(["first", "second", "third"])
      expect(screen.text).toBe("$ effect-raft up\nfirst\nsecond\nthird")
      yield* show(["1st", "2nd"])
      expect(screen.text).toBe("$ effect-raft up\n1st\n2nd")
    })
  )

  it.effect("are not written again if nothing has changed", () =>
    Effect.gen(function* () {
      const { screen, show } = yield* onScreen(80)
      yield* show(["one", "two"])
      screen.write = () => expect.fail("a write")
      yield* show(["one", "two"])
    })
  )

  it.effect("stay below what is printed meanwhile", () =>
    Effect.gen(function* () {
      const { console, screen, show } = yield* onScreen(80)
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

  it.effect("are cut to the window, with their colours", () =>
    Effect.gen(function* () {
      const { screen, show } = yield* onScreen(8, 3)
      yield* show(["\u001b[31m0123\u001b[0m456789", "1234567", "a third one"])
      expect(screen.text).toBe("$ effect\n-raft up\n012345…\n1234567")
    })
  )

  it.effect("are replaced as a whole after the window has become narrower", () =>
    Effect.gen(function* () {
      const { screen, show } = yield* onScreen(20)
      yield* show(["0123456789abcdef", "short"])
      screen.resize(10)
      yield* show(["0123456789abcdef", "short"])
      expect(screen.text).toBe("$ effect-r\naft up\n01234567…\nshort")
    })
  )

  it.effect("stay at the end, without the ^C of the terminal, and the cursor is shown below them", () =>
    Effect.gen(function* () {
      const { console, leave, screen, show } = yield* onScreen(80)
      yield* show(["n1 leads."])
      expect(screen.isCursorShown).toBe(false)
      screen.write("^C")
      yield* leave
      expect(screen.isCursorShown).toBe(true)
      yield* Effect.provideService(Console.log("stopping"), Console.Console, console)
      expect(screen.text).toBe("$ effect-raft up\nn1 leads.\nstopping")
    })
  )
})
