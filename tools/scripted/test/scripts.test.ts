/**
 * Runs each script in `../scripts`, whose README explains the commands. A _script_ is a scenario for a
 * cluster: a list of commands, each followed by its _trace_, the lines that say what the nodes are expected
 * to do. The consensus rules are real; the disks, the network and the clock are simulated.
 *
 * A failure means that the nodes now behave differently, and the diff shows where. If that is intended, run
 * this file with `UPDATE=1`, which writes the new traces into the scripts. Read the difference before you
 * commit it.
 */
import { readFileSync, readdirSync, writeFileSync } from "node:fs"
import { describe, expect, it } from "vitest"
import * as Script from "../src/Script.ts"

const folder = new URL("../scripts/", import.meta.url)
const scripts = readdirSync(folder).filter((file) => file.endsWith(".txt"))
const isUpdate = process.env["UPDATE"] === "1"

describe("scripts", () => {
  it.each(scripts)("playing %s produces the trace that is recorded in it", (file) => {
    const path = new URL(file, folder)
    const recorded = readFileSync(path, "utf8")
    // `Script.run` returns the script's text, with the actual traces in place of the recorded ones.
    const played = Script.run(recorded)
    if (isUpdate) {
      writeFileSync(path, played)
      return
    }
    expect(played).toBe(recorded)
  })

  it("a script with an unknown command throws an error that quotes the command", () => {
    expect(() => Script.run("> cluster of 3\n> n1 dances")).toThrow(`"n1 dances" is not a command`)
  })
})
