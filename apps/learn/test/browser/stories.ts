/** Tells the browser tests which stories the page must have, by reading their files in Node. */
import { readdirSync, readFileSync } from "node:fs"
import * as Story from "../../src/Story.ts"

const folder = new URL("../../stories/", import.meta.url)

const files = readdirSync(folder).filter((file) => file.endsWith(".txt"))

/** The stories in the order of the page. `name` stands for a story in the page's address. */
export const stories = files.map((file) => {
  // The name of "05-two-leaders.txt" is "two-leaders".
  const name = file.replace(/^\d+-|\.txt$/g, "")
  const { sections, title } = Story.play({ name, text: readFileSync(new URL(file, folder), "utf8") }, [])
  return { name, title, sectionCount: sections.length }
})
