/**
 * Collects the licences of the third-party libraries in a bundle into one file. Most licences allow a copy of
 * the library only if their text comes with it.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import type { OutputAsset, OutputChunk } from "rolldown"

const licencesFile = "licences.txt"

/**
 * Returns the directory of the library that a file belongs to, which is its path up to the last
 * `node_modules/NAME` or `node_modules/@SCOPE/NAME`. Returns `undefined` for our own files.
 */
const libraryOf = (file: string): string | undefined =>
  /^.*[\\/]node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/.exec(file)?.[0]

/** The fields that we need of a library's `package.json`. */
interface Manifest {
  readonly name: string
  readonly version: string
  readonly license: string
}

/**
 * Returns the section of `licences.txt` for the library in the given directory. Throws if the library has no
 * licence file.
 */
const licenceOf = (library: string): string => {
  const manifest = fs.readFileSync(path.join(library, "package.json"), "utf8")
  const { license, name, version } = JSON.parse(manifest) as Manifest
  const file = fs.readdirSync(library).find((entry) => /^(licen[cs]e|copying)(\.|$)/i.test(entry))
  // Some packages of the AWS SDK are published without a licence file. They are bundled only together with
  // `@aws-sdk/client-s3`, which has one.
  if (file === undefined && name.startsWith("@aws-sdk/") && license === "Apache-2.0")
    return `${name} ${version} (${license})\n\nSee the text under @aws-sdk/client-s3.\n`
  if (file === undefined) throw new Error(`${name} ${version} has no file with its licence: ${library}`)
  return `${name} ${version} (${license})\n\n${fs.readFileSync(path.join(library, file), "utf8").trim()}\n`
}

/**
 * Writes `licences.txt` into `directory`. It covers each library that has a module in the bundler's `output`,
 * and each library that one of `copiedFiles` belongs to. Those are files, such as fonts, that were copied
 * without the bundler.
 */
export const writeLicences = (
  directory: string,
  output: ReadonlyArray<OutputChunk | OutputAsset>,
  copiedFiles: ReadonlyArray<string> = []
): void => {
  const bundledFiles = output.flatMap((part) => (part.type === "chunk" ? part.moduleIds : []))
  const libraries = new Set(
    [...bundledFiles, ...copiedFiles].map(libraryOf).filter((library) => library !== undefined)
  )
  const texts = Array.from(libraries, licenceOf).toSorted()
  fs.writeFileSync(path.join(directory, licencesFile), texts.join(`\n${"-".repeat(72)}\n\n`))
}
