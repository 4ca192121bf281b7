/** The licences of the libraries in a bundle. Most of them allow copies only together with their text. */
import * as fs from "node:fs"
import * as path from "node:path"
import type { OutputAsset, OutputChunk } from "rolldown"

export const licencesFile = "licences.txt"

/** The directory of the library that a file belongs to; `undefined` for our own files. */
const libraryOf = (file: string): string | undefined =>
  /^.*[\\/]node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/.exec(file)?.[0]

interface Manifest {
  readonly name: string
  readonly version: string
  readonly license: string
}

const licenceOf = (library: string): string => {
  const manifest = fs.readFileSync(path.join(library, "package.json"), "utf8")
  const { license, name, version } = JSON.parse(manifest) as Manifest
  const file = fs.readdirSync(library).find((entry) => /^(licen[cs]e|copying)(\.|$)/i.test(entry))
  // Some parts of the AWS SDK are published without the file. They are bundled only with its client, which
  // has it.
  if (file === undefined && name.startsWith("@aws-sdk/") && license === "Apache-2.0")
    return `${name} ${version} (${license})\n\nSee the text under @aws-sdk/client-s3.\n`
  if (file === undefined) throw new Error(`${name} ${version} has no file with its licence: ${library}`)
  return `${name} ${version} (${license})\n\n${fs.readFileSync(path.join(library, file), "utf8").trim()}\n`
}

/**
 * Writes `licences.txt` beside what was built. `files` are those of libraries that were copied there as they
 * are.
 */
export const writeLicences = (
  directory: string,
  output: ReadonlyArray<OutputChunk | OutputAsset>,
  files: ReadonlyArray<string> = []
): void => {
  const built = output.flatMap((part) => (part.type === "chunk" ? part.moduleIds : []))
  const libraries = new Set([...built, ...files].map(libraryOf).filter((library) => library !== undefined))
  const texts = Array.from(libraries, licenceOf).toSorted()
  fs.writeFileSync(path.join(directory, licencesFile), texts.join(`\n${"-".repeat(72)}\n\n`))
}
