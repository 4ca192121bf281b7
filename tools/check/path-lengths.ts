/** Checks that the repository in the current directory can be cloned into an ordinary folder on Windows. */
import { execFileSync } from "node:child_process"
import { existsSync } from "node:fs"

/** Git for Windows accepts 259 characters by default, so this leaves 79 for the clone's folder. */
const maxLength = 180

const args = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"]
const files = execFileSync("git", args, { encoding: "utf8" }).split("\0")
const tooLong = files.filter((file) => file.length > maxLength && existsSync(file))
for (const file of tooLong)
  console.log(
    `${file}: the path has ${file.length} characters, but at most ${maxLength} are safe for a clone on Windows. ` +
      "Shorten it, or pack its folder with tar"
  )
process.exitCode = tooLong.length === 0 ? 0 : 1
