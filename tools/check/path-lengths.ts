/**
 * Checks that no path in the repository is too long for a clone into an ordinary folder on Windows. It is
 * part of `pnpm check`, and looks at the repository in the current directory.
 */
import { execFileSync } from "node:child_process"
import { existsSync } from "node:fs"

/** Git for Windows accepts paths of 259 characters by default, so this leaves 79 for the clone's folder. */
const maxLength = 180

// List the tracked files, and the new ones that git does not ignore.
const args = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"]
const files = execFileSync("git", args, { encoding: "utf8" }).split("\0")
// Git still lists a deleted file until the deletion is staged, so ignore the files that are gone.
const tooLong = files.filter((file) => file.length > maxLength && existsSync(file))
for (const file of tooLong)
  console.log(
    `${file}: the path has ${file.length} characters, but at most ${maxLength} are safe for a clone on Windows. ` +
      "Shorten it, or pack its folder with tar"
  )
process.exitCode = tooLong.length === 0 ? 0 : 1
