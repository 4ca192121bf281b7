/**
 * Reads the region of the current AWS _profile_, a section of the files `~/.aws/credentials` and
 * `~/.aws/config`. `S3Bucket` needs it for servers other than Amazon's.
 *
 * The client library reads these files too. But if they have no region, it goes on to ask the metadata
 * service of EC2. Elsewhere that delays each start, and on EC2 it gives a region that means nothing to
 * another provider.
 */
import * as Fs from "node:fs/promises"
import { homedir } from "node:os"
import { join } from "node:path"
import * as Effect from "effect/Effect"

/** Finds the setting `region` in the sections of an INI file whose name is one of `sectionNames`. */
const findRegion = (text: string, sectionNames: ReadonlyArray<string>): string | undefined => {
  let isInProfile = false
  for (const rawLine of text.split("\n")) {
    const line = rawLine.replace(/(^|\s)[#;].*/s, "").trim()
    const section = /^\[(.*)\]$/.exec(line)?.[1]
    if (section !== undefined)
      isInProfile = sectionNames.includes(section.trim().replace(/\s+/, " ").replace(/["']/g, ""))
    const region = /^region\s*=\s*(\S+)$/.exec(line)?.[1]
    if (isInProfile && region !== undefined) return region
  }
  return undefined
}

/** Like the library, this takes a file that is missing or unreadable for an empty one. */
const readFile = (chosenPath: string | undefined, defaultName: string) =>
  Effect.tryPromise(() => {
    const path = chosenPath || `~/.aws/${defaultName}`
    return Fs.readFile(path.startsWith("~/") ? join(homedir(), path.slice(2)) : path, "utf8")
  }).pipe(Effect.orElseSucceed(() => ""))

/** The profile's region, if it has one. As in the library, the file with the credentials takes precedence. */
export const readRegion: Effect.Effect<string | undefined> = Effect.gen(function* () {
  const { AWS_CONFIG_FILE, AWS_PROFILE, AWS_SHARED_CREDENTIALS_FILE } = process.env
  const profile = AWS_PROFILE || "default"
  const credentials = yield* readFile(AWS_SHARED_CREDENTIALS_FILE, "credentials")
  const config = yield* readFile(AWS_CONFIG_FILE, "config")
  const configSections = profile === "default" ? ["default", "profile default"] : [`profile ${profile}`]
  return findRegion(credentials, [profile]) ?? findRegion(config, configSections)
})
