/** The stories as they are written. */
import { readdirSync, readFileSync } from "node:fs"
import * as Story from "../../src/Story.ts"

const folder = new URL("../../stories/", import.meta.url)

const files = readdirSync(folder).filter((file) => file.endsWith(".txt"))

export const stories = files.map((file) => {
  const name = file.replace(/^\d+-|\.txt$/g, "")
  const { sections, title } = Story.play({ name, text: readFileSync(new URL(file, folder), "utf8") }, [])
  return { name, title, sections: sections.length }
})
